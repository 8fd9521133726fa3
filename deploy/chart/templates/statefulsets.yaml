{{- $v := .Values }}
{{- /* Capture pods are a StatefulSet too: their spools hold acknowledged clicks. */}}
{{- range $component, $set := include "clicktally.sets" . | fromYaml }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "clicktally.labels" $) $component }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $set.name }}
  labels: {{- $labels | nindent 4 }}
spec:
  {{- if eq $component "node" }}
  replicas: {{ int $set.values.replicas }}
  {{- end }}
  serviceName: {{ $.Release.Name }}-peers
  # The first pod is ready only once a majority runs.
  podManagementPolicy: Parallel
  # Shards and votes return to a restarted pod before the next one stops.
  minReadySeconds: 15
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: {{ int $set.values.partition }}}
  selector:
    matchLabels: {{- $labels | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
        clicktally/member: "true"
      annotations:
        checksum/config: {{ include "clicktally.config" (list $ $component) | sha256sum | quote }}
        {{- with $set.values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "clicktally.podSecurity" $ | nindent 6 }}
      serviceAccountName: {{ include "clicktally.serviceAccount" (list $ $component) }}
      # The 60 s are for handing over shards and for leaving the cluster.
      terminationGracePeriodSeconds: {{ add $v.stop.delaySeconds $v.stop.spoolSeconds 60 }}
      {{- with $set.values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with $set.values.nodeSelector }}
      nodeSelector: {{ toJson . }}
      {{- end }}
      {{- with $set.values.tolerations }}
      tolerations: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $whenUnsatisfiable := $set.values.spread }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $whenUnsatisfiable }}
          labelSelector:
            matchLabels: {{- $labels | nindent 14 }}
        {{- end }}
      containers:
        - {{ include "clicktally.container" $ | indent 10 | trim }}
          args: [node, --config, /etc/clicktally/config/node.toml]
          env:
            {{- include "clicktally.env" (list $ $component) | nindent 12 }}
          ports:
            - {name: https, containerPort: 8443}
            - {name: peer, containerPort: 7080}
            {{- if $v.tls.operatorsCaSecret }}
            - {name: admin, containerPort: 9443}
            {{- end }}
          # A node answers once it has joined. Its first snapshot may take long, and it exits by itself without a leader.
          startupProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /healthz, port: https, scheme: HTTPS}
            timeoutSeconds: 5
            failureThreshold: 6
          # Neither scope fails just because Kafka is down.
          readinessProbe:
            httpGet:
              path: /readyz?scope={{ eq $component "capture" | ternary "capture" "replica" }}
              port: https
              scheme: HTTPS
            periodSeconds: 5
            timeoutSeconds: 3
            failureThreshold: 2
            {{- if and (eq $component "node") (semverCompare "<1.34-0" $.Capabilities.KubeVersion.Version) }}
            # These versions ignore minReadySeconds with Parallel, so the probe waits instead.
            successThreshold: 5
            {{- end }}
          lifecycle:
            preStop: {sleep: {seconds: {{ int $v.stop.delaySeconds }}}}
          resources: {{ toJson $set.values.resources }}
          volumeMounts:
            {{- include "clicktally.mounts" $ | nindent 12 }}
      volumes:
        {{- include "clicktally.volumes" (list $ $set.name) | nindent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $v.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources: {requests: {storage: {{ $set.values.storage | quote }}}}
{{- end }}
