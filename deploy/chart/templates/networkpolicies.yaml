{{- if .Values.networkPolicy.enabled }}
{{- $policy := .Values.networkPolicy }}
{{- $labels := include "clicktally.labels" . | fromYaml }}
{{- $release := list (dict "podSelector" (dict "matchLabels" $labels)) }}
{{- $members := list (dict "podSelector" (dict "matchLabels" (merge (dict "clicktally/member" "true") $labels))) }}
{{- $executor := merge (dict "app.kubernetes.io/component" "executor") $labels }}
{{- $toExecutors := dict "to" (list (dict "podSelector" (dict "matchLabels" $executor))) "ports" (list (dict "port" 7090)) }}
{{- /* The agent of EKS Pod Identity gives a pod its role for S3. */}}
{{- $agent := list (dict "ipBlock" (dict "cidr" "169.254.170.23/32")) (dict "ipBlock" (dict "cidr" "fd00:ec2::23/128")) }}
{{- $toPodIdentity := dict "to" $agent "ports" (list (dict "port" 80)) }}
{{- $operatorPort := include "clicktally.operatorPort" . }}
{{- $servicePorts := list (int .Values.postgres.port) }}
{{- range splitList "," .Values.kafka.brokers }}{{ $servicePorts = append $servicePorts (splitList ":" . | last | int) }}{{ end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson $labels }}
spec:
  podSelector:
    matchLabels: {{ toJson $labels }}
    matchExpressions: [{key: app.kubernetes.io/component, operator: NotIn, values: [executor]}]
  policyTypes: [Ingress, Egress]
  ingress:
    - from: {{ toJson $members }}
      ports: [{port: 7080}]
    - from: {{ concat $release $policy.operators | toJson }}
      ports: [{port: {{ $operatorPort }}}]
  egress:
    - to: {{ toJson $members }}
      ports: [{port: 7080}, {port: {{ $operatorPort }}}]
    # DNS, and HTTPS for S3, identity providers and alerts.
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}, {port: 443}]
    - {{ toJson $toPodIdentity }}
    - ports:
        {{- range uniq $servicePorts }}
        - port: {{ . }}
        {{- end }}
      {{- with $policy.serviceCidrs }}
      to:
        {{- range . }}
        - ipBlock: {cidr: {{ . | quote }}}
        {{- end }}
      {{- end }}
    {{- with $policy.extraEgress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- if .Values.executors.count }}
    - {{ toJson $toExecutors }}
---
# Executors reach each other, DNS and S3, but not Kafka, PostgreSQL or the nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}-executors
  labels: {{ toJson $labels }}
spec:
  podSelector: {matchLabels: {{ toJson $executor }}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{ toJson $labels }}
            matchExpressions: [{key: app.kubernetes.io/component, operator: In, values: [node, command, executor]}]
      ports: [{port: 7090}]
  egress:
    - {{ toJson $toExecutors }}
    - ports: [{port: 53, protocol: UDP}, {port: 53, protocol: TCP}, {port: 443}]
    - {{ toJson $toPodIdentity }}
    {{- with $policy.extraEgress }}{{ toYaml . | nindent 4 }}{{ end }}
{{- end }}
{{- range $callers, $component := dict "clients" "node" "senders" (include "clicktally.captureComponent" .) }}
{{- $peers := get $policy $callers | default list }}
{{- range (ternary $.Values.nodes $.Values.capture (eq $callers "clients")).service.sourceRanges }}
  {{- $peers = append $peers (dict "ipBlock" (dict "cidr" .)) }}
{{- end }}
{{- /* A rule with an empty list would admit everyone. */}}
{{- with $peers }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $.Release.Name }}-{{ $callers }}
  labels: {{ toJson $labels }}
spec:
  podSelector: {matchLabels: {{ merge (dict "app.kubernetes.io/component" $component) $labels | toJson }}}
  policyTypes: [Ingress]
  ingress:
    - from: {{ toJson . }}
      ports: [{port: 8443}]
{{- end }}
{{- end }}
{{- end }}
