# For `promtool test rules`. Each alert is silent first, and fires later. A series has one value a minute:
# `5x29` is 30 times 5, and `0+60x29` grows by 60 a minute.
rule_files: [alerts.yml]
tests:
  - interval: 1m
    external_labels: {runbooks_url: "https://docs.example.com/runbooks"}
    input_series:
      - series: up{job="clicktally", instance="node1"}
        values: 1x9 0 1x18 0x30
    alert_rule_test:
      - {alertname: ClicktallyNodeDown, eval_time: 11m, exp_alerts: []}
      - alertname: ClicktallyNodeDown
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, instance: node1}
            exp_annotations:
              summary: node1 does not answer Prometheus.
              runbook_url: https://docs.example.com/runbooks/node-down.md

  - interval: 1m
    input_series:
      - series: up{job="clicktally", instance="node1"}
        values: 1x29 0x30
      - series: up{job="clicktally", instance="node2"}
        values: 0x60
    alert_rule_test:
      - {alertname: ClicktallyClusterDown, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyClusterDown
        eval_time: 33m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: Prometheus reaches no node.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/node-down.md#most-nodes-are-down

  - interval: 1m
    input_series:
      - series: clicktally_peer_absent{job="clicktally", instance="node1", peer="3"}
        values: 0x29 1x30
      - series: clicktally_peer_absent{job="clicktally", instance="node3", peer="3"}
        values: 0x60
    alert_rule_test:
      - {alertname: ClicktallyPeerAbsent, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyPeerAbsent
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, peer: 3}
            exp_annotations:
              summary: Other members do not hear node 3.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/network.md#partition

  - interval: 1m
    input_series:
      - series: clicktally_group_voters_present{job="clicktally", instance="node1", group="0"}
        values: 3x29 2x30
      - series: clicktally_group_voters{job="clicktally", instance="node1", group="0"}
        values: 3x60
    alert_rule_test:
      - {alertname: ClicktallyVoterMissing, eval_time: 40m, exp_alerts: []}
      - alertname: ClicktallyVoterMissing
        eval_time: 46m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, group: 0}
            exp_annotations:
              summary: Group 0 lacks a voter, and another failure may stop it.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/node-down.md

  - interval: 1m
    input_series:
      - series: clicktally_group_staleness_seconds{job="clicktally", instance="node1", group="0"}
        values: 1x29 20x30
    alert_rule_test:
      - {alertname: ClicktallyReplicaStale, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyReplicaStale
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, instance: node1, group: 0}
            exp_annotations:
              summary: node1 has no contact with a leader of group 0, and pauses its budgets.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/network.md#partition

  - interval: 1m
    input_series:
      - series: clicktally_raft_leader_changes_total{job="clicktally", instance="node1", group="0"}
        values: 1x15 2 3 4x11 5+1x30
    alert_rule_test:
      - {alertname: ClicktallyLeadersUnstable, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyLeadersUnstable
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, group: 0}
            exp_annotations:
              summary: The leader of group 0 changes often.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/network.md#delay-or-loss

  - interval: 1m
    input_series:
      - series: process_start_time_seconds{job="clicktally", instance="node1"}
        values: 1x15 900x13 1800+60x30
    alert_rule_test:
      - {alertname: ClicktallyNodeRestarting, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyNodeRestarting
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, instance: node1}
            exp_annotations:
              summary: node1 restarts again and again.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/node-down.md

  - interval: 1m
    input_series:
      - series: clicktally_halted{job="clicktally", instance="node1", part="archive"}
        values: 0x29 1x30
    alert_rule_test:
      - {alertname: ClicktallyPartHalted, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyPartHalted
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, instance: node1, part: archive}
            exp_annotations:
              summary: The part "archive" of node1 needs an operator.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/halted-part.md

  - interval: 1m
    input_series:
      - series: clicktally_state_bytes{job="clicktally", instance="node1", group="0"}
        values: 750x29 850x30
      - series: clicktally_state_bytes_max{job="clicktally", instance="node1", group="0"}
        values: 1000x60
    alert_rule_test:
      - {alertname: ClicktallyStateNearLimit, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyStateNearLimit
        eval_time: 41m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, group: 0}
            exp_annotations:
              summary: The state of group 0 is above 80 % of its limit.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/overload.md

  - interval: 1m
    input_series:
      - series: process_open_fds{job="clicktally", instance="node1"}
        values: 750x29 850x30
      - series: process_max_fds{job="clicktally", instance="node1"}
        values: 1000x60
    alert_rule_test:
      - {alertname: ClicktallyOpenFilesNearLimit, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyOpenFilesNearLimit
        eval_time: 36m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, instance: node1}
            exp_annotations:
              summary: node1 uses more than 80 % of its file descriptors.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/overload.md#too-many-open-files

  - interval: 1m
    input_series:
      - series: clicktally_build_info{job="clicktally", instance="node1", version="1"}
        values: 1x1500
      - series: clicktally_build_info{job="clicktally", instance="node2", version="2"}
        values: 1x1500
    alert_rule_test:
      - {alertname: ClicktallyVersionsDiffer, eval_time: 1400m, exp_alerts: []}
      - alertname: ClicktallyVersionsDiffer
        eval_time: 1450m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: The nodes have run different versions for a day.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/rolling-restart.md

  - interval: 1m
    input_series:
      - series: clicktally_state_broken_invariants_total{job="clicktally", instance="node1", group="0"}
        values: 0x29 1x30
    alert_rule_test:
      - {alertname: ClicktallyInvariantBroken, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyInvariantBroken
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, instance: node1, group: 0}
            exp_annotations:
              summary: The state of group 0 on node1 breaks an invariant.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/broken-invariant.md

  - interval: 1m
    input_series:
      - series: clicktally_http_responses_total{job="clicktally", instance="node1", route="/v1/clicks", class="2xx"}
        values: 0+6000x29 180000+6000x30
      - series: clicktally_http_responses_total{job="clicktally", instance="node1", route="/v1/clicks", class="5xx"}
        values: 0+240x29 7560+600x30
      - series: clicktally_http_responses_total{job="clicktally", instance="node1", route="/readyz", class="5xx"}
        values: 0+60x29 1800+60x30
    alert_rule_test:
      - {alertname: ClicktallyHttpErrors, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyHttpErrors
        eval_time: 46m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, route: /v1/clicks}
            exp_annotations:
              summary: More than 5 % of the requests to /v1/clicks fail.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/counting-behind.md#requests-fail-with-5xx

  - interval: 1m
    input_series:
      - series: clicktally_capture_clicks_total{job="clicktally", instance="node1", outcome="unavailable"}
        values: 0x9 50x19 100+50x30
    alert_rule_test:
      - {alertname: ClicktallyClicksNotStored, eval_time: 13m, exp_alerts: []}
      - alertname: ClicktallyClicksNotStored
        eval_time: 35m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: Capture refuses clicks, because neither Kafka nor the spool takes them.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/kafka.md#down-or-frozen

  - interval: 1m
    input_series:
      - series: clicktally_unwritten_clicks_age_seconds{job="clicktally", instance="node1"}
        values: 2x29 30x30
    alert_rule_test:
      - {alertname: ClicktallyClicksWaitForKafka, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyClicksWaitForKafka
        eval_time: 32m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, instance: node1}
            exp_annotations:
              summary: Clicks on node1 do not reach Kafka, and budgets pause.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/kafka.md#replication-has-stalled

  - interval: 1m
    input_series:
      - series: clicktally_shard_events_total{job="clicktally", instance="node1"}
        values: 0+6000x89 537600+3600x29 643200+1200x30
    alert_rule_test:
      - {alertname: ClicktallyIngestionDropped, eval_time: 119m, exp_alerts: []}
      - alertname: ClicktallyIngestionDropped
        eval_time: 136m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: Less than half as many clicks are counted as an hour ago.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/traffic.md#a-drop-or-a-surge

  - interval: 1m
    input_series:
      - series: clicktally_shard_events_total{job="clicktally", instance="node1"}
        values: 0+30000x89 2790000+120000x29 6510000+240000x30
    alert_rule_test:
      - {alertname: ClicktallyIngestionSurged, eval_time: 119m, exp_alerts: []}
      - alertname: ClicktallyIngestionSurged
        eval_time: 136m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: More than five times as many clicks are counted as an hour ago.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/traffic.md#a-drop-or-a-surge

  - interval: 1m
    input_series:
      - series: clicktally_hot_key_ratio{job="clicktally", instance="node1", rank="1"}
        values: 0.5x60
      - series: clicktally_shard_events_total{job="clicktally", instance="node1"}
        values: 0+600x29 137400+120000x30
    alert_rule_test:
      - {alertname: ClicktallyHotKey, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyHotKey
        eval_time: 46m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: One ad gets more than 30 % of the clicks.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/overload.md#a-hot-ad

  - interval: 1m
    input_series:
      - series: clicktally_quality_completeness_ratio{job="clicktally", instance="node1", source="web"}
        values: 0.99x29 0.98x30
      - series: clicktally_quality_cause_clicks{job="clicktally", source="web", measure="completeness", cause="missing_ad_id"}
        values: 50x60
    alert_rule_test:
      - {alertname: ClicktallySourceIncomplete, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallySourceIncomplete
        eval_time: 41m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, source: web}
            exp_annotations:
              summary: Over 1 % of the clicks of the source web lack a required field.
              description: The most common cause is missing_ad_id.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/data-quality.md

  - interval: 1m
    input_series:
      - series: clicktally_quality_validity_ratio{job="clicktally", instance="node1", source="web"}
        values: 0.98x29 0.97x30
      - series: clicktally_quality_cause_clicks{job="clicktally", source="web", measure="validity", cause="malformed_json"}
        values: 50x60
    alert_rule_test:
      - {alertname: ClicktallySourceInvalid, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallySourceInvalid
        eval_time: 41m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, source: web}
            exp_annotations:
              summary: Over 2 % of the clicks of the source web are refused.
              description: The most common cause is malformed_json.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/data-quality.md

  - interval: 1m
    input_series:
      - series: clicktally_quality_timeliness_ratio{job="clicktally", instance="node1", source="web"}
        values: 0.95x29 0.94x30
      - series: clicktally_quality_cause_clicks{job="clicktally", source="web", measure="timeliness", cause="clock_ahead"}
        values: 50x60
    alert_rule_test:
      - {alertname: ClicktallySourceUntimely, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallySourceUntimely
        eval_time: 41m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, source: web}
            exp_annotations:
              summary: Over 5 % of the clicks of the source web are late or dated ahead.
              description: The most common cause is clock_ahead.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/data-quality.md

  - interval: 1m
    input_series:
      - series: clicktally_quality_identity_ratio{job="clicktally", instance="node1", source="web"}
        values: 0.99x29 0.98x30
    alert_rule_test:
      - {alertname: ClicktallySourcePlaceholders, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallySourcePlaceholders
        eval_time: 41m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, source: web}
            exp_annotations:
              summary: Over 1 % of the clicks of the source web have a placeholder as their user id.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/data-quality.md

  - interval: 1m
    input_series:
      - series: clicktally_quality_duplicates_ratio{job="clicktally", instance="node1", source="web"}
        values: 0.01x29 0.02x30
      - series: clicktally_quality_cause_clicks{job="clicktally", source="web", measure="duplicates", cause="sent_again"}
        values: 50x60
    alert_rule_test:
      - {alertname: ClicktallySourceDuplicates, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallySourceDuplicates
        eval_time: 41m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, source: web}
            exp_annotations:
              summary: Over 1 % of the clicks of the source web are duplicates.
              description: The most common cause is sent_again.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/data-quality.md

  - interval: 1m
    input_series:
      - series: clicktally_fraud_rate{job="clicktally", instance="node1", source="web"}
        values: 0.15x29 0.25x30
    alert_rule_test:
      - {alertname: ClicktallyFraudRateHigh, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyFraudRateHigh
        eval_time: 46m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, source: web}
            exp_annotations:
              summary: More than 20 % of the clicks of the source web are marked as invalid.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/traffic.md#many-invalid-clicks

  - interval: 1m
    input_series:
      - series: clicktally_scoring_lag_seconds{job="clicktally", instance="node1"}
        values: 30x29 90x30
    alert_rule_test:
      - {alertname: ClicktallyScoringBehind, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyScoringBehind
        eval_time: 36m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: A scorer is behind, so invalid clicks stay on budgets.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/scoring-behind.md

  - interval: 1m
    input_series:
      - series: clicktally_corrections_total{job="clicktally", instance="node1"}
        values: 0+480x29 15720+1800x30
      - series: clicktally_shard_events_total{job="clicktally", instance="node1"}
        values: 0+60000x29 1800000+60000x30
    alert_rule_test:
      - {alertname: ClicktallyCorrectionsHigh, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyCorrectionsHigh
        eval_time: 55m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: Late clicks correct many published minutes.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/data-quality.md#late-clicks

  - interval: 1m
    input_series:
      - series: clicktally_group_watermark_lag_seconds{job="clicktally", instance="node1", group="0"}
        values: 7x29 60x30
      - series: clicktally_group_watermark_lag_seconds{job="clicktally", instance="node2", group="0"}
        values: 600x60
    alert_rule_test:
      - {alertname: ClicktallyWatermarkLag, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyWatermarkLag
        eval_time: 33m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, group: 0}
            exp_annotations:
              summary: The watermark of group 0 is more than 30 seconds behind.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/counting-behind.md

  - interval: 1m
    input_series:
      - series: clicktally_group_lag_clicks{job="clicktally", instance="node1", group="0"}
        values: 400000x29 600000x30
    alert_rule_test:
      - {alertname: ClicktallyKafkaLag, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyKafkaLag
        eval_time: 36m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, group: 0}
            exp_annotations:
              summary: More than 500,000 clicks of group 0 wait in Kafka.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/counting-behind.md

  - interval: 1m
    input_series:
      - series: clicktally_checkpoint_failures_total{job="clicktally", instance="node1"}
        values: 0x9 100x19 160+60x30
    alert_rule_test:
      - {alertname: ClicktallyCheckpointsFail, eval_time: 16m, exp_alerts: []}
      - alertname: ClicktallyCheckpointsFail
        eval_time: 37m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, instance: node1}
            exp_annotations:
              summary: Checkpoints of node1 do not commit.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/counting-behind.md#checkpoints-fail

  - interval: 1m
    input_series:
      - series: clicktally_checkpoint_seconds_bucket{job="clicktally", instance="node1", le="1"}
        values: 0+600x29 17940+540x30
      - series: clicktally_checkpoint_seconds_bucket{job="clicktally", instance="node1", le="2"}
        values: 0+600x29 18000+600x30
      - series: clicktally_checkpoint_seconds_bucket{job="clicktally", instance="node1", le="+Inf"}
        values: 0+600x29 18000+600x30
    alert_rule_test:
      - {alertname: ClicktallyCheckpointsSlow, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyCheckpointsSlow
        eval_time: 46m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, instance: node1}
            exp_annotations:
              summary: More than 1 % of the checkpoints of node1 take over a second.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/counting-behind.md#checkpoints-fail

  - interval: 1m
    input_series:
      - series: clicktally_budget_dollars_at_risk{job="clicktally", instance="node1", currency="USD"}
        values: 900x29 1100x30
      - series: clicktally_budget_dollars_at_risk{job="clicktally", instance="node2", currency="USD"}
        values: 900x60
    alert_rule_test:
      - {alertname: ClicktallyMoneyAtRisk, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyMoneyAtRisk
        eval_time: 36m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, currency: USD}
            exp_annotations:
              summary: Campaigns may spend more than 1,000 USD before it is counted.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/counting-behind.md#much-money-is-at-risk

  - interval: 1m
    input_series:
      - series: clicktally_budget_check_seconds_bucket{job="clicktally", instance="node1", le="0.01"}
        values: 0+600x29 17940+540x30
      - series: clicktally_budget_check_seconds_bucket{job="clicktally", instance="node1", le="0.025"}
        values: 0+600x29 18000+600x30
      - series: clicktally_budget_check_seconds_bucket{job="clicktally", instance="node1", le="+Inf"}
        values: 0+600x29 18000+600x30
    alert_rule_test:
      - {alertname: ClicktallyBudgetChecksSlow, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyBudgetChecksSlow
        eval_time: 46m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, instance: node1}
            exp_annotations:
              summary: More than 1 % of the budget checks of node1 take over 10 ms.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/overload.md

  - interval: 1m
    input_series:
      - series: clicktally_reconciliation_pages{job="clicktally", instance="node1", day="2026-12-24"}
        values: 0x29 1x30
    alert_rule_test:
      - {alertname: ClicktallyReconciliationDiverges, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyReconciliationDiverges
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, day: "2026-12-24"}
            exp_annotations:
              summary: Stream and batch differ on 2026-12-24 by more than 0.1 %, without a known cause.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/nightly-run-late.md#stream-and-batch-differ

  - interval: 1m
    input_series:
      - series: clicktally_billing_unknown_campaign_clicks{job="clicktally", instance="node1"}
        values: 0x9 30x30
    alert_rule_test:
      - {alertname: ClicktallyUnknownCampaigns, eval_time: 20m, exp_alerts: []}
      - alertname: ClicktallyUnknownCampaigns
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: Nobody is billed for 30 clicks, because their campaigns had no terms.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/unknown-campaigns.md

  - interval: 1m
    input_series:
      - series: clicktally_billing_night_due_timestamp_seconds{job="clicktally", instance="node1"}
        values: 100x199 200x130
      - series: clicktally_billing_night_done_timestamp_seconds{job="clicktally", instance="node1"}
        values: 0x99 100x230
      - series: clicktally_billing_night_done_timestamp_seconds{job="clicktally", instance="node2"}
        values: 0x330
    alert_rule_test:
      - {alertname: ClicktallyNightlyRunLate, eval_time: 190m, exp_alerts: []}
      - alertname: ClicktallyNightlyRunLate
        eval_time: 325m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: The nightly run has not finished two hours after it was due.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/nightly-run-late.md

  - interval: 1m
    input_series:
      - series: clicktally_billing_night_done_timestamp_seconds{job="clicktally", instance="node1"}
        values: 100x399 200x400
      - series: clicktally_attribution_done_timestamp_seconds{job="clicktally", instance="node1"}
        values: 0x99 100x700
    alert_rule_test:
      - {alertname: ClicktallyAttributionLate, eval_time: 390m, exp_alerts: []}
      - alertname: ClicktallyAttributionLate
        eval_time: 770m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: Attribution has not finished six hours after the nightly run.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/nightly-run-late.md#attribution-is-late

  - interval: 1m
    input_series:
      - series: clicktally_catalog_terms_refused{job="clicktally", instance="node1"}
        values: 0x29 1x30
    alert_rule_test:
      - {alertname: ClicktallyTermsRefused, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyTermsRefused
        eval_time: 36m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: PostgreSQL rejects the terms of a campaign, so its clicks are not billed.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/postgres.md#rejected-terms-or-rows

  - interval: 1m
    input_series:
      - series: clicktally_window_rows_refused_total{job="clicktally", instance="node1"}
        values: 0x29 1x30
    alert_rule_test:
      - {alertname: ClicktallyReportRowsRefused, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyReportRowsRefused
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: PostgreSQL has rejected rows, so reports lack them.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/postgres.md#rejected-terms-or-rows

  - interval: 1m
    input_series:
      - series: clicktally_archive_backlog_seconds{job="clicktally", instance="node1"}
        values: 60x29 1000x30
    alert_rule_test:
      - {alertname: ClicktallyArchiveBacklog, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyArchiveBacklog
        eval_time: 41m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: The archive is more than 15 minutes behind.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/archive-behind.md

  - interval: 1m
    input_series:
      - series: clicktally_archive_lag_offsets{job="clicktally", instance="node1"}
        values: 500x90
      - series: clicktally_archive_files_total{job="clicktally", instance="node1"}
        values: 0+1x29 29x60
      - series: clicktally_archive_files_total{job="clicktally", instance="node2"}
        values: 0x90
    alert_rule_test:
      - {alertname: ClicktallyArchiveStalled, eval_time: 50m, exp_alerts: []}
      - alertname: ClicktallyArchiveStalled
        eval_time: 75m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: Clicks wait for the archive, and their shard has got no file for 30 minutes.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/archive-behind.md

  # The other groups still get files.
  - interval: 1m
    input_series:
      - series: clicktally_archive_stalled_seconds{job="clicktally", instance="node1"}
        values: 0+60x60
      - series: clicktally_archive_files_total{job="clicktally", instance="node2"}
        values: 0+16x60
    alert_rule_test:
      - {alertname: ClicktallyArchiveStalled, eval_time: 35m, exp_alerts: []}
      - alertname: ClicktallyArchiveStalled
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: Clicks wait for the archive, and their shard has got no file for 30 minutes.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/archive-behind.md

  - interval: 1m
    input_series:
      - series: clicktally_reconciliation_read_timestamp_seconds{job="clicktally", instance="node1"}
        values: 0+60x29 1740x30
    alert_rule_test:
      - {alertname: ClicktallyPostgresUnreachable, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyPostgresUnreachable
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: No node reaches PostgreSQL.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/postgres.md#down-frozen-or-slow

  - interval: 1m
    input_series:
      - series: clicktally_postgres_older_copies_total{job="clicktally", instance="node1"}
        values: 0x29 1x30
    alert_rule_test:
      - {alertname: ClicktallyPostgresLostCommits, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyPostgresLostCommits
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally}
            exp_annotations:
              summary: PostgreSQL has lost commits that it had acknowledged.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/postgres-older-copy.md

  - interval: 1m
    input_series:
      - series: clicktally_anomalies_open{job="clicktally", instance="node1", scope="campaign", kind="drop"}
        values: 9x60
      - series: clicktally_anomalies_open{job="clicktally", instance="node1", scope="source", kind="drop"}
        values: 0x29 1x30
      - series: clicktally_anomaly_lag_seconds{job="clicktally", instance="node1"}
        values: 0+60x60
    alert_rule_test:
      - {alertname: ClicktallyTrafficAnomaly, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyTrafficAnomaly
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, scope: source, kind: drop}
            exp_annotations:
              summary: A source or the cluster has a spike or a drop of clicks.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/traffic.md#a-drop-or-a-surge
      - {alertname: ClicktallyAnomalyChecksBehind, eval_time: 29m, exp_alerts: []}
      - alertname: ClicktallyAnomalyChecksBehind
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: The checks for anomalies are more than 30 minutes behind.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/traffic.md#a-drop-or-a-surge

  - interval: 1m
    input_series:
      - series: clicktally_store_free_bytes{job="clicktally", instance="node1", store="postgres"}
        values: 1410-1x130
      - series: clicktally_store_growth_bytes_per_day{job="clicktally", instance="node1", store="postgres"}
        values: 100x130
      - series: clicktally_store_free_bytes{job="clicktally", instance="node1", store="node"}
        values: 5x130
      - series: clicktally_store_growth_bytes_per_day{job="clicktally", instance="node1", store="node"}
        values: -100x130
    alert_rule_test:
      - {alertname: ClicktallyStoreFillingUp, eval_time: 69m, exp_alerts: []}
      - alertname: ClicktallyStoreFillingUp
        eval_time: 75m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, store: postgres}
            exp_annotations:
              summary: At its present growth, the store postgres is full within two weeks.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/disk.md#a-store-fills-up

  - interval: 1m
    input_series:
      - series: clicktally_erasure_oldest_pending_seconds{job="clicktally", instance="node1"}
        values: 82800+60x130
    alert_rule_test:
      - {alertname: ClicktallyErasureStuck, eval_time: 119m, exp_alerts: []}
      - alertname: ClicktallyErasureStuck
        eval_time: 125m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: The archive still holds a person whose erasure was requested over a day ago.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/archive-behind.md#an-erasure

  - interval: 1m
    input_series:
      - series: clicktally_region_lag_seconds{job="clicktally", instance="node1", region="us"}
        values: 2x5 62+60x5
      - series: clicktally_region_gap_timestamp_seconds{job="clicktally", instance="node1", region="us"}
        values: 0x70 4260x5
    alert_rule_test:
      - {alertname: ClicktallyRegionBehind, eval_time: 5m, exp_alerts: []}
      - alertname: ClicktallyRegionBehind
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, region: us}
            exp_annotations:
              summary: The clicks of region us do not reach the primary, and budgets pause.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/region-cut.md
      - {alertname: ClicktallyRegionGap, eval_time: 70m, exp_alerts: []}
      - alertname: ClicktallyRegionGap
        eval_time: 72m
        exp_alerts:
          - exp_labels: {severity: critical, job: clicktally, region: us}
            exp_annotations:
              summary: The mirror of region us has skipped records.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/region-lost.md#a-gap

  - interval: 1m
    input_series:
      # Two weeks and half an hour after the start.
      - series: clicktally_certificate_expiry_timestamp_seconds{job="clicktally", instance="node1", file="/tls.crt"}
        values: 1211400x60
      # A node without TLS.
      - series: clicktally_certificate_expiry_timestamp_seconds{job="clicktally", instance="node2"}
        values: 0x60
    alert_rule_test:
      - {alertname: ClicktallyCertificateExpiring, eval_time: 40m, exp_alerts: []}
      - alertname: ClicktallyCertificateExpiring
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally, instance: node1, file: /tls.crt}
            exp_annotations:
              summary: A certificate in /tls.crt of node1 has less than two weeks left.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/network.md#a-certificate-expires

  - interval: 1m
    input_series:
      - series: clicktally_capture_client_clicks_total{job="clicktally", instance="node1", address="shared"}
        values: 0+400x59 24000+900x60
      - series: clicktally_capture_client_clicks_total{job="clicktally", instance="node1", address="other"}
        values: 0+600x120
      # An operator tries a link now and then.
      - series: clicktally_capture_client_clicks_total{job="clicktally-idle", instance="node2", address="shared"}
        values: 0+1x120
    alert_rule_test:
      - {alertname: ClicktallyClientAddressesHidden, eval_time: 59m, exp_alerts: []}
      - alertname: ClicktallyClientAddressesHidden
        eval_time: 100m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: Most clicks come from a few private addresses, so a proxy probably hides the clients.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/traffic.md#clients-share-a-few-addresses

  - interval: 1m
    input_series:
      - series: clicktally_backup_age_seconds{job="clicktally", instance="node1"}
        values: 91800+60x60
      - series: clicktally_backup_age_seconds{job="clicktally", instance="node2"}
        values: 0x60
    alert_rule_test:
      - {alertname: ClicktallyBackupOld, eval_time: 40m, exp_alerts: []}
      - alertname: ClicktallyBackupOld
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: warning, job: clicktally}
            exp_annotations:
              summary: No backup has succeeded for 26 hours.
              runbook_url: file:///usr/share/doc/clicktally/docs/runbooks/disk.md#no-recent-backup
