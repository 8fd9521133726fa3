# Two buckets: the archive, from which invoices are computed, and the backups. Each holds its files below its use.

locals {
  # These marks keep invoice numbers and signed roots from being used twice after a restore of PostgreSQL.
  permanent_folders = ["archive/invoice-numbers", "archive/signed-roots"]

  # The nightly run computes these files from the others, so no restore needs their old versions. They hold hashes of people.
  derived_folders = ["archive/work/", "archive/touches/", "archive/people/"]

  # An older copy of PostgreSQL names files that compaction has deleted since, so old versions outlast its backups.
  # They also hold erased people, so the nodes count these days in the date of a receipt.
  old_versions_days = aws_db_instance.main.backup_retention_period + 7

  backup_location = "s3://${aws_s3_bucket.main["backups"].bucket}/backups"
}

resource "aws_s3_bucket" "main" {
  for_each = toset(["archive", "backups"])
  bucket   = "${var.name}-${each.key}-${data.aws_caller_identity.current.account_id}-${var.region}"
}

resource "aws_s3_bucket_versioning" "main" {
  for_each = aws_s3_bucket.main
  bucket   = each.value.id

  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "main" {
  for_each = aws_s3_bucket.main
  bucket   = each.value.id

  rule {
    bucket_key_enabled = true

    apply_server_side_encryption_by_default {
      sse_algorithm     = "aws:kms"
      kms_master_key_id = aws_kms_key.data.arn
    }
  }
}

resource "aws_s3_bucket_public_access_block" "main" {
  for_each                = aws_s3_bucket.main
  bucket                  = each.value.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_policy" "main" {
  for_each = aws_s3_bucket.main
  bucket   = each.value.id

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = concat(
      [{
        Sid       = "OnlyTls"
        Effect    = "Deny"
        Principal = "*"
        Action    = ["s3:*"]
        Resource  = [each.value.arn, "${each.value.arn}/*"]
        Condition = { Bool = { "aws:SecureTransport" = "false" } }
      }],
      [for folder in local.permanent_folders : {
        Effect    = "Deny"
        Principal = "*"
        Action    = ["s3:DeleteObject", "s3:DeleteObjectVersion"]
        Resource  = ["${each.value.arn}/${folder}/*"]
      } if each.key == "archive"],
    )
  })

  depends_on = [aws_s3_bucket_public_access_block.main]
}

# No rule expires a current file of the archive, or moves one to a class that needs a restore: audits read them again.
resource "aws_s3_bucket_lifecycle_configuration" "main" {
  for_each = aws_s3_bucket.main
  bucket   = each.value.id

  # This rule covers every folder, also one that a later release adds. Where rules overlap, S3 applies the shorter time.
  rule {
    id     = "old-versions-and-incomplete-uploads"
    status = "Enabled"

    filter {
      prefix = ""
    }

    noncurrent_version_expiration {
      noncurrent_days = local.old_versions_days
    }

    expiration {
      expired_object_delete_marker = true
    }

    abort_incomplete_multipart_upload {
      days_after_initiation = 7
    }
  }

  dynamic "rule" {
    for_each = each.key == "archive" ? ["archive/raw/", "archive/verdicts/", "archive/conversions/", "archive/catalogue/", "archive/reports/", "archive/attribution/"] : ["backups/"]

    content {
      id     = rule.value
      status = "Enabled"

      filter {
        prefix = rule.value
      }

      # By then the month is invoiced.
      transition {
        days          = 60
        storage_class = "STANDARD_IA"
      }

      dynamic "expiration" {
        for_each = each.key == "backups" ? [var.backups_kept_days] : []

        content {
          days = expiration.value
        }
      }
    }
  }

  dynamic "rule" {
    for_each = each.key == "archive" ? local.derived_folders : []

    content {
      id     = rule.value
      status = "Enabled"

      filter {
        prefix = rule.value
      }

      # The shortest time that S3 allows.
      noncurrent_version_expiration {
        noncurrent_days = 1
      }

      expiration {
        expired_object_delete_marker = true
      }
    }
  }

  depends_on = [aws_s3_bucket_versioning.main]
}
