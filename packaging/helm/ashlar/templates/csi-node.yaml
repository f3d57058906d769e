{{- if .Values.csi.enabled }}
{{- $csi := .Values.csi }}
{{- $plugin := printf "%s/plugins/%s" $csi.kubeletDirectory $csi.driverName }}
{{- $node := list . "csi-node" }}
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "ashlar.metadata" $node | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "ashlar.selector" $node | nindent 6 }}
  template:
    metadata: {{- include "ashlar.podMetadata" $node | nindent 6 }}
    spec:
      {{- include "ashlar.pod" $node | nindent 6 }}
      automountServiceAccountToken: false
      containers:
        - name: driver
          {{- include "ashlar.container" $node | nindent 10 }}
          args: [csi, --endpoint=/plugin/csi.sock, --name={{ $csi.driverName }}, --node-id=$(NODE_NAME), --volumes=/plugin/volumes]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          volumeMounts:
            - {name: plugin, mountPath: /plugin, mountPropagation: HostToContainer}
            - {name: pods, mountPath: {{ $csi.kubeletDirectory }}/pods, mountPropagation: Bidirectional}
        - name: registrar
          image: {{ quote $csi.images.registrar }}
          {{- include "ashlar.helper" $node | nindent 10 }}
          args: [--csi-address=/plugin/csi.sock, --kubelet-registration-path={{ $plugin }}/csi.sock]
          volumeMounts:
            - {name: plugin, mountPath: /plugin, mountPropagation: HostToContainer}
            - {name: registration, mountPath: /registration}
      volumes:
        - {name: plugin, hostPath: {path: {{ $plugin }}, type: DirectoryOrCreate}}
        - {name: pods, hostPath: {path: {{ $csi.kubeletDirectory }}/pods, type: Directory}}
        - {name: registration, hostPath: {path: {{ $csi.kubeletDirectory }}/plugins_registry, type: Directory}}
{{- end }}
