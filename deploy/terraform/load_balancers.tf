# Values for the chart's Services. EKS creates their load balancers, and opens the machines' security group to them.

variable "load_balancers" {
  description = "The addresses that may call `capture` (clicks) and `nodes` (all else). Each list that is set gets a public NLB."
  type        = map(list(string))
  default     = {}

  validation {
    condition = alltrue([for service, cidrs in var.load_balancers :
      contains(["capture", "nodes"], service) && length(cidrs) > 0 && alltrue([for cidr in cidrs : can(cidrnetmask(cidr))])
    ])
    error_message = "load_balancers may have the keys capture and nodes, each with IPv4 ranges, such as { capture = [\"0.0.0.0/0\"] }."
  }
}

variable "tls_version_min" {
  description = "The oldest TLS of the public port. Default: 1.3, or with regions and a load balancer for capture 1.2, for Route 53's health checks."
  type        = string
  default     = null

  validation {
    condition     = contains(["1.2", "1.3"], coalesce(var.tls_version_min, "1.3"))
    error_message = "tls_version_min must be 1.2 or 1.3."
  }
}

locals {
  # Without a load balancer the values name no Service, so they cannot undo the operator's own.
  service_values = { for service, cidrs in var.load_balancers : service => {
    service = {
      type         = "LoadBalancer"
      sourceRanges = cidrs

      # The chart asks for an NLB, unless the Service already has a load balancer of another kind.
      annotations = {
        # A zone may have no capture pod.
        "service.beta.kubernetes.io/aws-load-balancer-cross-zone-load-balancing-enabled" = "true"
      }
    }
  } }

  has_health_checks = local.region_values.name != "" && contains(keys(var.load_balancers), "capture")
  tls_values        = { versionMin = coalesce(var.tls_version_min, local.has_health_checks ? "1.2" : "1.3") }

  # An NLB takes two health checks, 10 s apart, to notice that a pod stops. Each may take 10 s.
  stop_values = length(var.load_balancers) > 0 ? { delaySeconds = 40 } : {}
}
