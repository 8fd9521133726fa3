# The sizing table of docs/operating/sizing.md, by clicks a second. It is arithmetic: none was run at its rate.

locals {
  default_retain_final_ms = 600000

  sizes = {
    10000 = {
      groups            = 1
      group_state_gib   = 2
      shards_at_once    = 1
      slice_clicks_max  = 250000
      retain_final_ms   = 600000
      nodes             = 3
      node_cores        = 2
      node_disk_gib     = 50
      captures_min      = 2
      captures_max      = 3
      capture_cores     = 1
      machine_type      = "m7i.2xlarge"
      machines_per_zone = 1
      broker_type       = "kafka.m7g.large"
      brokers_per_zone  = 1
      broker_disk_gib   = 1000
      database_type     = "db.m7g.xlarge"
      database_disk_gib = 2000
    }
    100000 = {
      groups            = 4
      group_state_gib   = 3
      shards_at_once    = 4
      slice_clicks_max  = 400000
      retain_final_ms   = 600000
      nodes             = 3
      node_cores        = 4
      node_disk_gib     = 100
      captures_min      = 2
      captures_max      = 3
      capture_cores     = 2
      machine_type      = "r7i.2xlarge"
      machines_per_zone = 1
      broker_type       = "kafka.m7g.2xlarge"
      brokers_per_zone  = 1
      broker_disk_gib   = 10000
      database_type     = "db.r7g.2xlarge"
      database_disk_gib = 12000
    }
    500000 = {
      groups            = 8
      group_state_gib   = 3
      shards_at_once    = 4
      slice_clicks_max  = 2000000
      retain_final_ms   = 120000
      nodes             = 3
      node_cores        = 16
      node_disk_gib     = 400
      captures_min      = 3
      captures_max      = 3
      capture_cores     = 8
      machine_type      = "m7i.8xlarge"
      machines_per_zone = 1
      broker_type       = "kafka.m7g.2xlarge"
      brokers_per_zone  = 4
      broker_disk_gib   = 12000
      database_type     = "db.r7g.8xlarge"
      database_disk_gib = 32000
    }
  }

  # A cluster cannot change its groups or its event time, so an installation keeps the size with which it was made.
  sized_before = var.sizing == "0.2" && var.clicks_per_s == 500000 ? {
    groups          = "16"
    shards_at_once  = "8"
    retain_final_ms = tostring(local.default_retain_final_ms)
    machine_type    = "r7i.8xlarge"
  } : {}

  # Overrides arrive as strings.
  size = {
    for key, value in merge(local.sizes[var.clicks_per_s], local.sized_before, var.size_overrides) :
    key => try(tonumber(value), value)
  }

  # The default is left out, so that it does not override a time in another file of values.
  event_time_config = local.size.retain_final_ms == local.default_retain_final_ms ? {} : { retain_final_ms = local.size.retain_final_ms }

  # The larger sizes get the settings for large days, as with `config init`.
  has_large_days = var.clicks_per_s > 10000
  reports_config = local.has_large_days ? { postgres_hours = 6 } : {}
  fraud_config   = local.has_large_days ? { publishes_nightly_verdicts = false } : {}
  nightly_config = local.has_large_days ? { defers_late_clicks = true } : {}

  # One scorer works at a time, on any node. It holds 6.5 KB for each unit of `slice_clicks_max`.
  scorer_memory_gib = ceil(local.size.slice_clicks_max * 6500 / pow(1024, 3))

  # The archive's buffers and files grow with the groups, to 3 GiB with 16.
  archive_memory_gib = ceil(3 * min(local.size.groups, 16) / 16)

  # Every member has a replica of every group, and a second state of at most two groups while it installs snapshots.
  # A state takes its limit and half as much again: an eighth beyond it, the judged clicks, and the shards' tables of ids.
  replica_memory_gib = ceil(1.5 * (local.size.groups + min(local.size.groups, 2)) * local.size.group_state_gib)
  node_memory_gib    = local.replica_memory_gib + local.size.shards_at_once + local.scorer_memory_gib + local.archive_memory_gib

  # What a capture pod requests. Its limit is that of a member, which it may be from an upgrade until its next restart.
  capture_memory_gib = 2
}
