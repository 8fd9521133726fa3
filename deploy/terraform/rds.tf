# PostgreSQL. The nodes need sessions of their own, so there is no proxy before it.

resource "aws_db_subnet_group" "main" {
  name       = var.name
  subnet_ids = [for subnet in aws_subnet.data : subnet.id]
}

resource "aws_db_parameter_group" "main" {
  name_prefix = "${var.name}-"
  family      = "postgres${var.postgres_version}"

  parameter {
    name         = "rds.force_ssl"
    value        = "1"
    apply_method = "pending-reboot"
  }

  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_db_instance" "main" {
  identifier           = var.name
  engine               = "postgres"
  engine_version       = var.postgres_version
  instance_class       = local.size.database_type
  parameter_group_name = aws_db_parameter_group.main.name

  # A synchronous standby: a failover to an older copy would lose invoices.
  multi_az               = true
  db_subnet_group_name   = aws_db_subnet_group.main.name
  vpc_security_group_ids = [aws_security_group.service["postgres"].id]
  publicly_accessible    = false

  storage_type          = "gp3"
  allocated_storage     = local.size.database_disk_gib
  max_allocated_storage = 65536
  storage_encrypted     = true
  kms_key_id            = aws_kms_key.data.arn

  # The administrator only creates the nodes' role. RDS keeps and rotates this password.
  username                      = "postgres"
  manage_master_user_password   = true
  master_user_secret_kms_key_id = aws_kms_key.data.arn

  backup_retention_period   = 35
  delete_automated_backups  = false
  copy_tags_to_snapshot     = true
  deletion_protection       = true
  final_snapshot_identifier = "${var.name}-final"
}
