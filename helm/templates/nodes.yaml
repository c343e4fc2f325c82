{{- $all := add .Values.nodes .Values.gpu.nodes }}
{{- if lt $all (int .Values.voters) }}
{{- fail (printf "%d nodes cannot form a cluster of %v voters: raise nodes, or lower voters" $all .Values.voters) }}
{{- end }}
{{- $name := include "wallaby.name" . }}
{{- $service := printf "%s.%s.svc" $name .Release.Namespace }}
{{- range $kind, $pool := dict "cpu" .Values "gpu" .Values.gpu }}
{{- if $pool.nodes }}
{{- $python := $.Values.python }}
{{- $device := "" }}
{{- if eq $kind "gpu" }}
{{- /* The default GPU image has no Python, and the Python image has no CUDA backend. */}}
{{- $python = $pool.python | default (ternary "" $python (eq $pool.image "wallaby:cuda")) }}
{{- $device = $pool.device | default (ternary "cuda" "auto" (empty $python)) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}{{ if eq $kind "gpu" }}-gpu{{ end }}
  labels: {{- include "wallaby.labels" $ | nindent 4 }}
spec:
  replicas: {{ $pool.nodes }}
  serviceName: {{ $name }}
  # The first node is not ready before a quorum has started.
  podManagementPolicy: Parallel
  {{- if and (eq $kind "gpu") $.Values.nodes }}
  # Two StatefulSets would roll at the same time, and could stop two voters.
  updateStrategy: { type: OnDelete }
  {{- end }}
  selector:
    matchLabels: {{- include "wallaby.labels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $kind }}
  template:
    metadata:
      labels: {{- include "wallaby.labels" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $kind }}
      {{- with $.Values.podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- with $.Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with $.Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with $pool.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      terminationGracePeriodSeconds: {{ $.Values.terminationGracePeriodSeconds }}
      automountServiceAccountToken: false
      # Their variables could be taken for settings, which start with WALLABY_ too.
      enableServiceLinks: false
      {{- if $python }}
      # The pod's first process then reaps what user code leaves behind.
      shareProcessNamespace: true
      {{- end }}
      imagePullSecrets: {{ toJson $.Values.imagePullSecrets }}
      nodeSelector: {{ toJson $pool.nodeSelector }}
      tolerations: {{ toJson $pool.tolerations }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "wallaby.labels" $ | nindent 14 }}
      securityContext:
        seccompProfile: { type: RuntimeDefault }
        {{- if $python }}
        runAsUser: 0
        {{- else }}
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
      containers:
        - name: node
          image: {{ $pool.image | quote }}
          imagePullPolicy: {{ $.Values.imagePullPolicy }}
          args:
            - node
            - --name=$(POD)
            - --data=/data/node
            - --listen=0.0.0.0:7701
            - --advertise=$(POD).{{ $service }}{{ with $.Values.clusterDomain }}.{{ . }}{{ end }}:7701
            - --seeds={{ $service }}:7701
            - --voters={{ $.Values.voters }}
            - --replicas={{ $.Values.replicas }}
            - --metrics=0.0.0.0:7702
            {{- if $.Values.dashboard.enabled }}
            - --web=0.0.0.0:7780
            {{- end }}
            {{- with $device }}
            - --device={{ . }}
            {{- end }}
            {{- with $python }}
            - {{ printf "--python=%s" . | quote }}
            - --cache=/data/cache
            {{- end }}
            {{- range $.Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # Names the secret and this node, for the probe and for `kubectl exec`.
            - { name: WALLABY_CLUSTER, value: /etc/wallaby/self.toml }
            {{- range $.Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: cluster, containerPort: 7701, protocol: TCP }
            - { name: gossip, containerPort: 7701, protocol: UDP }
            - { name: metrics, containerPort: 7702 }
            - { name: dashboard, containerPort: 7780 }
          startupProbe:
            tcpSocket: { port: metrics }
            periodSeconds: 2
            failureThreshold: 300
          # A restart would not bring a quorum back, so this asks for none.
          livenessProbe:
            httpGet: { path: /metrics, port: metrics }
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            exec: { command: [wallaby, status] }
            periodSeconds: 10
            timeoutSeconds: 10
          resources: {{ toJson $pool.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              {{- if $python }}
              add: [CHOWN, DAC_OVERRIDE, FOWNER, KILL, SETGID, SETUID, SYS_PTRACE]
              {{- end }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tmp, mountPath: /tmp }
            # One file, so that a token for web identity can be mounted beside it.
            - { name: secret, mountPath: /run/secrets/cluster_secret, subPath: cluster_secret, readOnly: true }
            {{- if $python }}
            - { name: shm, mountPath: /dev/shm }
            {{- end }}
            {{- range $.Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        {{- if $python }}
        - { name: shm, emptyDir: { medium: Memory, sizeLimit: {{ quote $.Values.shmSize }} } }
        {{- end }}
        {{- range $.Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
        - { name: tmp, emptyDir: {} }
        - name: secret
          secret:
            secretName: {{ $.Values.existingSecret | default $name | quote }}
            defaultMode: 256
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ $.Values.storage.size | quote }} } }
{{- end }}
{{- end }}
