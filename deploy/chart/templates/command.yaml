{{- if .Values.command.args }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-command
  namespace: {{ .Release.Namespace }}
  labels: {{- include "clicktally.labels" . | nindent 4 }}
spec: {{- include "clicktally.job" (list . .Values.command.args) | nindent 2 }}
{{- end }}
