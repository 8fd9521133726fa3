variable "name" {
  description = "The first part of every resource's name."
  type        = string
  default     = "clicktally"

  validation {
    condition     = can(regex("^[a-z](-?[a-z0-9])+$", var.name)) && length(var.name) <= 24
    error_message = "name must be 2 to 24 lowercase letters, digits or single hyphens, and begin with a letter."
  }
}

variable "region" {
  description = "The AWS region, such as eu-west-1."
  type        = string
}

variable "zones" {
  description = "Three availability zones of the region that offer EKS and MSK. A change replaces the network."
  type        = list(string)

  validation {
    condition     = length(var.zones) == 3 && length(distinct(var.zones)) == 3
    error_message = "zones must be three different zones: with fewer, the loss of one stops Raft and Kafka."
  }

  validation {
    condition     = alltrue([for zone in var.zones : startswith(zone, var.region)])
    error_message = "zones must be zones of the region, such as eu-west-1a for eu-west-1."
  }
}

variable "clicks_per_s" {
  description = "Selects a column of the sizing table in docs/operating/sizing.md."
  type        = number
  default     = 10000

  validation {
    condition     = contains([10000, 100000, 500000], var.clicks_per_s)
    error_message = "clicks_per_s must be 10000, 100000 or 500000. Use size_overrides for a size between them."
  }
}

variable "sizing" {
  description = "The edition of the sizing table: 0.3 for a new installation. Never change it afterwards. With 0.2, the largest size has 16 groups."
  type        = string

  validation {
    condition     = contains(["0.2", "0.3"], var.sizing)
    error_message = "sizing must be 0.3 for a new installation, or 0.2 for one that was made without this variable."
  }
}

variable "size_overrides" {
  description = "Replaces single values of sizes.tf, such as { groups = 4 }."
  type        = map(string)
  default     = {}

  validation {
    condition     = length(setsubtract(keys(var.size_overrides), keys(local.sizes[10000]))) == 0
    error_message = "size_overrides may only have the keys ${join(", ", keys(local.sizes[10000]))}."
  }
}

variable "cidr" {
  description = "The addresses of the new VPC."
  type        = string
  default     = "10.80.0.0/16"

  validation {
    condition     = can(cidrnetmask(var.cidr)) && endswith(var.cidr, "/16")
    error_message = "cidr must be an IPv4 range of the size /16."
  }
}

variable "admin_role_arns" {
  description = "The IAM roles that administer Kubernetes. The creator of the cluster gets no rights by itself."
  type        = set(string)

  validation {
    condition     = length(var.admin_role_arns) > 0 && alltrue([for arn in var.admin_role_arns : can(regex("^arn:[a-z-]+:iam::[0-9]{12}:role/", arn))])
    error_message = "admin_role_arns must have at least one role, as arn:aws:iam::ACCOUNT:role/NAME."
  }
}

variable "admin_cidrs" {
  description = "The public addresses that may reach the Kubernetes API. Empty: only the VPC reaches it."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for cidr in var.admin_cidrs : can(cidrnetmask(cidr)) && try(tonumber(split("/", cidr)[1]) >= 16, false)])
    error_message = "admin_cidrs must be IPv4 ranges of the size /16 or smaller, such as 192.0.2.0/24."
  }
}

variable "namespace" {
  description = "The Kubernetes namespace of the Helm release `clicktally`. Only its nodes and executors may use the buckets."
  type        = string
  default     = "clicktally"
}

variable "kubernetes_version" {
  description = "The version of EKS. Raise it by one minor version at a time. Standard support of 1.35 ends on 2027-03-27."
  type        = string
  default     = "1.35"
}

variable "kafka_version" {
  description = "The version of MSK, as `aws kafka list-kafka-versions` prints it."
  type        = string
  default     = "4.1.x.kraft"
}

variable "postgres_version" {
  description = "The major version of PostgreSQL: 15 or newer."
  type        = number
  default     = 15

  validation {
    condition     = var.postgres_version >= 15 && floor(var.postgres_version) == var.postgres_version
    error_message = "postgres_version must be a major version, 15 or newer."
  }
}

variable "kafka_password" {
  description = "The nodes' Kafka password. It goes to Secrets Manager, and not into the state."
  type        = string
  sensitive   = true
  ephemeral   = true

  validation {
    condition     = can(regex("^[A-Za-z0-9]{24,256}$", var.kafka_password))
    error_message = "kafka_password must be 24 to 256 letters or digits, as from `openssl rand -hex 24`."
  }
}

variable "kafka_password_version" {
  description = "Raise it to store another kafka_password. Without that, a changed password is ignored."
  type        = number
  default     = 1
}

variable "backups_kept_days" {
  description = "The age at which a backup expires. The archive never does."
  type        = number
  default     = 366

  validation {
    condition     = var.backups_kept_days >= 90
    error_message = "backups_kept_days must be at least 90: backups move to infrequent access after 60 days."
  }
}

variable "lifetimes" {
  description = "Sets the lifetimes of `config init`, which delete old data for good. Turn it on for a new installation."
  type        = bool
  default     = false
}

variable "tags" {
  description = "More tags for every resource."
  type        = map(string)
  default     = {}
}
