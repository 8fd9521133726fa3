# An example of routing. Give each receiver your own pager or chat, or nobody is notified.
route:
  receiver: tickets
  group_by: [job, alertname]
  routes:
    - matchers: [severity="critical"]
      receiver: pager

receivers:
  - name: pager
  - name: tickets

# A cause mutes the alerts of its consequences.
inhibit_rules:
  - source_matchers: [alertname="ClicktallyClusterDown"]
    target_matchers: [alertname="ClicktallyNodeDown"]
  - source_matchers: [alertname="ClicktallyNodeDown"]
    target_matchers: [alertname="ClicktallyPeerAbsent"]
    equal: [job]
  - source_matchers: [alertname="ClicktallyWatermarkLag"]
    target_matchers: ['alertname=~"Clicktally(KafkaLag|IngestionDropped|MoneyAtRisk)"']
    equal: [job]
  - source_matchers: [alertname="ClicktallyPostgresUnreachable"]
    target_matchers: ['alertname=~"Clicktally(ArchiveBacklog|ArchiveStalled|ScoringBehind|NightlyRunLate)"']
    equal: [job]
