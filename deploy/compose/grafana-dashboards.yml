apiVersion: 1
providers:
  - {name: clicktally, folder: clicktally, type: file, options: {path: /etc/grafana/dashboards}}
