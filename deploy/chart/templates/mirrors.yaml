{{- /* A quoted string of JAAS, escaped once more for a properties file. */}}
{{- define "clicktally.jaasString" }}{{ replace `\` `\\` . | replace `"` `\"` | printf "%+q" }}{{ end }}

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
{{- $user := include "clicktally.jaasString" $kafka.user }}
{{- $password := printf `"${folder:/etc/mirror/escaped:%s}"` (last .) }}
{{ $alias }}.sasl.mechanism = {{ upper $kafka.saslMechanism }}
{{- if eq $kafka.saslMechanism "oauthbearer" }}
{{ $alias }}.sasl.login.callback.handler.class = org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler
{{ $alias }}.sasl.oauthbearer.token.endpoint.url = {{ $kafka.oauthTokenUrl }}
{{ $alias }}.sasl.oauthbearer.header.urlencode = true
{{ $alias }}.sasl.jaas.config = org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId={{ $user }} clientSecret={{ $password }}
  {{- with $kafka.oauthScope }} scope={{ include "clicktally.jaasString" . }}{{ end }}
  {{- range $kafka.oauthExtensions }}{{ $pair := splitn "=" 2 . }} extension_{{ $pair._0 }}={{ include "clicktally.jaasString" $pair._1 }}{{ end }};
{{- else }}
{{- $module := eq $kafka.saslMechanism "plain" | ternary "plain.PlainLoginModule" "scram.ScramLoginModule" }}
{{ $alias }}.sasl.jaas.config = org.apache.kafka.common.security.{{ $module }} required username={{ $user }} password={{ $password }};
{{- end }}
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
  {{- if ne (and (not (empty $kafka.user)) (eq $kafka.saslMechanism "oauthbearer")) (not (empty $kafka.oauthTokenUrl)) }}
    {{- fail (printf "the mirror of %s: a login by oauthbearer and oauthTokenUrl must both be set, or neither" $region) }}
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
  start-mirror.sh: | {{- $.Files.Get "start-mirror.sh" | trim | nindent 4 }}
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
          command: [bash, /etc/mirror/config/start-mirror.sh, /etc/mirror]
          args: [/opt/kafka/bin/connect-mirror-maker.sh, /etc/mirror/config/mirror.properties]
          env:
            - {name: LOG_DIR, value: /tmp}
            - {name: KAFKA_HEAP_OPTS, value: "-XX:MaxRAMPercentage=60 -XX:+ExitOnOutOfMemoryError"}
            {{- with list $from.oauthTokenUrl $to.oauthTokenUrl | compact | uniq }}
            # Kafka's client calls no token endpoint that is not listed here.
            - {name: KAFKA_OPTS, value: {{ join "," . | printf "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=%s" | quote }}}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources: {{ toJson $v.mirror.resources }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: escaped, mountPath: /etc/mirror/escaped}
            - {name: config, mountPath: /etc/mirror/config, readOnly: true}
            {{- range $folder, $secret := $secrets }}{{ if $secret }}
            - {name: {{ $folder }}, mountPath: /etc/mirror/{{ $folder }}, readOnly: true}
            {{- end }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: escaped, emptyDir: {medium: Memory, sizeLimit: 1Mi}}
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
