# clicktally on AWS: a network, EKS, MSK, RDS and S3. docs/operating/aws.md has the steps.

terraform {
  # Write-only arguments keep the passwords out of the state.
  required_version = ">= 1.11"

  required_providers {
    aws = {
      source  = "registry.terraform.io/hashicorp/aws"
      version = "~> 6.46"
    }
  }
}

provider "aws" {
  region = var.region

  default_tags {
    tags = merge({ application = "clicktally", cluster = var.name }, var.tags)
  }
}

data "aws_partition" "current" {}

data "aws_caller_identity" "current" {}

# Encrypts the brokers' disks, the database, the buckets, the images and all secrets.
resource "aws_kms_key" "data" {
  description             = "Data of the clicktally cluster ${var.name}"
  enable_key_rotation     = true
  deletion_window_in_days = 30
}

resource "aws_kms_alias" "data" {
  name          = "alias/${var.name}"
  target_key_id = aws_kms_key.data.key_id
}
