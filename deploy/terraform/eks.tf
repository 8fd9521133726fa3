# Kubernetes, its machines and add-ons, and the registry of the image.

resource "aws_cloudwatch_log_group" "eks" {
  name              = "/aws/eks/${var.name}/cluster"
  retention_in_days = 365
}

resource "aws_eks_cluster" "main" {
  name                          = var.name
  version                       = var.kubernetes_version
  role_arn                      = aws_iam_role.aws_service["eks"].arn
  enabled_cluster_log_types     = ["api", "audit", "authenticator"]
  bootstrap_self_managed_addons = false

  access_config {
    authentication_mode                         = "API"
    bootstrap_cluster_creator_admin_permissions = false
  }

  encryption_config {
    resources = ["secrets"]

    provider {
      key_arn = aws_kms_key.data.arn
    }
  }

  vpc_config {
    subnet_ids              = [for subnet in aws_subnet.private : subnet.id]
    endpoint_private_access = true
    endpoint_public_access  = length(var.admin_cidrs) > 0
    public_access_cidrs     = length(var.admin_cidrs) > 0 ? var.admin_cidrs : null
  }

  depends_on = [aws_cloudwatch_log_group.eks, aws_iam_role_policy_attachment.aws_service]
}

resource "aws_eks_access_entry" "admin" {
  for_each      = var.admin_role_arns
  cluster_name  = aws_eks_cluster.main.name
  principal_arn = each.key
}

resource "aws_eks_access_policy_association" "admin" {
  for_each      = var.admin_role_arns
  cluster_name  = aws_eks_cluster.main.name
  principal_arn = aws_eks_access_entry.admin[each.key].principal_arn
  policy_arn    = "arn:${data.aws_partition.current.partition}:eks::aws:cluster-access-policy/AmazonEKSClusterAdminPolicy"

  access_scope {
    type = "cluster"
  }
}

resource "aws_launch_template" "machine" {
  name = var.name

  block_device_mappings {
    device_name = "/dev/xvda"

    ebs {
      volume_type = "gp3"
      volume_size = 100
      encrypted   = true
    }
  }

  # One hop: a pod cannot get the credentials of its machine.
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
}

# One group in each zone: a pod can only return to the zone of its volume.
resource "aws_eks_node_group" "zone" {
  for_each        = local.zone_numbers
  cluster_name    = aws_eks_cluster.main.name
  node_group_name = "${var.name}-${each.key}"
  version         = aws_eks_cluster.main.version
  node_role_arn   = aws_iam_role.aws_service["ec2"].arn
  subnet_ids      = [aws_subnet.private[each.key].id]
  ami_type        = "AL2023_x86_64_STANDARD"
  instance_types  = [local.size.machine_type]

  launch_template {
    id      = aws_launch_template.machine.id
    version = aws_launch_template.machine.latest_version
  }

  scaling_config {
    min_size     = local.size.machines_per_zone
    desired_size = local.size.machines_per_zone
    max_size     = local.size.machines_per_zone + 1
  }

  update_config {
    max_unavailable = 1
  }

  depends_on = [aws_eks_addon.network, aws_route.private, aws_route_table_association.private]
}

# A machine is not ready without this add-on. By default it ignores the chart's network policies.
resource "aws_eks_addon" "network" {
  cluster_name             = aws_eks_cluster.main.name
  addon_name               = "vpc-cni"
  service_account_role_arn = aws_iam_role.pod["network"].arn
  configuration_values     = jsonencode({ enableNetworkPolicy = "true" })
  depends_on               = [aws_iam_role_policy_attachment.pod, aws_eks_addon.proxy]
}

resource "aws_eks_addon" "proxy" {
  cluster_name = aws_eks_cluster.main.name
  addon_name   = "kube-proxy"
}

# These need machines. The autoscaler of capture reads the metrics server.
resource "aws_eks_addon" "on_machines" {
  for_each                 = toset(["coredns", "metrics-server", "aws-ebs-csi-driver"])
  cluster_name             = aws_eks_cluster.main.name
  addon_name               = each.key
  service_account_role_arn = each.key == "aws-ebs-csi-driver" ? aws_iam_role.pod["volumes"].arn : null
  depends_on               = [aws_eks_node_group.zone]
}

resource "aws_ecr_repository" "image" {
  name                 = var.name
  image_tag_mutability = "IMMUTABLE"

  encryption_configuration {
    encryption_type = "KMS"
    kms_key         = aws_kms_key.data.arn
  }
}
