{{- if not .Values.existingSecret }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (include "wallaby.name" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "wallaby.name" . }}
  labels: {{- include "wallaby.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, and belong to this secret.
    helm.sh/resource-policy: keep
data:
  cluster_secret: {{ dig "data" "cluster_secret" (randAlphaNum 64 | sha256sum | b64enc) $stored }}
{{- end }}
