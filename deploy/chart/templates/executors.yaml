{{- $v := .Values }}{{ $executors := $v.executors }}
{{- if $executors.count }}
{{- $labels := merge (dict "app.kubernetes.io/component" "executor") (include "clicktally.labels" . | fromYaml) }}
{{- $account := include "clicktally.serviceAccount" (list . "executor") }}
{{- /* A task has memory_mib for clicks, and again for verdicts. The process and its fraud lists get 512 MiB. */}}
{{- $memory := printf "%dMi" (add 512 (mul 2 $executors.shardsAtOnce (dig "billing" "memory_mib" 512 $v.config))) }}
{{- $zone := dig "nightly" "time_zone" "Etc/UTC" $v.config }}
{{- $schedule := $executors.schedule | default "40 2 * * *" }}
{{- $seconds := mul $executors.hours 3600 }}
{{- /*
Kubernetes skips a start at a local time that the change to summer time leaves out. So in such a zone the default start
is 02:40 of summer time all year, written in UTC, and the executors exist for as much longer as the clocks move.
*/}}
{{- $offsets := list }}
{{- range list "01" "07" }}
{{- $day := toDate "2006-01-02" (printf "%s-%s-01" (now | date "2006") .) }}
{{- $offset := dateInZone "-0700" $day $zone }}
{{- $minutes := add (mul 60 (substr 1 3 $offset | atoi)) (substr 3 5 $offset | atoi) }}
{{- $offsets = append $offsets (mul $minutes (ternary -1 1 (hasPrefix "-" $offset))) }}
{{- end }}
{{- $summer := max (first $offsets) (last $offsets) }}{{ $winter := min (first $offsets) (last $offsets) }}
{{- if and (ne $summer $winter) (not $executors.schedule) }}
{{- $start := mod (sub (add 160 1440) $summer) 1440 }}
{{- $schedule = printf "%d %d * * *" (mod $start 60) (div $start 60) }}
{{- $seconds = add $seconds (mul 60 (sub $summer $winter)) }}
{{- $zone = "Etc/UTC" }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $account }}
  labels: {{ toJson $labels }}
  annotations: {{ toJson $executors.serviceAccountAnnotations }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-executors
  labels: {{ toJson $labels }}
spec:
  clusterIP: None
  selector: {{ toJson $labels }}
  ports:
    - {name: executor, port: 7090}
{{- /* One CronJob each: an Indexed Job names its hosts after the Job, and a CronJob's Job has a new name every night. */}}
{{- range until (int $executors.count) }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $.Release.Name }}-executor-{{ . }}
  labels: {{ toJson $labels }}
spec:
  schedule: {{ $schedule | quote }}
  timeZone: {{ $zone | quote }}
  concurrencyPolicy: Replace
  jobTemplate:
    spec:
      activeDeadlineSeconds: {{ $seconds }}
      # Only the deadline ends the Job. An evicted executor exits with 0, and must be replaced too.
      completions: 1000
      parallelism: 1
      backoffLimit: 1000
      # Kubernetes reports a Job at its deadline as failed. Deleting it keeps alerts on failed Jobs quiet.
      ttlSecondsAfterFinished: 0
      template:
        metadata:
          labels: {{ toJson $labels }}
        spec:
          {{- include "clicktally.podSecurity" $ | nindent 10 }}
          serviceAccountName: {{ $account }}
          hostname: {{ $.Release.Name }}-executor-{{ . }}
          subdomain: {{ $.Release.Name }}-executors
          restartPolicy: OnFailure
          nodeSelector: {{ toJson $executors.nodeSelector }}
          tolerations: {{ toJson $executors.tolerations }}
          containers:
            - {{ include "clicktally.container" $ | indent 14 | trim }}
              args: [billing, executor, --config, /etc/clicktally/config/node.toml, --listen, "0.0.0.0:7090"]
              env:
                {{- include "clicktally.env" (list $ "node") | nindent 16 }}
                - {name: CLICKTALLY_BILLING__SHARDS_AT_ONCE, value: "{{ int $executors.shardsAtOnce }}"}
              resources:
                requests: {cpu: "{{ int $executors.shardsAtOnce }}", memory: {{ $memory }}}
                limits: {memory: {{ $memory }}}
              # The nodes' settings and fraud lists, but not their passwords or access keys.
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                - {name: config, mountPath: /etc/clicktally/config, readOnly: true}
                - {name: node-tls, mountPath: /etc/clicktally/node-tls, readOnly: true}
                {{- with $v.extraVolumeMounts }}{{ toYaml . | nindent 16 }}{{ end }}
          volumes:
            - {name: tmp, emptyDir: {}}
            - {name: config, configMap: {name: {{ $.Release.Name }}}}
            - {name: node-tls, secret: {secretName: {{ $v.tls.nodeSecret | quote }}, defaultMode: 288}}
            {{- with $v.extraVolumes }}{{ toYaml . | nindent 12 }}{{ end }}
{{- end }}
{{- end }}
