{{- /* Each selector has clicktally/member: on EKS, a policy admits a Service only if it matches the Service's selector. */ -}}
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
    clicktally/member: "true"
  ports:
    - {name: operator, port: {{ include "clicktally.operatorPort" . }}}
{{- $queries := list .Release.Name "node" .Values.nodes.service }}
{{- $clicks := list (printf "%s-capture" .Release.Name) (include "clicktally.captureComponent" .) .Values.capture.service }}
{{- range list $queries $clicks }}
{{- $service := last . }}
{{- $annotations := $service.annotations | default dict | deepCopy }}
{{- if eq $service.type "LoadBalancer" }}
  {{- /* AWS's default, a Classic Load Balancer, hides the clients' addresses. One that exists cannot change its kind. */}}
  {{- $key := "service.beta.kubernetes.io/aws-load-balancer-type" }}
  {{- $installed := lookup "v1" "Service" $.Release.Namespace (first .) }}
  {{- $exists := eq (dig "spec" "type" "" $installed) "LoadBalancer" }}
  {{- with ternary (dig "metadata" "annotations" $key "" $installed) "nlb" $exists }}
    {{- $annotations = merge $annotations (dict $key .) }}
  {{- end }}
{{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ first . }}
  labels: {{- include "clicktally.labels" $ | nindent 4 }}
  annotations: {{ toJson $annotations }}
spec:
  type: {{ $service.type }}
  {{- if ne $service.type "ClusterIP" }}
  # Rate limits and fraud rules need the client's address.
  externalTrafficPolicy: Local
  {{- end }}
  {{- if and (eq $service.type "LoadBalancer") $service.sourceRanges }}
  loadBalancerSourceRanges: {{ toJson $service.sourceRanges }}
  {{- end }}
  selector: {{- include "clicktally.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ index . 1 }}
    clicktally/member: "true"
  ports:
    - {name: https, port: 443, targetPort: https}
{{- end }}
