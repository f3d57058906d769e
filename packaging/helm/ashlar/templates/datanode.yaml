{{- $role := list . "datanode" }}
{{- $name := printf "%s-datanode" (include "ashlar.prefix" .) }}
{{- /* With one replica, no datanode that holds data could ever stop. */}}
{{- $waitsToStop := gt (int .Values.replication) 1 }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "ashlar.metadata" $role | nindent 2 }}
{{- if .Values.rackLabel }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ .Release.Namespace }}-{{ $name }}}
rules: [{apiGroups: [""], resources: [nodes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ .Release.Namespace }}-{{ $name }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-{{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "ashlar.metadata" $role | nindent 2 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.datanode.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "ashlar.selector" $role | nindent 6 }}
  template:
    metadata: {{- include "ashlar.podMetadata" $role | nindent 6 }}
    spec:
      {{- include "ashlar.pod" $role | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 90 }}
      initContainers:
        - name: prepare
          {{- include "ashlar.image" . | nindent 10 }}
          {{- include "ashlar.helper" $role | nindent 10 }}
          command: [bash, /scripts/prepare-datanode.sh]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - {name: ADDRESS, value: "$(POD_NAME).{{ include "ashlar.service" $role }}:9866"}
            - {name: SEED, value: "{{ include "ashlar.service" (list . "namenode") }}:8020"}
            - {name: WAIT_FOR_OPERATOR, value: "true"}
            - {name: RACK_LABEL, value: {{ quote .Values.rackLabel }}}
            - {name: ASHLAR_CONFIG, value: /keys/client.toml}
          volumeMounts:
            {{- include "ashlar.scriptMounts" . | nindent 12 }}
            - {name: data, mountPath: /data}
      containers:
        - name: datanode
          {{- include "ashlar.container" $role | nindent 10 }}
          command: [bash, -c, 'exec ashlar datanode --set "datanode.rack=$(cat /run/ashlar/rack)" "$@"', datanode]
          args:
            - --config=/data/node/node-$(POD_NAME).toml
            - --set=datanode.listen=0.0.0.0:9866
            - --set=datanode.advertise=$(POD_NAME).{{ include "ashlar.service" $role }}:9866
            {{- include "ashlar.httpArguments" . | nindent 12 }}
            {{- include "ashlar.settings" $role | indent 12 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          ports:
            - {name: datanode, containerPort: 9866}
            - {name: https, containerPort: 8030}
          {{- include "ashlar.nodeProbes" . | nindent 10 }}
          {{- if $waitsToStop }}
          lifecycle:
            preStop: {exec: {command: [bash, -c, 'until [ -e /run/ashlar/may-stop ]; do sleep 1; done']}}
          {{- end }}
          volumeMounts:
            - {name: run, mountPath: /run/ashlar}
            - {name: tls, mountPath: /tls}
            - {name: data, mountPath: /data}
        {{- if $waitsToStop }}
        # `ok-to-stop` needs the superuser, whose key must stay out of the container that faces the network.
        - name: stop-guard
          {{- include "ashlar.image" . | nindent 10 }}
          {{- include "ashlar.helper" $role | nindent 10 }}
          command: [bash, -c, 'trap "exit 0" TERM; sleep infinity & wait']
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: SEED, value: "{{ include "ashlar.service" (list . "namenode") }}:8020"}
            - {name: STOP_WAIT, value: "{{ .Values.stopWaitSeconds }}"}
            - {name: ASHLAR_CONFIG, value: /keys/client.toml}
          lifecycle:
            preStop: {exec: {command: [bash, -c, 'bash /scripts/wait-to-stop.sh "$POD_NAME"']}}
          volumeMounts: {{- include "ashlar.scriptMounts" . | nindent 12 }}
        {{- end }}
      volumes:
        {{- include "ashlar.scriptVolumes" . | nindent 8 }}
        {{- include "ashlar.keys" (list . "cluster") | nindent 8 }}
        {{- include "ashlar.tlsVolume" . | nindent 8 }}
  volumeClaimTemplates: {{- include "ashlar.claim" $role | nindent 4 }}
