apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "wallaby.name" . }}
  labels: {{- include "wallaby.labels" . | nindent 4 }}
spec:
  # Any node may be a voter, or hold one of a partition's two copies.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "wallaby.labels" . | nindent 6 }}
