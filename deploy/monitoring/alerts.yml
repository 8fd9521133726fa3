# Prometheus alerting rules. All nodes of a cluster share one `job` label that begins with "clicktally".
# `critical` needs an operator now, and `warning` within the working day.
# Runbook links begin with Prometheus's external label `runbooks_url`. Without it, they name the package's files.
# docs/operating/monitoring.md explains the thresholds, and how to add an alert.
groups:
  - name: clicktally-cluster
    rules:
      - alert: ClicktallyNodeDown
        expr: up{job=~"clicktally.*"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} does not answer Prometheus.'
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/node-down.md'

      - alert: ClicktallyClusterDown
        expr: absent(up{job=~"clicktally.*"} == 1)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Prometheus reaches no node.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/node-down.md#most-nodes-are-down'

      - alert: ClicktallyPeerAbsent
        expr: max by (job, peer) (clicktally_peer_absent) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Other members do not hear node {{ $labels.peer }}.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/network.md#partition'

      - alert: ClicktallyVoterMissing
        expr: max by (job, group) (clicktally_group_voters_present) < max by (job, group) (clicktally_group_voters)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: Group {{ $labels.group }} lacks a voter, and another failure may stop it.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/node-down.md'

      - alert: ClicktallyReplicaStale
        expr: clicktally_group_staleness_seconds > 5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.instance }} has no contact with a leader of group {{ $labels.group }}, and pauses its budgets.'
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/network.md#partition'

      - alert: ClicktallyLeadersUnstable
        expr: max by (job, group) (increase(clicktally_raft_leader_changes_total[15m])) > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The leader of group {{ $labels.group }} changes often.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/network.md#delay-or-loss'

      - alert: ClicktallyNodeRestarting
        expr: changes(process_start_time_seconds{job=~"clicktally.*"}[30m]) > 3
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} restarts again and again.'
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/node-down.md'

      - alert: ClicktallyPartHalted
        expr: clicktally_halted > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The part "{{ $labels.part }}" of {{ $labels.instance }} needs an operator.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/halted-part.md'

      - alert: ClicktallyStateNearLimit
        expr: max by (job, group) (clicktally_state_bytes / clicktally_state_bytes_max) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The state of group {{ $labels.group }} is above 80 % of its limit.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/overload.md'

      - alert: ClicktallyOpenFilesNearLimit
        expr: process_open_fds{job=~"clicktally.*"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} uses more than 80 % of its file descriptors.'
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/overload.md#too-many-open-files'

      - alert: ClicktallyCertificateExpiring
        expr: (clicktally_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: A certificate in {{ $labels.file }} of {{ $labels.instance }} has less than two weeks left.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/network.md#a-certificate-expires'

      - alert: ClicktallyVersionsDiffer
        expr: count by (job) (count by (job, version, commit, command_level) (clicktally_build_info)) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: The nodes have run different versions for a day.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/rolling-restart.md'

      - alert: ClicktallyInvariantBroken
        expr: clicktally_state_broken_invariants_total > 0
        labels: {severity: critical}
        annotations:
          summary: The state of group {{ $labels.group }} on {{ $labels.instance }} breaks an invariant.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/broken-invariant.md'

  - name: clicktally-traffic
    rules:
      - alert: ClicktallyHttpErrors
        expr: |
          sum by (job, route) (rate(clicktally_http_responses_total{class="5xx", route!="/readyz"}[5m]))
            > 0.05 * sum by (job, route) (rate(clicktally_http_responses_total[5m]))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5 % of the requests to {{ $labels.route }} fail.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/counting-behind.md#requests-fail-with-5xx'

      - alert: ClicktallyClicksNotStored
        expr: sum by (job) (rate(clicktally_capture_clicks_total{outcome="unavailable"}[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: Capture refuses clicks, because neither Kafka nor the spool takes them.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/kafka.md#down-or-frozen'

      - alert: ClicktallyClicksWaitForKafka
        expr: clicktally_unwritten_clicks_age_seconds > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Clicks on {{ $labels.instance }} do not reach Kafka, and budgets pause.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/kafka.md#replication-has-stalled'

      - alert: ClicktallyIngestionDropped
        expr: |
          sum by (job) (rate(clicktally_shard_events_total[5m]))
            < 0.5 * sum by (job) (rate(clicktally_shard_events_total[15m] offset 1h))
          and sum by (job) (rate(clicktally_shard_events_total[15m] offset 1h)) > 10
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Less than half as many clicks are counted as an hour ago.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/traffic.md#a-drop-or-a-surge'

      - alert: ClicktallyIngestionSurged
        expr: |
          sum by (job) (rate(clicktally_shard_events_total[5m]))
            > 5 * sum by (job) (rate(clicktally_shard_events_total[15m] offset 1h))
          and sum by (job) (rate(clicktally_shard_events_total[5m])) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than five times as many clicks are counted as an hour ago.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/traffic.md#a-drop-or-a-surge'

      - alert: ClicktallyHotKey
        expr: |
          max by (job) (clicktally_hot_key_ratio) > 0.3
          and sum by (job) (rate(clicktally_shard_events_total[5m])) > 1000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: One ad gets more than 30 % of the clicks.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/overload.md#a-hot-ad'

      - alert: ClicktallyClientAddressesHidden
        expr: |
          sum by (job) (rate(clicktally_capture_client_clicks_total{address="shared"}[10m]))
            > 0.5 * sum by (job) (rate(clicktally_capture_client_clicks_total[10m]))
          and sum by (job) (rate(clicktally_capture_client_clicks_total[10m])) > 0.1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Most clicks come from a few private addresses, so a proxy probably hides the clients.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/traffic.md#clients-share-a-few-addresses'

      - alert: ClicktallySourceIncomplete
        expr: min by (job, source) (clicktally_quality_completeness_ratio) < 0.99
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 1 % of the clicks of the source {{ $labels.source }} lack a required field.
          description: >-
            {{ with printf "topk(1, clicktally_quality_cause_clicks{job=%q, source=%q, measure='completeness'})"
            $labels.job $labels.source | query }}The most common cause is {{ first . | label "cause" }}.{{ end }}
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/data-quality.md'

      - alert: ClicktallySourceInvalid
        expr: min by (job, source) (clicktally_quality_validity_ratio) < 0.98
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 2 % of the clicks of the source {{ $labels.source }} are refused.
          description: >-
            {{ with printf "topk(1, clicktally_quality_cause_clicks{job=%q, source=%q, measure='validity'})"
            $labels.job $labels.source | query }}The most common cause is {{ first . | label "cause" }}.{{ end }}
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/data-quality.md'

      - alert: ClicktallySourceUntimely
        expr: min by (job, source) (clicktally_quality_timeliness_ratio) < 0.95
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 5 % of the clicks of the source {{ $labels.source }} are late or dated ahead.
          description: >-
            {{ with printf "topk(1, clicktally_quality_cause_clicks{job=%q, source=%q, measure='timeliness'})"
            $labels.job $labels.source | query }}The most common cause is {{ first . | label "cause" }}.{{ end }}
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/data-quality.md'

      - alert: ClicktallySourceDuplicates
        expr: max by (job, source) (clicktally_quality_duplicates_ratio) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 1 % of the clicks of the source {{ $labels.source }} are duplicates.
          description: >-
            {{ with printf "topk(1, clicktally_quality_cause_clicks{job=%q, source=%q, measure='duplicates'})"
            $labels.job $labels.source | query }}The most common cause is {{ first . | label "cause" }}.{{ end }}
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/data-quality.md'

      - alert: ClicktallySourcePlaceholders
        expr: min by (job, source) (clicktally_quality_identity_ratio) < 0.99
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 1 % of the clicks of the source {{ $labels.source }} have a placeholder as their user id.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/data-quality.md'

      - alert: ClicktallyFraudRateHigh
        expr: max by (job, source) (clicktally_fraud_rate) > 0.2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: More than 20 % of the clicks of the source {{ $labels.source }} are marked as invalid.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/traffic.md#many-invalid-clicks'

      - alert: ClicktallyScoringBehind
        expr: max by (job) (clicktally_scoring_lag_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A scorer is behind, so invalid clicks stay on budgets.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/scoring-behind.md'

      - alert: ClicktallyCorrectionsHigh
        expr: |
          sum by (job) (rate(clicktally_corrections_total[10m]))
            > 1 + 0.01 * sum by (job) (rate(clicktally_shard_events_total[10m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Late clicks correct many published minutes.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/data-quality.md#late-clicks'

  - name: clicktally-counting
    rules:
      - alert: ClicktallyWatermarkLag
        expr: min by (job, group) (clicktally_group_watermark_lag_seconds) > 30
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The watermark of group {{ $labels.group }} is more than 30 seconds behind.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/counting-behind.md'

      - alert: ClicktallyKafkaLag
        expr: max by (job, group) (clicktally_group_lag_clicks) > 500000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: More than 500,000 clicks of group {{ $labels.group }} wait in Kafka.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/counting-behind.md'

      - alert: ClicktallyCheckpointsFail
        expr: rate(clicktally_checkpoint_failures_total[2m]) > 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Checkpoints of {{ $labels.instance }} do not commit.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/counting-behind.md#checkpoints-fail'

      - alert: ClicktallyCheckpointsSlow
        expr: histogram_quantile(0.99, sum by (job, instance, le) (rate(clicktally_checkpoint_seconds_bucket[5m]))) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 1 % of the checkpoints of {{ $labels.instance }} take over a second.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/counting-behind.md#checkpoints-fail'

  - name: clicktally-money
    rules:
      - alert: ClicktallyMoneyAtRisk
        expr: max by (job, currency) (clicktally_budget_dollars_at_risk) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Campaigns may spend more than 1,000 {{ $labels.currency }} before it is counted.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/counting-behind.md#much-money-is-at-risk'

      - alert: ClicktallyBudgetChecksSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (rate(clicktally_budget_check_seconds_bucket[5m]))) > 0.01
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 1 % of the budget checks of {{ $labels.instance }} take over 10 ms.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/overload.md'

      - alert: ClicktallyReconciliationDiverges
        expr: max by (job, day) (clicktally_reconciliation_pages) > 0
        labels: {severity: critical}
        annotations:
          summary: Stream and batch differ on {{ $labels.day }} by more than 0.1 %, without a known cause.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/nightly-run-late.md#stream-and-batch-differ'

      - alert: ClicktallyUnknownCampaigns
        expr: max by (job) (clicktally_billing_unknown_campaign_clicks) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Nobody is billed for {{ $value }} clicks, because their campaigns had no terms.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/unknown-campaigns.md'

      - alert: ClicktallyNightlyRunLate
        expr: |
          max by (job) (clicktally_billing_night_due_timestamp_seconds)
            > max by (job) (clicktally_billing_night_done_timestamp_seconds)
        for: 2h
        labels: {severity: critical}
        annotations:
          summary: The nightly run has not finished two hours after it was due.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/nightly-run-late.md'

      - alert: ClicktallyAttributionLate
        expr: |
          max by (job) (clicktally_billing_night_done_timestamp_seconds)
            > max by (job) (clicktally_attribution_done_timestamp_seconds)
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Attribution has not finished six hours after the nightly run.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/nightly-run-late.md#attribution-is-late'

      - alert: ClicktallyTermsRefused
        expr: max by (job) (clicktally_catalog_terms_refused) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: PostgreSQL rejects the terms of a campaign, so its clicks are not billed.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/postgres.md#rejected-terms-or-rows'

      - alert: ClicktallyReportRowsRefused
        expr: sum by (job) (increase(clicktally_window_rows_refused_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: PostgreSQL has rejected rows, so reports lack them.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/postgres.md#rejected-terms-or-rows'

  - name: clicktally-storage
    rules:
      - alert: ClicktallyArchiveBacklog
        expr: max by (job) (clicktally_archive_backlog_seconds) > 900
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The archive is more than 15 minutes behind.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/archive-behind.md'

      - alert: ClicktallyArchiveStalled
        expr: |
          max by (job) (clicktally_archive_lag_offsets) > 0
          and sum by (job) (increase(clicktally_archive_files_total[30m])) == 0
          or max by (job) (clicktally_archive_stalled_seconds) > 1800
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Clicks wait for the archive, and their shard has got no file for 30 minutes.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/archive-behind.md'

      - alert: ClicktallyPostgresUnreachable
        expr: time() - max by (job) (clicktally_reconciliation_read_timestamp_seconds) > 180
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No node reaches PostgreSQL.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/postgres.md#down-frozen-or-slow'

      - alert: ClicktallyPostgresLostCommits
        expr: sum by (job) (increase(clicktally_postgres_older_copies_total[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: PostgreSQL has lost commits that it had acknowledged.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/postgres-older-copy.md'

      - alert: ClicktallyBackupOld
        expr: max by (job) (clicktally_backup_age_seconds) > 26 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: No backup has succeeded for 26 hours.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/disk.md#no-recent-backup'

      - alert: ClicktallyTrafficAnomaly
        expr: max by (job, scope, kind) (clicktally_anomalies_open{scope!="campaign"}) > 0
        labels: {severity: warning}
        annotations:
          summary: A source or the cluster has a spike or a drop of clicks.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/traffic.md#a-drop-or-a-surge'

      - alert: ClicktallyAnomalyChecksBehind
        expr: max by (job) (clicktally_anomaly_lag_seconds) > 1800
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The checks for anomalies are more than 30 minutes behind.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/traffic.md#a-drop-or-a-surge'

      - alert: ClicktallyErasureStuck
        expr: max by (job) (clicktally_erasure_oldest_pending_seconds) > 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The archive still holds a person whose erasure was requested over a day ago.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/archive-behind.md#an-erasure'

      # Each node has a disk of its own. The other stores are the same for all nodes.
      - alert: ClicktallyStoreFillingUp
        expr: |
          min by (job, store, node) (label_replace(
            clicktally_store_free_bytes{store="node"} / (clicktally_store_growth_bytes_per_day > 0), "node", "$1", "instance", "(.*)")
            or clicktally_store_free_bytes{store!="node"} / (clicktally_store_growth_bytes_per_day > 0)) < 14
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: At its present growth, the store {{ $labels.store }} is full within two weeks.
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/disk.md#a-store-fills-up'

      - alert: ClicktallyRegionBehind
        expr: min by (job, region) (clicktally_region_lag_seconds) > 10
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'The clicks of region {{ $labels.region }} do not reach the primary, and budgets pause.'
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/region-cut.md'

      - alert: ClicktallyRegionGap
        expr: time() - max by (job, region) (clicktally_region_gap_timestamp_seconds) < 3600
        labels: {severity: critical}
        annotations:
          summary: 'The mirror of region {{ $labels.region }} has skipped records.'
          runbook_url: '{{ or $externalLabels.runbooks_url "file:///usr/share/doc/clicktally/docs/runbooks" }}/region-lost.md#a-gap'
