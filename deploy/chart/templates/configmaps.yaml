{{- range $component, $set := include "clicktally.sets" . | fromYaml }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $set.name }}
  labels: {{- include "clicktally.labels" $ | nindent 4 }}
data:
  node.toml: | {{- include "clicktally.config" (list $ $component) | trim | nindent 4 }}
{{- end }}
