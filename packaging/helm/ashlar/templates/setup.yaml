{{- /* The jobs are not hooks, because the pods that `helm install --wait` waits for need their Secrets. */}}
{{- $prefix := include "ashlar.prefix" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ashlar.metadata" (list . "scripts") | nindent 2 }}
data: {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "ashlar.metadata" (list . "setup") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "ashlar.metadata" (list . "setup") | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ $prefix }}-cluster, {{ $prefix }}-tls, {{ $prefix }}-gateway, {{ $prefix }}-csi]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "ashlar.metadata" (list . "setup") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $prefix }}-setup}
subjects: [{kind: ServiceAccount, name: {{ $prefix }}-setup, namespace: {{ quote .Release.Namespace }}}]
{{- range $job := list "create-keys" "finish-setup" }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "ashlar.metadata" (list $ (printf "%s-%d" $job $.Release.Revision)) | nindent 2 }}
spec:
  backoffLimit: 20
  template:
    metadata: {{- include "ashlar.podMetadata" (list $ "setup") | nindent 6 }}
    spec:
      {{- include "ashlar.pod" $ | nindent 6 }}
      serviceAccountName: {{ $prefix }}-setup
      restartPolicy: OnFailure
      containers:
        - name: {{ $job }}
          {{- include "ashlar.container" $ | nindent 10 }}
          command: [bash, /scripts/{{ $job }}.sh]
          env:
            - {name: PREFIX, value: {{ $prefix }}}
            - {name: TMPDIR, value: /run/ashlar}
          {{- if eq $job "create-keys" }}
            {{- if not $.Values.tlsSecret }}
            - name: TLS_NAMES
              value: DNS:localhost,DNS:{{ $prefix }}-s3
                {{- range list "namenode" "datanode" "s3" }},DNS:{{ include "ashlar.service" (list $ .) }},DNS:*.{{ include "ashlar.service" (list $ .) }}{{ end }}
            {{- end }}
          args:
            {{- range until (int $.Values.namenode.replicas) }}
            - {{ $prefix }}-namenode-{{ . }}.{{ include "ashlar.service" (list $ "namenode") }}
            {{- end }}
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
            - {name: run, mountPath: /run/ashlar}
          {{- else }}
            - {name: ASHLAR_CONFIG, value: /keys/client.toml}
          volumeMounts: {{- include "ashlar.scriptMounts" $ | nindent 12 }}
          {{- end }}
      volumes:
        {{- include "ashlar.scriptVolumes" $ | nindent 8 }}
        {{- if eq $job "finish-setup" }}{{ include "ashlar.keys" (list $ "cluster") | nindent 8 }}{{ end }}
{{- end }}
