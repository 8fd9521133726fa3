{{- with .Values.backup.location }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $.Release.Name }}-backup
  labels: {{- include "clicktally.labels" $ | nindent 4 }}
spec:
  schedule: {{ $.Values.backup.schedule | quote }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  jobTemplate:
    {{- $args := list "backup" "--config" "/etc/clicktally/config/node.toml" "--to" . }}
    spec: {{- include "clicktally.job" (list $ (concat $args $.Values.backup.extraArgs)) | nindent 6 }}
{{- end }}
