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

{{/* Prints "true" if the namenodes log in to Vault with the token of their service account. */}}
{{- define "ashlar.encryption.usesToken" -}}
{{- if contains "\"/vault/token\"" (toJson (.Values.encryption | default dict).settings) }}true{{ end }}
{{- end }}
