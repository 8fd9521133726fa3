{{- /* The address and the login of one Kafka cluster. Takes (list ALIAS KAFKA FOLDER). */}}
{{- define "clicktally.mirrorLogin" -}}
{{- $alias := first . }}{{ $kafka := index . 1 }}{{ $folder := printf "/etc/mirror/%s" (last .) -}}
{{ $alias }}.bootstrap.servers = {{ $kafka.brokers }}
{{- if $kafka.tls }}
{{ $alias }}.security.protocol = {{ if $kafka.user }}SASL_{{ end }}SSL
{{- end }}
{{- if $kafka.caSecret }}
{{ $alias }}.ssl.truststore.type = PEM
{{ $alias }}.ssl.truststore.location = {{ $folder }}-ca/ca.crt
{{- end }}
{{- if $kafka.user }}
{{- $module := eq $kafka.saslMechanism "plain" | ternary "plain.PlainLoginModule" "scram.ScramLoginModule" }}
{{ $alias }}.sasl.mechanism = {{ upper $kafka.saslMechanism }}
{{ $alias }}.sasl.jaas.config = org.apache.kafka.common.security.{{ $module }} required username={{ quote $kafka.user }} password="${folder:{{ $folder }}:password}";
{{- end }}
{{- end }}

{{- $v := .Values }}
{{- range $region, $given := ternary $v.region.secondaries dict $v.mirror.enabled }}
{{- $from := mergeOverwrite (dict "tls" true "saslMechanism" "scram-sha-512") $given }}
{{- $to := deepCopy $v.kafka }}
{{- if $v.mirror.user }}{{ $to = mergeOverwrite $to (pick $v.mirror "user" "passwordSecret") }}{{ end }}
{{- range $kafka := list $from $to }}
  {{- if or (ne (empty $kafka.user) (empty $kafka.passwordSecret)) (and (not $kafka.tls) (or $kafka.user $kafka.caSecret)) }}
    {{- fail (printf "the mirror of %s: user and passwordSecret must both be set, or neither; they and caSecret need tls" $region) }}
  {{- end }}
  {{- if and $kafka.user (eq $kafka.saslMechanism "oauthbearer") }}
    {{- fail "the chart's mirror cannot log in with oauthbearer: run MirrorMaker yourself, and set mirror.enabled=false" }}
  {{- end }}
{{- end }}
{{- $settings := $.Files.Get "mirror.properties" | replace "REGION" $region
      | replace "topics = raw_clicks" (printf "topics = %sraw_clicks" $v.kafka.topicPrefix)
      | replace "replication.factor = 3" (printf "replication.factor = %d" (int $v.kafka.replication | default -1)) }}
{{- $settings = list $settings
      "config.providers = folder"
      "config.providers.folder.class = org.apache.kafka.common.config.provider.DirectoryConfigProvider"
      (include "clicktally.mirrorLogin" (list $region $from "secondary"))
      (include "clicktally.mirrorLogin" (list "primary" $to "primary"))
      $v.mirror.properties | join "\n" }}
{{- $secrets := dict "secondary" $from.passwordSecret "secondary-ca" $from.caSecret "primary" $to.passwordSecret "primary-ca" $to.caSecret }}
{{- $name := printf "%s-mirror-%s" $.Release.Name (replace "_" "-" $region) }}
{{- $labels := merge (dict "app.kubernetes.io/component" "mirror" "clicktally/region" $region) (include "clicktally.labels" $ | fromYaml) | toJson }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
data:
  mirror.properties: | {{- trim $settings | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  # Two processes would need a REST port between them.
  replicas: 1
  strategy: {type: Recreate}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        checksum/config: {{ sha256sum $settings | quote }}
    spec:
      {{- include "clicktally.podSecurity" $ | nindent 6 }}
      {{- with $v.nodes.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      nodeSelector: {{ toJson $v.nodes.nodeSelector }}
      tolerations: {{ toJson $v.nodes.tolerations }}
      containers:
        - name: mirror
          image: {{ $v.mirror.image | quote }}
          command: [/opt/kafka/bin/connect-mirror-maker.sh, /etc/mirror/config/mirror.properties]
          env:
            - {name: LOG_DIR, value: /tmp}
            - {name: KAFKA_HEAP_OPTS, value: "-XX:MaxRAMPercentage=60 -XX:+ExitOnOutOfMemoryError"}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{ toJson $v.mirror.resources }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: config, mountPath: /etc/mirror/config, readOnly: true}
            {{- range $folder, $secret := $secrets }}{{ if $secret }}
            - {name: {{ $folder }}, mountPath: /etc/mirror/{{ $folder }}, readOnly: true}
            {{- end }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: config, configMap: {name: {{ $name }}}}
        {{- range $folder, $secret := $secrets }}{{ if $secret }}
        {{- $key := hasSuffix "-ca" $folder | ternary "ca.crt" "password" }}
        - name: {{ $folder }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 288, items: [{key: {{ $key }}, path: {{ $key }}}]}
        {{- end }}{{ end }}
{{- if $v.networkPolicy.enabled }}
---
# The release's policy lets it reach DNS and the primary's brokers.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  podSelector: {matchLabels: {{ $labels }}}
  policyTypes: [Egress]
  egress:
    - ports:
        {{- range splitList "," $from.brokers }}
        - port: {{ splitList ":" . | last | int }}
        {{- end }}
{{- end }}
{{- end }}
