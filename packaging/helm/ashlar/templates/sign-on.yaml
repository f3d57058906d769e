{{- $signOn := include "ashlar.signOn" . | fromJson }}
{{- if $signOn.enabled }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ashlar.metadata" (list . "sign-on") | nindent 2 }}
data: {{ include "ashlar.signOnFiles" . }}
{{- end }}
{{- /* These accounts have no roles. By default, Kubernetes lets every service account read its public keys. */}}
{{- range $role, $isNeeded := dict "namenode" (or $signOn.kubernetes (include "ashlar.encryption.usesToken" .)) "csi-mount" $signOn.csi }}
{{- if $isNeeded }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "ashlar.metadata" (list $ $role) | nindent 2 }}
{{- end }}
{{- end }}
