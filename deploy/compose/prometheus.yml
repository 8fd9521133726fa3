global:
  scrape_interval: 15s
  evaluation_interval: 15s
  # The base of the alerts' links. Prometheus serves the manual under /user.
  external_labels: {runbooks_url: "http://127.0.0.1:9090/user/runbooks"}

rule_files: [alerts.yml]

scrape_configs:
  - job_name: clicktally
    authorization: {credentials_file: /etc/clicktally/keys/operator.key}
    static_configs:
      - targets: ["node1:8080", "node2:8080", "node3:8080"]
