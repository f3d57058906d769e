{{- $ports := dict "namenode" 8020 "datanode" 9866 "s3" 9000 "hdfs" 9820 }}
{{- range $role, $port := $ports }}
{{- if (get $.Values $role).replicas }}
---
apiVersion: v1
kind: Service
metadata: {{- include "ashlar.metadata" (list $ $role) | nindent 2 }}
spec:
  selector: {{- include "ashlar.selector" (list $ $role) | nindent 4 }}
  ports:
    - {name: {{ $role }}, port: {{ $port }}}
  {{- if (get $.Values $role).storage }}
    - {name: https, port: 8030}
  clusterIP: None
  # Nodes must find each other before they are ready, and while they wait to stop.
  publishNotReadyAddresses: true
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "ashlar.metadata" (list $ $role) | nindent 2 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "ashlar.selector" (list $ $role) | nindent 6 }}
{{- end }}
{{- end }}
