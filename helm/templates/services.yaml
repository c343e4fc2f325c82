apiVersion: v1
kind: Service
metadata:
  name: {{ include "wallaby.name" . }}
  labels: {{- include "wallaby.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: {{- include "wallaby.labels" . | nindent 4 }}
  ports:
    - { name: cluster, port: 7701, protocol: TCP }
    - { name: gossip, port: 7701, protocol: UDP }
    - { name: metrics, port: 7702, protocol: TCP }
{{- if .Values.dashboard.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "wallaby.name" . }}-dashboard
  labels: {{- include "wallaby.labels" . | nindent 4 }}
spec:
  type: {{ .Values.dashboard.type }}
  # An uploaded file is on the node that received it.
  sessionAffinity: ClientIP
  selector: {{- include "wallaby.labels" . | nindent 4 }}
  ports:
    - { name: http, port: 7780, targetPort: dashboard }
{{- end }}
