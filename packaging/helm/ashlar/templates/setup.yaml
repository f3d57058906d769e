{{- /* The pod template of a job. Takes (list $ JOB). */}}
{{- define "ashlar.setupPod" -}}
{{- $ := first . }}{{ $job := last . }}{{ $role := list $ "setup" }}{{ $prefix := include "ashlar.prefix" $ }}
{{- $signOn := include "ashlar.signOn" $ | fromJson }}
{{- $apply := ternary ($.Values.apply | default dict) dict (eq $job "finish-setup") -}}
metadata: {{- include "ashlar.podMetadata" $role | nindent 2 }}
spec:
  {{- include "ashlar.pod" $role | nindent 2 }}
  serviceAccountName: {{ $prefix }}-setup
  restartPolicy: OnFailure
  containers:
    - name: {{ $job }}
      {{- include "ashlar.container" $role | nindent 6 }}
      command: [bash, /scripts/{{ $job }}.sh]
      env:
        - {name: PREFIX, value: {{ $prefix }}}
        - {name: RELEASE, value: {{ quote $.Release.Name }}}
        - {name: TMPDIR, value: /run/ashlar}
      {{- if eq $job "create-keys" }}
        {{- if not $.Values.tlsSecret }}
        - name: TLS_NAMES
          value: DNS:localhost,DNS:{{ $prefix }}-s3,DNS:{{ $prefix }}-s3.{{ $.Release.Namespace }},DNS:{{ $prefix }}-s3.{{ $.Release.Namespace }}.svc
            {{- range concat (list "namenode" "datanode" "s3") (ternary (list "hdfs") list (not (empty $.Values.hdfs.signOn))) }},DNS:{{ include "ashlar.service" (list $ .) }},DNS:*.{{ include "ashlar.service" (list $ .) }}{{ end }}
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
        {{- with $signOn.trust }}
        - {name: TRUST, value: {{ toJson . | replace "$" "\\u0024" | quote }}}
        {{- end }}
        {{- if $signOn.kubernetes }}
        - {name: CLIENT_SECRET, value: {{ $prefix }}-client}
        {{- end }}
        {{- if $signOn.csi }}
        - {name: CSI_USES_TOKENS, value: "true"}
        {{- end }}
        {{- if $apply.file }}
        {{- /* The digest gives the job a new name when the declarations change. */}}
        - {name: APPLY_DIGEST, value: {{ toJson $apply | sha256sum | quote }}}
        {{- end }}
      volumeMounts: {{- include "ashlar.scriptMounts" $ | nindent 8 }}
        {{- if $apply.file }}
        - {name: apply, mountPath: /apply}
        {{- end }}
        {{- if $apply.secret }}
        - {name: apply-secrets, mountPath: /secrets}
        {{- end }}
      {{- end }}
  volumes:
    {{- include "ashlar.scriptVolumes" $ | nindent 4 }}
    {{- if eq $job "finish-setup" }}{{ include "ashlar.keys" (list $ "cluster") | nindent 4 }}{{ end }}
    {{- if $apply.file }}
    - name: apply
      configMap: {name: {{ $prefix }}-apply}
    {{- end }}
    {{- with $apply.secret }}
    - name: apply-secrets
      secret: {secretName: {{ quote . }}, defaultMode: 0440}
    {{- end }}
{{- end }}

{{- /* The jobs are not hooks, because the pods that `helm install --wait` waits for need their Secrets. */}}
{{- $prefix := include "ashlar.prefix" . }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ashlar.metadata" (list . "scripts") | nindent 2 }}
data: {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
{{- if (.Values.apply).file }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "ashlar.metadata" (list . "apply") | nindent 2 }}
data: {{- merge (dict "site.toml" .Values.apply.file) (.Values.apply.documents | default dict) | toYaml | nindent 2 }}
{{- end }}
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
    resourceNames: [{{ $prefix }}-cluster, {{ $prefix }}-tls, {{ $prefix }}-gateway, {{ $prefix }}-csi{{ if (include "ashlar.signOn" . | fromJson).kubernetes }}, {{ $prefix }}-client{{ end }}]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "ashlar.metadata" (list . "setup") | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $prefix }}-setup}
subjects: [{kind: ServiceAccount, name: {{ $prefix }}-setup, namespace: {{ quote .Release.Namespace }}}]
{{- range $job := list "create-keys" "finish-setup" }}
{{- $template := include "ashlar.setupPod" (list $ $job) }}
{{- /* The template of a Job is immutable, and the revision is always 1 for `helm template`. */}}
{{- $suffix := printf "%d %s" $.Release.Revision $template | sha256sum | trunc 8 }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "ashlar.metadata" (list $ (printf "%s-%s" $job $suffix)) | nindent 2 }}
spec:
  backoffLimit: 20
  template: {{- $template | nindent 4 }}
{{- end }}
