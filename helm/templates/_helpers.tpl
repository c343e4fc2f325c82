{{/* Short enough for the label that a StatefulSet derives from it. */}}
{{- define "wallaby.name" -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]*$" .Release.Name) }}
{{- fail (printf "the release is named %q, expected a letter, then letters, digits and hyphens" .Release.Name) }}
{{- end -}}
{{ .Release.Name | trunc 46 | trimSuffix "-" }}
{{- end }}

{{- define "wallaby.labels" -}}
app.kubernetes.io/name: wallaby
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}
