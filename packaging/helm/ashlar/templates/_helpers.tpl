{{/* The start of all names. */}}
{{- define "ashlar.prefix" -}}
{{- if contains "ashlar" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-ashlar{{ end }}
{{- end }}

{{/* The DNS name of a role's Service. Takes (list $ ROLE), like the following templates. */}}
{{- define "ashlar.service" -}}
{{- $ := first . }}{{ include "ashlar.prefix" $ }}-{{ last . }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
{{- end }}

{{- define "ashlar.selector" -}}
app.kubernetes.io/name: ashlar
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "ashlar.metadata" -}}
name: {{ include "ashlar.prefix" (first .) }}-{{ last . }}
labels: {{- include "ashlar.selector" . | nindent 2 }}
{{- end }}

{{/* The metadata of a pod that restarts when the scripts change. */}}
{{- define "ashlar.podMetadata" -}}
labels: {{- include "ashlar.selector" . | nindent 2 }}
annotations:
  checksum/scripts: {{ ((first .).Files.Glob "scripts/*").AsConfig | sha256sum }}
{{- end }}

{{/* Where the pods of a role run: spread over zones, and on different nodes if they hold data. */}}
{{- define "ashlar.placement" -}}
{{- $ := first . }}{{ $role := get $.Values (last .) -}}
nodeSelector: {{ toJson $role.nodeSelector }}
tolerations: {{ toJson $role.tolerations }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: {{ $.Values.rackLabel | default "kubernetes.io/hostname" | quote }}
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "ashlar.selector" . | nindent 8 }}
{{- if and $role.storage (not $.Values.allowSharedNodes) }}
affinity:
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "ashlar.selector" . | nindent 12 }}
{{- end }}
{{- end }}

{{/* The arguments for the `settings` of a role. */}}
{{- define "ashlar.settings" -}}
{{- $role := last . }}
{{- range $key, $value := (get (first .).Values $role).settings }}
- {{ printf "--set=%s.%s=%s" $role $key (ternary $value (toJson $value) (kindIs "string" $value)) | quote }}
{{- end }}
{{- end }}

{{- define "ashlar.claim" -}}
{{- $storage := (get (first .).Values (last .)).storage -}}
- metadata: {name: data}
  spec:
    accessModes: [ReadWriteOnce]
    resources: {requests: {storage: {{ $storage.size }}}}
    {{- with $storage.className }}
    storageClassName: {{ quote . }}
    {{- end }}
{{- end }}

{{/* A volume with the Secret of a suffix. A key may be readable by one group only if root owns it and the group cannot write. */}}
{{- define "ashlar.keys" -}}
- name: keys
  secret: {secretName: {{ include "ashlar.prefix" (first .) }}-{{ last . }}, defaultMode: 0440}
{{- end }}

{{/* The following templates take the root context. */}}
{{- define "ashlar.tlsSecret" -}}
{{ .Values.tlsSecret | default (printf "%s-tls" (include "ashlar.prefix" .)) }}
{{- end }}

{{- define "ashlar.tlsVolume" -}}
- name: tls
  secret: {secretName: {{ include "ashlar.tlsSecret" . | quote }}, defaultMode: 0440}
{{- end }}

{{- define "ashlar.scriptVolumes" -}}
- name: scripts
  configMap: {name: {{ include "ashlar.prefix" . }}-scripts}
- name: run
  emptyDir: {medium: Memory}
{{- end }}

{{- define "ashlar.scriptMounts" -}}
- {name: scripts, mountPath: /scripts}
- {name: run, mountPath: /run/ashlar}
- {name: keys, mountPath: /keys}
{{- end }}

{{- define "ashlar.image" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- define "ashlar.restricted" -}}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
{{- end }}

{{- define "ashlar.container" -}}
{{ include "ashlar.image" . }}
{{ include "ashlar.restricted" . }}
{{- end }}

{{/* Links to Services would add variables that start with ASHLAR_. */}}
{{- define "ashlar.anyPod" -}}
enableServiceLinks: false
imagePullSecrets: [{{ range .Values.image.pullSecrets }}{name: {{ quote . }}}, {{ end }}]
{{- end }}

{{- define "ashlar.pod" -}}
{{ include "ashlar.anyPod" . }}
securityContext:
  runAsNonRoot: true
  runAsUser: 900
  runAsGroup: 900
  fsGroup: 900
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- end }}

{{- define "ashlar.httpArguments" -}}
- --set=http.listen=0.0.0.0:8030
- --set=http.tls.certificate=/tls/tls.crt
- --set=http.tls.key=/tls/tls.key
{{- with .Values.metrics.from }}
- --set=http.metrics_from={{ join "," . }}
{{- end }}
{{- end }}

{{/* The probes do not depend on the health of the cluster, which a restart would not improve. */}}
{{- define "ashlar.nodeProbes" -}}
{{- $get := "{path: /livez, port: https, scheme: HTTPS}" -}}
startupProbe: {httpGet: {{ $get }}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 1800}
readinessProbe: {httpGet: {{ $get }}, periodSeconds: 5, timeoutSeconds: 5}
livenessProbe: {httpGet: {{ $get }}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, terminationGracePeriodSeconds: 30}
{{- end }}
