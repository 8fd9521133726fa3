# Kafka. The nodes log in with SCRAM, because they cannot sign the tokens of MSK's IAM login.

resource "aws_msk_configuration" "main" {
  name = var.name

  # MSK allows unclean elections by default, which lose acknowledged clicks. The nodes create their own topics.
  server_properties = <<-PROPERTIES
    auto.create.topics.enable=false
    default.replication.factor=3
    min.insync.replicas=2
    unclean.leader.election.enable=false
    log.retention.hours=168
  PROPERTIES
}

resource "aws_cloudwatch_log_group" "msk" {
  name              = "/aws/msk/${var.name}"
  retention_in_days = 30
}

resource "aws_msk_cluster" "main" {
  cluster_name           = var.name
  kafka_version          = var.kafka_version
  number_of_broker_nodes = 3 * local.size.brokers_per_zone

  broker_node_group_info {
    instance_type   = local.size.broker_type
    client_subnets  = [for subnet in aws_subnet.data : subnet.id]
    security_groups = [aws_security_group.service["kafka"].id]

    storage_info {
      ebs_storage_info {
        volume_size = local.size.broker_disk_gib
      }
    }
  }

  configuration_info {
    arn      = aws_msk_configuration.main.arn
    revision = aws_msk_configuration.main.latest_revision
  }

  client_authentication {
    unauthenticated = false

    sasl {
      scram = true
    }
  }

  encryption_info {
    encryption_at_rest_kms_key_arn = aws_kms_key.data.arn

    encryption_in_transit {
      client_broker = "TLS"
      in_cluster    = true
    }
  }

  logging_info {
    broker_logs {
      cloudwatch_logs {
        enabled   = true
        log_group = aws_cloudwatch_log_group.msk.name
      }
    }
  }

  lifecycle {
    # The policy below grows the disks, and they cannot shrink.
    ignore_changes = [broker_node_group_info[0].storage_info[0].ebs_storage_info[0].volume_size]
  }
}

# The click topics have no limit by size, so a full disk would stop capture.
resource "aws_appautoscaling_target" "broker_disk" {
  service_namespace  = "kafka"
  scalable_dimension = "kafka:broker-storage:VolumeSize"
  resource_id        = aws_msk_cluster.main.arn
  min_capacity       = 1
  max_capacity       = 16384
}

resource "aws_appautoscaling_policy" "broker_disk" {
  name               = "${var.name}-broker-disk"
  policy_type        = "TargetTrackingScaling"
  service_namespace  = aws_appautoscaling_target.broker_disk.service_namespace
  scalable_dimension = aws_appautoscaling_target.broker_disk.scalable_dimension
  resource_id        = aws_appautoscaling_target.broker_disk.resource_id

  target_tracking_scaling_policy_configuration {
    target_value     = 75
    disable_scale_in = true

    predefined_metric_specification {
      predefined_metric_type = "KafkaBrokerStorageUtilization"
    }
  }
}

# MSK demands this prefix, and a key of the customer.
resource "aws_secretsmanager_secret" "kafka" {
  name       = "AmazonMSK_${var.name}"
  kms_key_id = aws_kms_key.data.arn
}

resource "aws_secretsmanager_secret_version" "kafka" {
  secret_id                = aws_secretsmanager_secret.kafka.id
  secret_string_wo_version = var.kafka_password_version
  secret_string_wo         = jsonencode({ username = "clicktally", password = var.kafka_password })
}

resource "aws_msk_single_scram_secret_association" "nodes" {
  cluster_arn = aws_msk_cluster.main.arn
  secret_arn  = aws_secretsmanager_secret.kafka.arn
  depends_on  = [aws_secretsmanager_secret_version.kafka]
}
