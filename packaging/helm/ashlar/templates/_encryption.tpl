{{/* The table [namenode.encryption]. Takes the root context. */}}
{{- define "ashlar.encryption.section" -}}
{{- with (.Values.encryption | default dict).settings }}
[namenode.encryption]
{{- include "ashlar.toml" (omit . "previous") }}
{{- range .previous }}
[[namenode.encryption.previous]]
{{- include "ashlar.toml" . }}
{{- end }}
{{- end }}
{{- end }}
