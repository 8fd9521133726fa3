{{- /* What values.schema.json cannot express. */}}
{{- $v := .Values }}
{{- if or (gt (len .Release.Name) 40) (not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name)) }}
  {{- fail "the release's name must begin with a letter, and have at most 40 letters, digits and hyphens" }}
{{- end }}
{{- if $v.profile }}
  {{- fail "profile is gone: remove it, because its settings are the defaults" }}
{{- end }}
{{- if ne (empty $v.kafka.user) (empty $v.kafka.passwordSecret) }}
  {{- fail "kafka.user and kafka.passwordSecret must both be set, or neither" }}
{{- end }}
{{- if and (not $v.kafka.tls) (or $v.kafka.user $v.kafka.caSecret) }}
  {{- fail "kafka.user and kafka.caSecret need kafka.tls" }}
{{- end }}
{{- if and (or (not $v.kafka.tls) (eq $v.postgres.sslMode "disable")) (not (dig "node" "insecure" false $v.config)) }}
  {{- fail "Kafka or PostgreSQL would be used in clear text: set kafka.tls and postgres.sslMode, or accept it with config.node.insecure" }}
{{- end }}
{{- if and $v.tls.publicSecret (not $v.tls.operatorsCaSecret) }}
  {{- fail "tls.publicSecret needs tls.operatorsCaSecret: operators call each pod by its own name, on the admin port" }}
{{- end }}
{{- if gt (int $v.capture.minReplicas) (int $v.capture.maxReplicas) }}
  {{- fail "capture.minReplicas must not exceed capture.maxReplicas" }}
{{- end }}
{{- if $v.executors.count }}
  {{- if $v.region.primary }}
    {{- fail "a secondary has no executors: only the primary bills" }}
  {{- end }}
  {{- if dig "billing" "executors" "" $v.config }}
    {{- fail "config.billing.executors cannot be set with executors.count: the chart lists its own executors" }}
  {{- end }}
  {{- if and (dig "nightly" "schedule" "" $v.config) (not $v.executors.schedule) }}
    {{- fail "config.nightly.schedule needs executors.schedule: start the executors shortly before the nightly run" }}
  {{- end }}
{{- end }}
{{- with $v.region }}
  {{- if and (or .primary .secondaries) (or (not .name) (eq .name .primary) (hasKey .secondaries .name)) }}
    {{- fail "region.name must be set, and differ from region.primary and from the secondaries" }}
  {{- end }}
  {{- if and (or .primary .number .primaryUrl) (or .secondaries (not (and .primary .number .primaryUrl .primaryKeySecret))) }}
    {{- fail "a secondary needs region.primary, number, primaryUrl and primaryKeySecret, and has no secondaries" }}
  {{- end }}
  {{- if hasKey .secondaries "primary" }}
    {{- fail "a secondary cannot be named primary: MirrorMaker's settings use that name" }}
  {{- end }}
{{- end }}
{{- range $key, $folder := dict "archive.location" $v.archive.location "backup.location" $v.backup.location }}
  {{- $isKept := not (hasPrefix "/" $folder) }}
  {{- range $v.extraVolumeMounts }}
    {{- if hasPrefix (printf "%s/" (clean .mountPath)) (printf "%s/" $folder) }}{{ $isKept = true }}{{ end }}
  {{- end }}
  {{- if not $isKept }}
    {{- fail (printf "a folder in %s must be in a volume that all pods share: see extraVolumes and extraVolumeMounts" $key) }}
  {{- end }}
{{- end }}
{{- range $section, $keys := dict "node" (list "roles" "data_dir") "cluster" (list "peers" "auto_join" "holds_replicas" "transient") "capture" (list "spool_stop_s") "log" (list "password") }}
  {{- range $keys }}
    {{- if hasKey (get $v.config $section | default dict) . }}
      {{- fail (printf "config.%s.%s cannot be set: the chart derives it from its other values" $section .) }}
    {{- end }}
  {{- end }}
{{- end }}
