# Roles. A pod gets its role through the token of its service account, so no access key exists.

locals {
  managed_policy = "arn:${data.aws_partition.current.partition}:iam::aws:policy"
  issuer         = trimprefix(aws_eks_cluster.main.identity[0].oidc[0].issuer, "https://")

  service_accounts = {
    nodes     = "${var.namespace}:clicktally"
    capture   = "${var.namespace}:clicktally-capture"
    executors = "${var.namespace}:clicktally-executor"
    network   = "kube-system:aws-node"
    volumes   = "kube-system:ebs-csi-controller-sa"
  }

  use_key_through_s3 = {
    Effect    = "Allow"
    Action    = ["kms:Decrypt", "kms:GenerateDataKey"]
    Resource  = [aws_kms_key.data.arn]
    Condition = { StringEquals = { "kms:ViaService" = "s3.${var.region}.amazonaws.com" } }
  }
}

resource "aws_iam_role" "aws_service" {
  for_each = toset(["eks", "ec2"])
  name     = "${var.name}-${var.region}-${each.key}"

  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "${each.key}.amazonaws.com" } }]
  })
}

resource "aws_iam_role_policy_attachment" "aws_service" {
  for_each = {
    AmazonEKSClusterPolicy             = "eks"
    AmazonEKSWorkerNodePolicy          = "ec2"
    AmazonEC2ContainerRegistryPullOnly = "ec2"
  }

  role       = aws_iam_role.aws_service[each.value].name
  policy_arn = "${local.managed_policy}/${each.key}"
}

resource "aws_iam_openid_connect_provider" "eks" {
  url            = "https://${local.issuer}"
  client_id_list = ["sts.amazonaws.com"]
}

resource "aws_iam_role" "pod" {
  for_each = local.service_accounts
  name     = "${var.name}-${var.region}-${each.key}"

  assume_role_policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Effect    = "Allow"
      Action    = "sts:AssumeRoleWithWebIdentity"
      Principal = { Federated = aws_iam_openid_connect_provider.eks.arn }
      Condition = {
        StringEquals = {
          "${local.issuer}:aud" = "sts.amazonaws.com"
          "${local.issuer}:sub" = "system:serviceaccount:${each.value}"
        }
      }
    }]
  })
}

resource "aws_iam_role_policy_attachment" "pod" {
  for_each   = { network = "AmazonEKS_CNI_Policy", volumes = "service-role/AmazonEBSCSIDriverPolicy" }
  role       = aws_iam_role.pod[each.key].name
  policy_arn = "${local.managed_policy}/${each.value}"
}

resource "aws_iam_role_policy" "nodes" {
  name = "buckets"
  role = aws_iam_role.pod["nodes"].name

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      {
        # For the whole bucket: without this right, S3 reports a missing file as forbidden.
        Effect   = "Allow"
        Action   = ["s3:ListBucket"]
        Resource = [for bucket in aws_s3_bucket.main : bucket.arn]
      },
      {
        Effect   = "Allow"
        Action   = ["s3:GetObject", "s3:PutObject", "s3:AbortMultipartUpload"]
        Resource = [for use, bucket in aws_s3_bucket.main : "${bucket.arn}/${use}/*"]
      },
      {
        # Compaction deletes the files that it has merged, and the nightly run its work files. Their versions stay.
        Effect   = "Allow"
        Action   = ["s3:DeleteObject"]
        Resource = ["${aws_s3_bucket.main["archive"].arn}/archive/*"]
      },
      local.use_key_through_s3,
    ]
  })
}

# Capture pods face the internet, so they can read no click.
resource "aws_iam_role_policy" "capture" {
  name = "impressions"
  role = aws_iam_role.pod["capture"].name

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = ["s3:GetObject"], Resource = [for name in ["archive-id", "impressions/*"] : "${aws_s3_bucket.main["archive"].arn}/archive/${name}"] },
      { Effect = "Allow", Action = ["s3:PutObject"], Resource = ["${aws_s3_bucket.main["archive"].arn}/archive/impressions/*"] },
      local.use_key_through_s3,
    ]
  })
}

resource "aws_iam_role_policy" "executors" {
  count = local.has_executors ? 1 : 0
  name  = "archive"
  role  = aws_iam_role.pod["executors"].name

  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Effect = "Allow", Action = ["s3:ListBucket"], Resource = [aws_s3_bucket.main["archive"].arn] },
      { Effect = "Allow", Action = ["s3:GetObject"], Resource = ["${aws_s3_bucket.main["archive"].arn}/archive/*"] },
      {
        Effect   = "Allow"
        Action   = ["s3:PutObject", "s3:AbortMultipartUpload", "s3:DeleteObject"]
        Resource = [for folder in concat(local.derived_folders, ["archive/attribution/"]) : "${aws_s3_bucket.main["archive"].arn}/${folder}*"]
      },
      {
        Effect   = "Allow"
        Action   = ["s3:PutObject", "s3:AbortMultipartUpload"]
        Resource = [for folder in ["reports", "verdicts/log=2147483646"] : "${aws_s3_bucket.main["archive"].arn}/archive/${folder}/*"] # Report rows, and the nightly verdicts.
      },
      local.use_key_through_s3,
    ]
  })
}
