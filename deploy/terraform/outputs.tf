output "helm_values" {
  description = "The values of deploy/chart. They name Secrets, and hold no secret."

  value = {
    image        = { repository = aws_ecr_repository.image.repository_url }
    groups       = local.size.groups
    region       = local.region_values
    lifetimes    = var.lifetimes
    tls          = local.tls_values
    stop         = local.stop_values
    storageClass = yamldecode(file("${path.module}/storage-class.yaml")).metadata.name

    kafka = {
      brokers        = aws_msk_cluster.main.bootstrap_brokers_sasl_scram
      tls            = true
      user           = "clicktally"
      saslMechanism  = "scram-sha-512"
      passwordSecret = "clicktally-kafka"
      replication    = 3
    }

    postgres = {
      host           = aws_db_instance.main.address
      port           = local.service_ports.postgres
      database       = "clicktally"
      user           = "clicktally"
      sslMode        = "verify-full"
      passwordSecret = "clicktally-postgres"
      caSecret       = "clicktally-postgres-ca"
    }

    archive       = { location = "s3://${aws_s3_bucket.main["archive"].bucket}/archive", region = var.region }
    backup        = { location = local.backup_location }
    networkPolicy = { serviceCidrs = [for subnet in aws_subnet.data : subnet.cidr_block] }

    serviceAccount = {
      name        = "clicktally"
      annotations = { "eks.amazonaws.com/role-arn" = aws_iam_role.pod["nodes"].arn }
    }

    nodes = merge(try(local.service_values.nodes, {}), {
      replicas = local.size.nodes
      storage  = "${local.size.node_disk_gib}Gi"
      resources = {
        requests = { cpu = tostring(local.size.node_cores), memory = "${local.node_memory_gib}Gi" }
        limits   = { memory = "${local.node_memory_gib}Gi" }
      }
    })

    capture = merge(try(local.service_values.capture, {}), {
      serviceAccountAnnotations = { "eks.amazonaws.com/role-arn" = aws_iam_role.pod["capture"].arn }

      holdsReplicas = false
      minReplicas   = local.size.captures_min
      maxReplicas   = local.size.captures_max
      storage       = "${local.size.node_disk_gib}Gi"
      resources = {
        requests = { cpu = tostring(local.size.capture_cores), memory = "${local.capture_memory_gib}Gi" }
        limits   = { memory = "${local.replica_memory_gib}Gi" }
      }
    })

    executors = {
      count                     = var.executors.count
      shardsAtOnce              = var.executors.shards_at_once
      schedule                  = local.executor_schedules.start.cron
      hours                     = var.executors.hours
      serviceAccountAnnotations = { "eks.amazonaws.com/role-arn" = aws_iam_role.pod["executors"].arn }
      nodeSelector              = { (local.executor_label) = "true" }
      tolerations               = [{ key = local.executor_label, operator = "Exists", effect = "NoSchedule" }]
    }

    config = {
      node       = { actor_threads = local.size.node_cores }
      cluster    = { state_bytes_max = local.size.group_state_gib * 1024 * 1024 * 1024 }
      event_time = local.event_time_config
      billing    = { shards_at_once = local.size.shards_at_once }
      fraud      = merge(local.fraud_config, { slice_clicks_max = local.size.slice_clicks_max })
      nightly    = merge(local.nightly_config, local.has_executors ? { schedule = "0 ${var.executors.nightly_hour} * * *" } : {})
      privacy    = { old_versions_days = local.old_versions_days }
      reports    = local.reports_config
    }
  }
}

output "cluster_name" {
  description = "The name of the EKS cluster, for `aws eks update-kubeconfig`."
  value       = aws_eks_cluster.main.name
}

output "nat_cidrs" {
  description = "The addresses from which the pods call the internet. Add a secondary's to the primary's `load_balancers.nodes`."
  value       = [for address in aws_eip.nat : "${address.public_ip}/32"]
}

output "kafka_secret_arn" {
  description = "The secret of Secrets Manager with the nodes' Kafka login."
  value       = aws_secretsmanager_secret.kafka.arn
}

output "postgres_admin_secret_arn" {
  description = "The secret of Secrets Manager with the login of PostgreSQL's administrator."
  value       = one(aws_db_instance.main.master_user_secret[*].secret_arn)
}

output "backup_location" {
  description = "The location for `clicktally backup --to`."
  value       = local.backup_location
}
