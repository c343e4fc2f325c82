{{/* Short enough for the label that a StatefulSet derives from it. */}}
{{- define "wallaby.name" -}}
{{ .Release.Name | trunc 46 | trimSuffix "-" }}
{{- end }}

{{- define "wallaby.labels" -}}
app.kubernetes.io/name: wallaby
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}
