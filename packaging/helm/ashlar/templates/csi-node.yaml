{{- if .Values.csi.enabled }}
{{- $csi := .Values.csi }}
{{- $plugin := printf "%s/plugins/%s" $csi.kubeletDirectory $csi.driverName }}
{{- $mount := list . "csi-mount" }}
{{- $node := list . "csi-node" }}
# One mount serves all volumes of a node. It is apart from the driver, and an upgrade never restarts it: its end would break their mounts.
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "ashlar.metadata" $mount | nindent 2 }}
spec:
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- include "ashlar.selector" $mount | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ashlar.selector" $mount | nindent 8 }}
    spec:
      {{- include "ashlar.anyPod" . | nindent 6 }}
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {{ toJson $csi.nodeSelector }}
      tolerations: {{ toJson $csi.tolerations }}
      terminationGracePeriodSeconds: 120
      containers:
        - name: mount
          {{- include "ashlar.image" . | nindent 10 }}
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0, readOnlyRootFilesystem: true}
          # A predecessor that was killed has left its mount.
          command: [bash, -c, 'umount --lazy /plugin/volumes 2>/dev/null; mkdir -p /plugin/volumes && exec ashlar mount "$@"', mount]
          args:
            - /plugin/volumes
            - --foreground
            - --config=/keys/client.toml
            - --subdir={{ $csi.root }}/volumes
            - -o
            - {{ prepend $csi.mountOptions "allow_other" | join "," | quote }}
          volumeMounts:
            - {name: plugin, mountPath: /plugin, mountPropagation: Bidirectional}
            - {name: keys, mountPath: /keys}
      volumes:
        - {name: plugin, hostPath: {path: {{ $plugin }}, type: DirectoryOrCreate}}
        {{- include "ashlar.keys" (list . "gateway") | nindent 8 }}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "ashlar.metadata" $node | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "ashlar.selector" $node | nindent 6 }}
  template:
    metadata:
      labels: {{- include "ashlar.selector" $node | nindent 8 }}
    spec:
      {{- include "ashlar.anyPod" . | nindent 6 }}
      automountServiceAccountToken: false
      priorityClassName: system-node-critical
      nodeSelector: {{ toJson $csi.nodeSelector }}
      tolerations: {{ toJson $csi.tolerations }}
      containers:
        - name: driver
          {{- include "ashlar.image" . | nindent 10 }}
          securityContext: {privileged: true, runAsUser: 0, runAsGroup: 0, readOnlyRootFilesystem: true}
          args: [csi, --endpoint=/plugin/csi.sock, --name={{ $csi.driverName }}, --node-id=$(NODE_NAME), --volumes=/plugin/volumes]
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          volumeMounts:
            - {name: plugin, mountPath: /plugin, mountPropagation: HostToContainer}
            - {name: pods, mountPath: {{ $csi.kubeletDirectory }}/pods, mountPropagation: Bidirectional}
        - name: registrar
          image: {{ quote $csi.images.registrar }}
          {{- include "ashlar.restricted" . | nindent 10 }}
          args: [--csi-address=/plugin/csi.sock, --kubelet-registration-path={{ $plugin }}/csi.sock]
          volumeMounts:
            - {name: plugin, mountPath: /plugin, mountPropagation: HostToContainer}
            - {name: registration, mountPath: /registration}
      volumes:
        - {name: plugin, hostPath: {path: {{ $plugin }}, type: DirectoryOrCreate}}
        - {name: pods, hostPath: {path: {{ $csi.kubeletDirectory }}/pods, type: Directory}}
        - {name: registration, hostPath: {path: {{ $csi.kubeletDirectory }}/plugins_registry, type: Directory}}
{{- end }}
