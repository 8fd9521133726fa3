# The provider is a mock: it checks arguments against the real schema, and calls no cloud.

mock_provider "aws" {
  mock_data "aws_partition" {
    defaults = { partition = "aws" }
  }
  mock_data "aws_caller_identity" {
    defaults = { account_id = "111122223333" }
  }
  mock_resource "aws_eip" {
    defaults = { public_ip = "198.51.100.7" }
  }
  mock_resource "aws_kms_key" {
    defaults = { arn = "arn:aws:kms:eu-west-1:111122223333:key/data" }
  }
  mock_resource "aws_iam_role" {
    defaults = { arn = "arn:aws:iam::111122223333:role/mock" }
  }
  mock_resource "aws_launch_template" {
    defaults = { id = "lt-0123456789abcdef0" }
  }
  mock_resource "aws_eks_cluster" {
    defaults = { identity = [{ oidc = [{ issuer = "https://issuer.example.com/id/1" }] }] }
  }
  mock_resource "aws_eks_node_group" {
    defaults = { resources = [{ autoscaling_groups = [{ name = "mock" }], remote_access_security_group_id = "" }] }
  }
  mock_resource "aws_ecr_repository" {
    defaults = { repository_url = "registry.example.com/clicktally" }
  }
  mock_resource "aws_msk_configuration" {
    defaults = { arn = "arn:aws:kafka:eu-west-1:111122223333:configuration/mock/1", latest_revision = 1 }
  }
  mock_resource "aws_msk_cluster" {
    defaults = {
      arn                          = "arn:aws:kafka:eu-west-1:111122223333:cluster/mock/1"
      bootstrap_brokers_sasl_scram = "b-1.example.com:9096,b-2.example.com:9096,b-3.example.com:9096"
    }
  }
  mock_resource "aws_secretsmanager_secret" {
    defaults = { arn = "arn:aws:secretsmanager:eu-west-1:111122223333:secret:mock" }
  }
  mock_resource "aws_db_instance" {
    defaults = { address = "db.example.com" }
  }
  mock_resource "aws_s3_bucket" {
    defaults = { arn = "arn:aws:s3:::mock" }
  }
}

variables {
  region          = "eu-west-1"
  zones           = ["eu-west-1a", "eu-west-1b", "eu-west-1c"]
  admin_role_arns = ["arn:aws:iam::111122223333:role/operators"]
  kafka_password  = "passwordOfTheMockedBrokers"
  sizing          = "0.2"
}

run "data_is_encrypted" {
  assert {
    condition = aws_db_instance.main.storage_encrypted && alltrue([for key in concat(
      [aws_db_instance.main.kms_key_id, aws_secretsmanager_secret.kafka.kms_key_id],
      aws_msk_cluster.main.encryption_info[*].encryption_at_rest_kms_key_arn,
      aws_eks_cluster.main.encryption_config[0].provider[*].key_arn,
      [for bucket in aws_s3_bucket_server_side_encryption_configuration.main : one(bucket.rule).apply_server_side_encryption_by_default[0].kms_master_key_id],
    ) : key == aws_kms_key.data.arn])
    error_message = "A store does not use the cluster's key."
  }

  assert {
    condition = alltrue(concat(
      [aws_msk_cluster.main.encryption_info[0].encryption_in_transit[0].client_broker == "TLS"],
      [anytrue([for parameter in aws_db_parameter_group.main.parameter : parameter.name == "rds.force_ssl" && parameter.value == "1"])],
      [for bucket in aws_s3_bucket_policy.main : anytrue([
        for rule in jsondecode(bucket.policy).Statement : rule.Effect == "Deny" && try(rule.Condition.Bool["aws:SecureTransport"], "") == "false"
      ])],
    ))
    error_message = "A store accepts connections without TLS."
  }
}

run "nothing_is_public" {
  assert {
    condition     = !aws_eks_cluster.main.vpc_config[0].endpoint_public_access && !aws_db_instance.main.publicly_accessible
    error_message = "Kubernetes or PostgreSQL has a public address."
  }

  assert {
    condition     = alltrue([for rule in aws_vpc_security_group_ingress_rule.service : rule.cidr_ipv4 == null && rule.from_port == rule.to_port])
    error_message = "Kafka or PostgreSQL admits a range of addresses or ports."
  }

  assert {
    condition     = aws_launch_template.machine.metadata_options[0].http_put_response_hop_limit == 1
    error_message = "A pod can get the credentials of its machine."
  }

  assert {
    condition     = !can(output.helm_values.capture.service) && !can(output.helm_values.nodes.service) && output.helm_values.tls.versionMin == "1.3"
    error_message = "The default has a load balancer, or allows TLS 1.2."
  }

  assert {
    condition     = jsondecode(aws_eks_addon.network.configuration_values).enableNetworkPolicy == "true"
    error_message = "The chart's network policies are not enforced."
  }
}

run "an_apply_deletes_nothing_and_skips_no_version" {
  assert {
    condition     = !output.helm_values.lifetimes
    error_message = "An installed cluster gets lifetimes by itself."
  }

  assert {
    condition     = aws_eks_cluster.main.version == "1.35"
    error_message = "The default must have standard support, and be at most one above the previous release's 1.34."
  }
}

run "clients_keep_their_addresses" {
  variables {
    load_balancers = { capture = ["0.0.0.0/0"], nodes = ["192.0.2.0/24"] }
  }

  assert {
    condition = alltrue([for name, cidrs in var.load_balancers :
      output.helm_values[name].service.sourceRanges == tolist(cidrs) &&
      !contains(keys(output.helm_values[name].service.annotations), "service.beta.kubernetes.io/aws-load-balancer-type")
    ])
    error_message = "A Service admits other addresses, or overrides the kind of a load balancer that exists."
  }

  assert {
    condition     = length(output.nat_cidrs) == 3 && alltrue([for cidr in output.nat_cidrs : cidr == "198.51.100.7/32"])
    error_message = "The primary cannot admit each zone of a secondary."
  }

  assert {
    condition     = output.helm_values.stop.delaySeconds > 30 && output.helm_values.tls.versionMin == "1.3"
    error_message = "A pod stops before the NLB notices, or a single region allows TLS 1.2."
  }
}

# render-chart compares these three with `config init`, for the rate that ends their names.
run "first_installation_10000" {
  variables {
    lifetimes    = true
    clicks_per_s = 10000
  }

  assert {
    condition     = length(output.helm_values.config.reports) == 0
    error_message = "The smallest size gets the settings for large days."
  }
}

run "first_installation_100000" {
  variables {
    lifetimes    = true
    clicks_per_s = 100000
  }

  assert {
    condition     = output.helm_values.config.reports.postgres_hours == 6
    error_message = "PostgreSQL keeps days of rows by ad."
  }
}

run "first_installation_500000" {
  variables {
    lifetimes    = true
    sizing       = "0.3"
    clicks_per_s = 500000
  }

  assert {
    condition     = output.helm_values.config.nightly.defers_late_clicks
    error_message = "The largest size lacks the settings for large days."
  }
}

run "lifetimes_also_bound_old_versions" {
  variables {
    lifetimes = true
  }

  assert {
    condition     = output.helm_values.lifetimes && contains(aws_s3_bucket_lifecycle_configuration.main["archive"].rule[*].id, "archive/reports/")
    error_message = "The chart gets no lifetimes, or the bucket keeps expired reports."
  }
}

run "a_zone_may_fail" {
  assert {
    condition = length(setsubtract(
      ["default.replication.factor=3", "min.insync.replicas=2", "unclean.leader.election.enable=false", "auto.create.topics.enable=false"],
      split("\n", aws_msk_configuration.main.server_properties),
    )) == 0
    error_message = "Kafka may lose an acknowledged click."
  }

  assert {
    condition     = aws_db_instance.main.multi_az && aws_db_instance.main.deletion_protection
    error_message = "PostgreSQL may lose an invoice."
  }

  assert {
    condition     = length(aws_eks_node_group.zone) == 3 && aws_msk_cluster.main.number_of_broker_nodes == 3
    error_message = "A zone lacks a machine or a broker."
  }
}

run "audits_keep_their_files" {
  assert {
    condition = alltrue([for rule in aws_s3_bucket_lifecycle_configuration.main["archive"].rule :
      alltrue([for end in rule.expiration : end.date == null && coalesce(end.days, 0) == 0]) &&
      alltrue([for move in rule.transition : !contains(["GLACIER", "DEEP_ARCHIVE"], move.storage_class)])
    ])
    error_message = "A rule expires files of the archive, or makes them unreadable."
  }

  assert {
    condition = alltrue(flatten([for rule in aws_s3_bucket_lifecycle_configuration.main["archive"].rule : [
      for end in rule.noncurrent_version_expiration : end.noncurrent_days > aws_db_instance.main.backup_retention_period
    ] if !contains(["archive/work/", "archive/touches/", "archive/people/"], rule.filter[0].prefix)]))
    error_message = "A rule expires versions that a restored database or an audit needs."
  }

  assert {
    condition = alltrue([for folder in ["invoice-numbers", "signed-roots"] : anytrue([
      for rule in jsondecode(aws_s3_bucket_policy.main["archive"].policy).Statement :
      rule.Effect == "Deny" && contains(rule.Action, "s3:DeleteObject") && endswith(rule.Resource[0], "/archive/${folder}/*")
    ])])
    error_message = "The marks of invoice numbers or signed roots can be deleted."
  }
}

run "no_old_version_outlives_a_receipt" {
  assert {
    condition = alltrue([for bucket in ["archive", "backups"] : anytrue([
      for rule in aws_s3_bucket_lifecycle_configuration.main[bucket].rule : try(
        rule.status == "Enabled" && rule.filter[0].prefix == "" && rule.expiration[0].expired_object_delete_marker &&
        rule.noncurrent_version_expiration[0].noncurrent_days <= output.helm_values.config.privacy.old_versions_days,
        false,
      )
    ])])
    error_message = "A folder keeps old versions or delete markers beyond the date of an erasure's receipt."
  }
}

run "work_files_do_not_linger" {
  assert {
    condition = toset([for rule in aws_s3_bucket_lifecycle_configuration.main["archive"].rule : rule.filter[0].prefix
      if try(rule.noncurrent_version_expiration[0].noncurrent_days == 1 && rule.expiration[0].expired_object_delete_marker, false)
    ]) == toset(["archive/work/", "archive/touches/", "archive/people/"])
    error_message = "Deleted work files or touches stay for more than a day."
  }

  assert {
    condition = alltrue([for rule in jsondecode(aws_s3_bucket_policy.main["archive"].policy).Statement :
      can(regex("/archive/(invoice-numbers|signed-roots)/", one(rule.Resource))) if !can(rule.Condition)
    ])
    error_message = "The bucket's policy may forbid the nightly run to delete its files."
  }

  assert {
    condition     = length(aws_eks_node_group.executors) + length(aws_iam_role_policy.executors) + output.helm_values.executors.count == 0
    error_message = "Executors are on by default."
  }
}

run "executors_exist_only_at_night" {
  variables {
    executors = { count = 4, nightly_hour = 0, hours = 2 }
  }

  assert {
    condition     = aws_eks_node_group.executors[0].scaling_config[0] == { min_size = 0, desired_size = 0, max_size = 4 }
    error_message = "The executors' machines do not start from zero."
  }

  assert {
    condition     = { for action in aws_autoscaling_schedule.executors : action.recurrence => action.desired_capacity } == { "40 23 * * *" = 4, "45 1 * * *" = 0 }
    error_message = "The machines do not start before the nightly run, or do not end after the pods."
  }

  assert {
    condition     = output.helm_values.executors.schedule == "40 23 * * *" && output.helm_values.config.nightly.schedule == "0 0 * * *"
    error_message = "The pods or the nightly run do not follow the machines."
  }

  assert {
    condition = (
      one(aws_eks_node_group.executors[0].taint).key == one(output.helm_values.executors.tolerations).key &&
      aws_eks_node_group.executors[0].labels == tomap(output.helm_values.executors.nodeSelector)
    )
    error_message = "The executors cannot be scheduled on their machines."
  }

  assert {
    condition = toset(flatten([for rule in jsondecode(aws_iam_role_policy.executors[0].policy).Statement :
      rule.Resource if length(setintersection(rule.Action, ["s3:PutObject", "s3:DeleteObject"])) > 0
    ])) == toset(["arn:aws:s3:::mock/archive/work/*", "arn:aws:s3:::mock/archive/touches/*", "arn:aws:s3:::mock/archive/people/*", "arn:aws:s3:::mock/archive/attribution/*", "arn:aws:s3:::mock/archive/reports/*", "arn:aws:s3:::mock/archive/verdicts/log=2147483646/*"])
    error_message = "Executors cannot write exactly their own folders."
  }

  assert {
    condition = (
      jsondecode(aws_iam_role.pod["executors"].assume_role_policy).Statement[0].Condition.StringEquals["issuer.example.com/id/1:sub"]
      == "system:serviceaccount:clicktally:${output.helm_values.serviceAccount.name}-executor"
    )
    error_message = "The role does not trust exactly the executors' service account."
  }
}

run "nodes_have_least_rights" {
  variables {
    namespace = "ads"
  }

  assert {
    condition = toset(flatten(jsondecode(aws_iam_role_policy.nodes.policy).Statement[*].Action)) == toset([
      "s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:AbortMultipartUpload", "s3:DeleteObject", "kms:Decrypt", "kms:GenerateDataKey",
    ])
    error_message = "The nodes' rights differ from the calls that they make."
  }

  assert {
    condition = alltrue([for rule in jsondecode(aws_iam_role_policy.nodes.policy).Statement :
      alltrue([for resource in rule.Resource : endswith(resource, "/archive/*")]) if contains(rule.Action, "s3:DeleteObject")
    ])
    error_message = "The nodes can delete a backup."
  }

  assert {
    condition = toset(flatten([for rule in jsondecode(aws_iam_role_policy.capture.policy).Statement :
      rule.Resource if startswith(rule.Action[0], "s3:")
    ])) == toset(["arn:aws:s3:::mock/archive/archive-id", "arn:aws:s3:::mock/archive/impressions/*"])
    error_message = "Capture pods reach more of the archive than impressions need."
  }

  assert {
    condition = (
      jsondecode(aws_iam_role.pod["nodes"].assume_role_policy).Statement[0].Condition.StringEquals["issuer.example.com/id/1:sub"]
      == "system:serviceaccount:ads:${output.helm_values.serviceAccount.name}"
    )
    error_message = "The role does not trust exactly the chart's service account."
  }
}

run "overrides_change_a_size" {
  variables {
    clicks_per_s   = 100000
    size_overrides = { groups = 2, group_state_gib = 3, shards_at_once = 2, database_type = "db.r7g.4xlarge" }
  }

  assert {
    condition     = output.helm_values.groups == 2 && aws_db_instance.main.instance_class == "db.r7g.4xlarge"
    error_message = "An override is ignored."
  }

  assert {
    condition     = output.helm_values.nodes.resources.limits.memory == "24Gi"
    error_message = "The memory does not follow the state."
  }
}

run "brokers_grow_evenly" {
  variables {
    clicks_per_s = 500000
  }

  assert {
    condition     = aws_msk_cluster.main.number_of_broker_nodes > 3 && aws_msk_cluster.main.number_of_broker_nodes % 3 == 0
    error_message = "The brokers do not grow, or not evenly over the zones."
  }
}

run "an_earlier_installation_keeps_what_cannot_change" {
  variables {
    clicks_per_s = 500000
    sizing       = "0.2"
  }

  assert {
    condition     = output.helm_values.groups == 16 && length(output.helm_values.config.event_time) == 0
    error_message = "Its nodes would refuse to start."
  }
}

run "scorers_grow_with_the_rate" {
  variables {
    clicks_per_s = 500000
    sizing       = "0.3"
  }

  assert {
    condition     = output.helm_values.config.fraud.slice_clicks_max * 16 >= var.clicks_per_s * 60
    error_message = "The 16 slices do not judge all clicks of a minute."
  }

  assert {
    condition     = output.helm_values.nodes.resources.limits.memory == "64Gi"
    error_message = "The memory leaves no room for the scorer and the archive."
  }

  assert {
    condition     = !output.helm_values.capture.holdsReplicas && output.helm_values.capture.resources.limits.memory == "45Gi"
    error_message = "Capture pods hold replicas, or their limit kills one that is still a member."
  }
}

run "a_primary_reaches_its_secondary" {
  variables {
    secondaries = { us-east-1 = {
      brokers = "b-1.us.example.com:9096", vpc = "vpc-1", cidr = "10.81.0.0/16", route_tables = ["rtb-1", "rtb-2"], security_group = "sg-1"
    } }
  }

  assert {
    condition     = length(aws_route.to_secondary) == 3 && [for route in aws_route.from_secondary : route.region] == ["us-east-1", "us-east-1"]
    error_message = "A route between the regions is missing."
  }

  assert {
    condition     = toset(values(aws_vpc_security_group_ingress_rule.mirror)[*].cidr_ipv4) == toset(values(aws_subnet.private)[*].cidr_block)
    error_message = "The secondary's Kafka does not admit exactly the primary's pods."
  }
}

run "a_secondary_names_its_primary" {
  variables {
    primary        = { region = "us-east-1", url = "https://clicktally.us.example.com", number = 2 }
    load_balancers = { capture = ["0.0.0.0/0"] }
  }

  assert {
    condition     = output.helm_values.tls.versionMin == "1.2"
    error_message = "Route 53 cannot check the region's health."
  }

  assert {
    condition     = output.helm_values.region.name == "eu-west-1" && output.helm_values.region.number == 2
    error_message = "The secondary lacks its name or its number."
  }
}

run "bad_input_is_refused" {
  command = plan

  variables {
    zones            = ["eu-west-1a", "eu-west-1a", "eu-west-1b"]
    admin_cidrs      = ["0.0.0.0/0"]
    admin_role_arns  = []
    clicks_per_s     = 20000
    size_overrides   = { gruops = 2 }
    postgres_version = 14
    executors        = { hours = 24 }
    load_balancers   = { capture = [] }
    tls_version_min  = "1.1"
  }

  expect_failures = [var.zones, var.admin_cidrs, var.admin_role_arns, var.clicks_per_s, var.size_overrides, var.postgres_version, var.executors, var.load_balancers, var.tls_version_min]
}
