{{/* The spec of a Job that runs a subcommand with a node's files and an operator's key. Takes (list ROOT ARGS). */}}
{{- define "clicktally.job" -}}
{{- $root := first . }}{{ $v := $root.Values -}}
backoffLimit: 0
template:
  metadata:
    labels: {{- include "clicktally.labels" $root | nindent 6 }}
      app.kubernetes.io/component: command
  spec:
    {{- include "clicktally.podSecurity" $root | nindent 4 }}
    serviceAccountName: {{ include "clicktally.serviceAccount" (list $root "node") }}
    restartPolicy: Never
    {{- with $v.nodes.nodeSelector }}
    nodeSelector: {{ toJson . }}
    {{- end }}
    {{- with $v.nodes.tolerations }}
    tolerations: {{ toJson . }}
    {{- end }}
    containers:
      - {{ include "clicktally.container" $root | indent 8 | trim }}
        args: {{ last . | toStrings | toJson }}
        env:
          {{- include "clicktally.env" (list $root "node") | nindent 10 }}
          - name: CLICKTALLY_URL
            value: https://{{ $root.Release.Name }}-admin.{{ include "clicktally.domain" $root }}:{{ include "clicktally.operatorPort" $root }}
          - name: CLICKTALLY_TOKEN
            valueFrom: {secretKeyRef: {name: {{ $v.command.secret | quote }}, key: token}}
          # The nodes' authority, beside the public ones.
          - {name: SSL_CERT_FILE, value: /etc/clicktally/node-tls/ca.crt}
          - {name: SSL_CERT_DIR, value: /etc/ssl/certs}
          {{- if $v.tls.operatorsCaSecret }}
          - {name: CLICKTALLY_CLIENT_CERTIFICATE, value: /etc/clicktally/operator/client.pem}
          {{- end }}
        resources: {{ toJson $v.command.resources }}
        volumeMounts:
          {{- include "clicktally.mounts" $root | nindent 10 }}
          - {name: operator, mountPath: /etc/clicktally/operator, readOnly: true}
    volumes:
      {{- include "clicktally.volumes" (list $root $root.Release.Name) | nindent 6 }}
      - {name: data, emptyDir: {}}
      - {name: operator, secret: {secretName: {{ $v.command.secret | quote }}, defaultMode: 288}}
{{- end }}
