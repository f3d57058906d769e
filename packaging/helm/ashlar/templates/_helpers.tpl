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

{{- define "ashlar.httpArguments" -}}
- --set=http.listen=0.0.0.0:8030
- --set=http.tls.certificate=/tls/tls.crt
- --set=http.tls.key=/tls/tls.key
{{- with .Values.metrics.from }}
- --set=http.metrics_from={{ join "," . }}
{{- end }}
{{- end }}

{{/* The probes do not depend on the health of the cluster, which a restart would not improve. A namenode that has lost encryption keys
is not ready, which halts a rolling update before the others lose them too. */}}
{{- define "ashlar.nodeProbes" -}}
{{- $get := "{path: /livez, port: https, scheme: HTTPS}" -}}
startupProbe: {httpGet: {{ $get }}, periodSeconds: 2, timeoutSeconds: 5, failureThreshold: 1800}
readinessProbe: {httpGet: {path: "/livez?ready=1", port: https, scheme: HTTPS}, periodSeconds: 5, timeoutSeconds: 5}
livenessProbe: {httpGet: {{ $get }}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6, terminationGracePeriodSeconds: 30}
{{- end }}

{{/* The bytes of a quantity such as 1.5Ti, which the API server would rewrite as 1536Gi. */}}
{{- define "ashlar.bytes" -}}
{{- $bytes := regexFind "^[0-9.]+" . | float64 }}
{{- $unit := regexFind "[A-Za-z]+$" . }}
{{- $power := get (dict "" 0 "m" 0 "K" 1 "k" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trimSuffix "i" $unit) }}
{{- range until $power }}{{ $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $unit)) }}{{ end }}
{{- ternary (divf $bytes 1000) $bytes (eq $unit "m") | ceil | int64 }}
{{- end }}
