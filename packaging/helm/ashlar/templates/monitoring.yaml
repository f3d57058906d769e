{{- if .Values.metrics.serviceMonitor.enabled }}
{{- range $name := list "namenode" "datanode" "s3" "hdfs" }}
{{- $role := list $ $name }}
{{- $values := get $.Values $name }}
{{- if $values.replicas }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "ashlar.metadata" $role | nindent 2 }}
  {{- range $key, $value := $.Values.metrics.serviceMonitor.labels }}
    {{ quote $key }}: {{ quote $value }}
  {{- end }}
spec:
  selector:
    matchLabels: {{- include "ashlar.selector" $role | nindent 6 }}
  endpoints:
    - port: {{ if $values.storage }}https{{ else }}{{ $name }}{{ end }}
      path: {{ if $values.storage }}/metrics{{ else }}/-/metrics{{ end }}
      {{- if and (ne $name "hdfs") (not $values.plainFrom) }}
      scheme: https
      tlsConfig:
        serverName: {{ include "ashlar.service" $role }}
        ca: {secret: {name: {{ include "ashlar.tlsSecret" $ | quote }}, key: ca.crt}}
      {{- end }}
      # The alerts and the dashboard select by this name.
      relabelings: [{targetLabel: job, replacement: ashlar-{{ $name }}}]
{{- end }}
{{- end }}
{{- end }}
