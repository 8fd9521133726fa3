# Regions. Each one is an instance of this module, in one account. The primary's instance connects it to each secondary.

variable "primary" {
  description = "Makes this region a secondary: the primary's AWS region, the URL of its nodes, and this region's own number."
  type        = object({ region = string, url = string, number = number })
  default     = null

  validation {
    condition     = var.primary == null ? true : contains(range(1, 8), var.primary.number) && var.primary.region != var.region
    error_message = "primary.number must be 1 to 7, and primary.region another region than this one."
  }
}

variable "secondaries" {
  description = "Makes this region the primary: the output `secondary` of each other region, by its AWS region."
  default     = {}

  type = map(object({
    brokers        = string
    vpc            = string
    cidr           = string
    route_tables   = list(string)
    security_group = string
  }))

  validation {
    condition     = var.primary == null || length(var.secondaries) == 0
    error_message = "A secondary has no secondaries: set primary or secondaries, not both."
  }

  validation {
    condition     = length(distinct(concat([var.cidr], values(var.secondaries)[*].cidr))) == length(var.secondaries) + 1
    error_message = "Each region needs its own cidr, because their networks are peered."
  }
}

locals {
  secondaries_by_zone = {
    for pair in setproduct(keys(var.secondaries), var.zones) : join(" ", pair) => { region = pair[0], zone = pair[1] }
  }

  region_values = {
    name             = var.primary != null || length(var.secondaries) > 0 ? var.region : ""
    number           = try(var.primary.number, 0)
    primary          = try(var.primary.region, "")
    primaryUrl       = try(var.primary.url, "")
    primaryKeySecret = var.primary == null ? "" : "clicktally-region"

    secondaries = { for region, secondary in var.secondaries : region => {
      brokers        = secondary.brokers
      user           = "clicktally"
      passwordSecret = "clicktally-kafka-${region}"
    } }
  }
}

resource "aws_vpc_peering_connection" "secondary" {
  for_each    = var.secondaries
  vpc_id      = aws_vpc.main.id
  peer_vpc_id = each.value.vpc
  peer_region = each.key
}

resource "aws_vpc_peering_connection_accepter" "secondary" {
  for_each                  = var.secondaries
  region                    = each.key
  vpc_peering_connection_id = aws_vpc_peering_connection.secondary[each.key].id
  auto_accept               = true
}

resource "aws_route" "to_secondary" {
  for_each                  = local.secondaries_by_zone
  route_table_id            = aws_route_table.private[each.value.zone].id
  destination_cidr_block    = var.secondaries[each.value.region].cidr
  vpc_peering_connection_id = aws_vpc_peering_connection_accepter.secondary[each.value.region].id
}

resource "aws_route" "from_secondary" {
  for_each                  = merge([for region, secondary in var.secondaries : { for table in secondary.route_tables : table => region }]...)
  region                    = each.value
  route_table_id            = each.key
  destination_cidr_block    = var.cidr
  vpc_peering_connection_id = aws_vpc_peering_connection_accepter.secondary[each.value].id
}

# The mirror runs here, and reads the secondary's brokers. A rule cannot name a security group of another region.
resource "aws_vpc_security_group_ingress_rule" "mirror" {
  for_each          = local.secondaries_by_zone
  region            = each.value.region
  security_group_id = var.secondaries[each.value.region].security_group
  cidr_ipv4         = aws_subnet.private[each.value.zone].cidr_block
  ip_protocol       = "tcp"
  from_port         = local.service_ports.kafka
  to_port           = local.service_ports.kafka
}

output "secondary" {
  description = "This region's entry in the variable `secondaries` of the primary."

  value = {
    brokers        = aws_msk_cluster.main.bootstrap_brokers_sasl_scram
    vpc            = aws_vpc.main.id
    cidr           = var.cidr
    security_group = aws_security_group.service["kafka"].id
    # The subnets of the data use the main table.
    route_tables = concat([aws_vpc.main.main_route_table_id], [for table in aws_route_table.private : table.id])
  }
}
