{{- define "clicktally.postgresUrl" -}}
{{- with .Values.postgres -}}
{{- $host := contains ":" .host | ternary (printf "[%s]" (trimAll "[]" .host)) .host -}}
postgres://{{ urlquery .user }}@{{ $host }}:{{ int .port }}/{{ urlquery .database }}?sslmode={{ .sslMode }}
{{- if .caSecret }}&sslrootcert=/etc/clicktally/postgres-ca/ca.crt{{ end }}
{{- if .passwordSecret }}&password_file=/etc/clicktally/postgres/password{{ end }}
{{- end }}
{{- end }}

{{/* The chart's own settings, as YAML. Takes (list ROOT COMPONENT). */}}
{{- define "clicktally.settings" -}}
{{- $root := first . }}{{ $v := $root.Values }}{{ $isCapture := eq (last .) "capture" -}}
{{- $public := ternary "node-tls" "public-tls" (empty $v.tls.publicSecret) -}}
node:
  {{- if $isCapture }}
  roles: [capture]
  {{- else }}
  roles: [{{ if not $v.capture.enabled }}capture, {{ end }}aggregate, serve, archive, score]
  {{- end }}
  data_dir: /var/lib/clicktally
  http_listen: 0.0.0.0:8443
  peer_listen: 0.0.0.0:7080
  tls_certificate: /etc/clicktally/{{ $public }}/tls.crt
  tls_key: /etc/clicktally/{{ $public }}/tls.key
  {{- if eq ($v.tls.versionMin | default "") "1.2" }}
  tls_version_min: "1.2"
  {{- end }}
cluster:
  name: {{ $root.Release.Name | quote }}
  groups: {{ int $v.groups }}
  auto_join: true
  transient: {{ $isCapture }}
  {{- if and $isCapture (eq (toString $v.capture.holdsReplicas) "false") }}
  holds_replicas: false
  {{- end }}
  peers:
    {{- range until 3 }}
    "{{ add1 . }}": {{ $root.Release.Name }}-{{ . }}.{{ include "clicktally.podDomain" $root }}:7080
    {{- end }}
  tls_ca: /etc/clicktally/node-tls/ca.crt
  tls_certificate: /etc/clicktally/node-tls/tls.crt
  tls_key: /etc/clicktally/node-tls/tls.key
{{- if $v.tls.operatorsCaSecret }}
admin:
  listen: 0.0.0.0:9443
  tls_ca: /etc/clicktally/operators-ca/ca.crt
  tls_certificate: /etc/clicktally/node-tls/tls.crt
  tls_key: /etc/clicktally/node-tls/tls.key
{{- end }}
access:
  file: /etc/clicktally/access/access.toml
  # A pod of the previous release may restart on this file during the upgrade.
  covers_capture: true
capture:
  spool_stop_s: {{ int $v.stop.spoolSeconds }}
log:
  {{- with $v.kafka }}
  brokers: {{ .brokers | quote }}
  replication: {{ int .replication }}
  topic_prefix: {{ .topicPrefix | quote }}
  tls: {{ .tls }}
  {{- if .caSecret }}
  ca_file: /etc/clicktally/kafka-ca/ca.crt
  {{- end }}
  {{- if .user }}
  user: {{ .user | quote }}
  sasl_mechanism: {{ .saslMechanism }}
  password_file: /etc/clicktally/kafka/password
  {{- range $key, $value := dict "token_url" .oauthTokenUrl "scope" .oauthScope "extensions" .oauthExtensions }}{{ if $value }}
  oauth_{{ $key }}: {{ toJson $value }}
  {{- end }}{{ end }}
  {{- end }}
  {{- end }}
postgres:
  url: {{ include "clicktally.postgresUrl" $root | quote }}
archive:
  location: {{ $v.archive.location | quote }}
privacy:
  set_aside_days: 30
{{- if and $v.executors.count (not $isCapture) }}
{{- $name := $root.Release.Name }}{{ $addresses := list }}
{{- range until (int $v.executors.count) }}
  {{- $addresses = append $addresses (printf "%s-executor-%d.%s-executors.%s:7090" $name . $name (include "clicktally.domain" $root)) }}
{{- end }}
billing:
  executors: {{ join "," $addresses | quote }}
  # By day there are none, and commands must still work.
  executors_required: false
{{- end }}
{{- with $v.region }}{{ if .name }}
region:
  name: {{ .name | quote }}
  number: {{ int .number }}
  primary: {{ .primary | quote }}
  secondaries: {{ keys .secondaries | sortAlpha | toJson }}
  {{- if .primary }}
  primary_url: {{ .primaryUrl | quote }}
  primary_key_file: /etc/clicktally/primary/token
  {{- end }}
  {{- if .primaryCaSecret }}
  primary_ca: /etc/clicktally/primary-ca/ca.crt
  {{- end }}
{{- end }}{{ end }}
{{- end }}

{{/* The periods of `config init` that erase data, as YAML. */}}
{{- define "clicktally.lifetimes" -}}
privacy: {personal_days: 90, archive_days: 1096}
reports:
  details_kept_days: 35
{{- end }}

{{/*
node.toml. Takes (list ROOT COMPONENT). Values are written as JSON, which TOML reads alike: toToml may write a whole
number of a values file as a float.
*/}}
{{- define "clicktally.config" -}}
{{- $settings := include "clicktally.settings" . | fromYaml -}}
{{- $v := (first .).Values -}}
{{- range list (and $v.lifetimes (include "clicktally.lifetimes" $v | fromYaml) | default dict) (omit $v.config "sources") }}
  {{- range $section, $keys := . }}
    {{- $_ := set $settings $section (get $settings $section | default dict) }}
    {{- range $key, $value := $keys }}{{ $_ := set (get $settings $section) $key $value }}{{ end }}
  {{- end }}
{{- end }}
{{- range $section, $keys := $settings -}}
[{{ $section }}]
{{- range $key, $value := $keys }}
  {{- if kindIs "map" $value }}
    {{- range $name, $item := $value }}
{{ $key }}.{{ toRawJson $name }} = {{ toRawJson $item }}
    {{- end }}
  {{- else }}
{{ $key }} = {{ toRawJson $value }}
  {{- end }}
{{- end }}

{{ end }}
{{- range $v.config.sources -}}
[[sources]]
name = {{ toRawJson .name }}
{{ end }}
{{- end }}
