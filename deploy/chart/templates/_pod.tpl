{{/* What every pod has. It meets the restricted Pod Security Standard. */}}
{{- define "clicktally.podSecurity" -}}
automountServiceAccountToken: false
# A Service named clicktally would otherwise add CLICKTALLY_ variables.
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "clicktally.container" -}}
{{- $image := .Values.image -}}
name: clicktally
{{- if $image.digest }}
image: {{ printf "%s@%s" $image.repository $image.digest | quote }}
{{- else }}
image: {{ printf "%s:%s" $image.repository (required "set image.tag or image.digest" $image.tag) | quote }}
{{- end }}
command: [/usr/local/bin/clicktally]
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The Secrets of a node by their folders in /etc/clicktally, as JSON. Whole folders follow a Secret's changes. */}}
{{- define "clicktally.secrets" -}}
{{- $v := .Values -}}
{{- $secrets := dict "access" $v.accessSecret "node-tls" $v.tls.nodeSecret "public-tls" $v.tls.publicSecret
      "operators-ca" $v.tls.operatorsCaSecret "kafka" $v.kafka.passwordSecret "kafka-ca" $v.kafka.caSecret
      "postgres" $v.postgres.passwordSecret "postgres-ca" $v.postgres.caSecret
      "primary" $v.region.primaryKeySecret "primary-ca" $v.region.primaryCaSecret -}}
{{- range $folder, $secret := $secrets }}{{ if not $secret }}{{ $_ := unset $secrets $folder }}{{ end }}{{ end -}}
{{ toJson $secrets }}
{{- end }}

{{/* The variables that complete node.toml. Takes (list ROOT COMPONENT). */}}
{{- define "clicktally.env" -}}
{{- $root := first . }}{{ $v := $root.Values }}{{ $component := last . -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: CLICKTALLY_NODE__PEER_ADVERTISE
  value: $(POD_NAME).{{ include "clicktally.podDomain" $root }}:7080
- name: CLICKTALLY_NODE__HTTP_ADVERTISE
  value: $(POD_NAME).{{ include "clicktally.podDomain" $root }}:{{ include "clicktally.operatorPort" $root }}
{{- with $v.archive.region }}
- {name: AWS_REGION, value: {{ . | quote }}}
{{- end }}
{{- with $v.archive.endpoint }}
- {name: AWS_ENDPOINT, value: {{ . | quote }}}
- {name: AWS_ALLOW_HTTP, value: {{ hasPrefix "http://" . | quote }}}
{{- end }}
{{- $keys := get (dict "node" $v.archive.keysSecret "capture" $v.capture.archiveKeysSecret) $component }}
{{- if $keys }}
{{- range list "AWS_ACCESS_KEY_ID" "AWS_SECRET_ACCESS_KEY" }}
- name: {{ . }}
  valueFrom: {secretKeyRef: {name: {{ $keys | quote }}, key: {{ . }}}}
{{- end }}
{{- end }}
{{- with $v.extraEnv }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{- define "clicktally.mounts" -}}
{{- $v := .Values }}{{ $secrets := include "clicktally.secrets" . | fromJson -}}
- {name: data, mountPath: /var/lib/clicktally}
- {name: tmp, mountPath: /tmp}
{{- range $folder := keys $secrets | sortAlpha | concat (list "config") }}
- {name: {{ $folder }}, mountPath: /etc/clicktally/{{ $folder }}, readOnly: true}
{{- end }}
{{- with $v.extraVolumeMounts }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}

{{/* The volumes of those mounts, except "data". Takes (list ROOT CONFIG_MAP). */}}
{{- define "clicktally.volumes" -}}
{{- $v := (first .).Values }}{{ $secrets := include "clicktally.secrets" (first .) | fromJson -}}
- {name: tmp, emptyDir: {}}
- {name: config, configMap: {name: {{ last . }}}}
{{- range $folder, $secret := $secrets }}
- name: {{ $folder }}
  secret:
    secretName: {{ $secret | quote }}
    # 0440
    defaultMode: 288
    {{- if hasSuffix "-ca" $folder }}
    # The Secret of an authority may also hold its key.
    items: [{key: ca.crt, path: ca.crt}]
    {{- end }}
{{- end }}
{{- with $v.extraVolumes }}{{ toYaml . | nindent 0 }}{{ end }}
{{- end }}
