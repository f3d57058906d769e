{{- $role := list . "namenode" }}
{{- $signOn := include "ashlar.signOn" . | fromJson }}
{{- $password := and $signOn.directory.settings $signOn.directory.passwordSecret }}
{{- $encryption := (.Values.encryption | default dict).secret }}
{{- $usesVaultToken := include "ashlar.encryption.usesToken" . }}
{{- $clientSecrets := list }}
{{- range $signOn.providers }}
{{- if .clientSecret }}
{{- $item := dict "key" "secret" "path" (printf "provider-%s" .name) }}
{{- $clientSecrets = append $clientSecrets (dict "secret" (dict "name" .clientSecret "items" (list $item))) }}
{{- end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "ashlar.metadata" $role | nindent 2 }}
spec:
  serviceName: {{ include "ashlar.prefix" . }}-namenode
  replicas: {{ .Values.namenode.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "ashlar.selector" $role | nindent 6 }}
  template:
    metadata: {{- include "ashlar.podMetadata" $role | nindent 6 }}
    spec:
      {{- include "ashlar.pod" $role | nindent 6 }}
      {{- if $signOn.kubernetes }}
      serviceAccountName: {{ include "ashlar.prefix" . }}-namenode
      initContainers:
        - name: first-kubernetes-keys
          {{- include "ashlar.keysContainer" (list . "once") | nindent 10 }}
      {{- else }}
      {{- /* If the name were only removed, the API server would restore it from the deprecated field `serviceAccount`. */}}
      serviceAccountName: {{ if $usesVaultToken }}{{ include "ashlar.prefix" . }}-namenode{{ else }}default{{ end }}
      automountServiceAccountToken: false
      {{- end }}
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 90 }}
      containers:
        - name: namenode
          {{- include "ashlar.container" $role | nindent 10 }}
          command: [bash, /scripts/namenode.sh]
          args:
            - --set=namenode.listen=0.0.0.0:8020
            - --set=namenode.advertise=$(ADDRESS)
            - --set=namenode.replication={{ .Values.replication }}
            {{- include "ashlar.httpArguments" . | nindent 12 }}
            {{- include "ashlar.settings" $role | indent 12 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: ADDRESS, value: "$(POD_NAME).{{ include "ashlar.service" $role }}:8020"}
            - {name: SEED, value: "{{ include "ashlar.service" $role }}:8020"}
            - {name: PREFIX, value: {{ include "ashlar.prefix" . }}}
            - {name: WAIT_FOR_OPERATOR, value: "true"}
            - {name: STOP_WAIT, value: "{{ .Values.stopWaitSeconds }}"}
            - {name: ASHLAR_CONFIG, value: /keys/client.toml}
            {{- with $signOn.proxySecret }}
            - {name: https_proxy, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: url}}}
            {{- end }}
          ports:
            - {name: namenode, containerPort: 8020}
            - {name: https, containerPort: 8030}
          {{- include "ashlar.nodeProbes" . | nindent 10 }}
          {{- if gt (int .Values.namenode.replicas) 1 }}
          lifecycle:
            preStop: {exec: {command: [bash, -c, 'bash /scripts/wait-to-stop.sh "$ADDRESS"']}}
          {{- end }}
          volumeMounts:
            {{- include "ashlar.scriptMounts" . | nindent 12 }}
            - {name: tls, mountPath: /tls}
            - {name: data, mountPath: /data}
            {{- if $signOn.enabled }}
            - {name: sign-on, mountPath: /sign-on}
            {{- end }}
            {{- if $clientSecrets }}
            - {name: client-secrets, mountPath: /client-secrets}
            {{- end }}
            {{- if $password }}
            - {name: directory, mountPath: /directory}
            {{- end }}
            {{- if $encryption }}
            - {name: encryption, mountPath: /encryption}
            {{- end }}
            {{- if $usesVaultToken }}
            - {name: vault-token, mountPath: /vault}
            {{- end }}
        {{- if $signOn.kubernetes }}
        - name: kubernetes-keys
          {{- include "ashlar.keysContainer" (list . "repeat") | nindent 10 }}
        {{- end }}
      volumes:
        {{- include "ashlar.scriptVolumes" . | nindent 8 }}
        {{- include "ashlar.keys" (list . "cluster") | nindent 8 }}
        {{- include "ashlar.tlsVolume" . | nindent 8 }}
        {{- if $signOn.enabled }}
        - name: sign-on
          configMap: {name: {{ include "ashlar.prefix" . }}-sign-on}
        {{- end }}
        {{- if $clientSecrets }}
        - name: client-secrets
          projected: {defaultMode: 0440, sources: {{ toJson $clientSecrets }}}
        {{- end }}
        {{- if $password }}
        - name: directory
          secret: {secretName: {{ quote $password }}, defaultMode: 0440, items: [{key: password, path: password}]}
        {{- end }}
        {{- if $encryption }}
        - name: encryption
          secret: {secretName: {{ quote $encryption }}, defaultMode: 0440}
        {{- end }}
        {{- if $usesVaultToken }}
        - name: vault-token
          projected:
            defaultMode: 0440
            sources:
              - serviceAccountToken: {path: token, audience: {{ .Values.encryption.vaultAudience | default "vault" | quote }}, expirationSeconds: 3600}
        {{- end }}
  volumeClaimTemplates: {{- include "ashlar.claim" $role | nindent 4 }}
