{{- range $component, $set := include "clicktally.sets" . | fromYaml }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $set.name }}
  labels: {{- include "clicktally.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "clicktally.labels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
{{- end }}
