{{- range $component, $set := include "clicktally.sets" . | fromYaml }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "clicktally.serviceAccount" (list $ $component) }}
  labels: {{- include "clicktally.labels" $ | nindent 4 }}
  {{- if eq $component "node" }}
  annotations: {{ toJson $.Values.serviceAccount.annotations }}
  {{- else }}
  {{- with $.Values.capture.serviceAccountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
