apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  labels: {{- include "clicktally.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # A pod must reach its peers to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "clicktally.labels" . | nindent 4 }}
    clicktally/member: "true"
  ports:
    - {name: peer, port: 7080}
    - {name: operator, port: {{ include "clicktally.operatorPort" . }}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-admin
  labels: {{- include "clicktally.labels" . | nindent 4 }}
spec:
  selector: {{- include "clicktally.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
  ports:
    - {name: operator, port: {{ include "clicktally.operatorPort" . }}}
{{- $queries := list .Release.Name "node" .Values.nodes.service }}
{{- $clicks := list (printf "%s-capture" .Release.Name) (include "clicktally.captureComponent" .) .Values.capture.service }}
{{- range list $queries $clicks }}
{{- $service := last . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ first . }}
  labels: {{- include "clicktally.labels" $ | nindent 4 }}
  annotations: {{ toJson $service.annotations }}
spec:
  type: {{ $service.type }}
  {{- if ne $service.type "ClusterIP" }}
  # Rate limits and fraud rules need the client's address.
  externalTrafficPolicy: Local
  {{- end }}
  selector: {{- include "clicktally.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ index . 1 }}
  ports:
    - {name: https, port: 443, targetPort: https}
{{- end }}
