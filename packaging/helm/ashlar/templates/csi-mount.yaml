{{- if .Values.csi.enabled }}
{{- $csi := .Values.csi }}
{{- $plugin := printf "%s/plugins/%s" $csi.kubeletDirectory $csi.driverName }}
{{- $role := list . "csi-mount" }}
{{- $values := include "ashlar.roleValues" $role | fromJson }}
{{- /*
`helm upgrade --wait` waits until all pods have the new template, which OnDelete never brings about. So the template stays as it is
unless one of its own values changes. The DaemonSet of chart 0.3.0 has no checksum, and stays until a revision is set.
*/}}
{{- $signOn := include "ashlar.signOn" . | fromJson }}
{{- $ownValues := list (omit $values "revision") (int $values.revision) $plugin $csi.root $csi.mountOptions .Values.image.pullSecrets }}
{{- $checksum := ternary (append $ownValues $signOn.audience) $ownValues $signOn.csi | toJson | sha256sum }}
{{- $installed := lookup "apps/v1" "DaemonSet" .Release.Namespace (printf "%s-csi-mount" (include "ashlar.prefix" .)) }}
{{- $previous := dig "metadata" "annotations" "checksum/values" "" $installed }}
{{- $isKept := and $installed (ternary (eq $previous $checksum) (not $values.revision) (ne $previous "")) }}
# The mounts of a node are apart from the driver, and an upgrade never restarts them: the files that pods have open would fail.
apiVersion: apps/v1
kind: DaemonSet
metadata: {{- include "ashlar.metadata" $role | nindent 2 }}
  annotations: {checksum/values: {{ quote $checksum }}}
spec:
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{- include "ashlar.selector" $role | nindent 6 }}
  {{- if $isKept }}
  template: {{ toJson $installed.spec.template }}
  {{- else }}
  template:
    metadata: {{- include "ashlar.podMetadata" $role | nindent 6 }}
    spec:
      {{- include "ashlar.pod" $role | nindent 6 }}
      automountServiceAccountToken: false
      serviceAccountName: {{ ternary (printf "%s-csi-mount" (include "ashlar.prefix" .)) "default" $signOn.csi }}
      # The mount reads the supplementary groups of its callers from /proc.
      hostPID: true
      terminationGracePeriodSeconds: 120
      containers:
        - name: mount
          {{- include "ashlar.container" $role | nindent 10 }}
          # The watchdogs of the mounts need the control file system of FUSE.
          # An image of version 0.3.0 lacks `csi-mounts`, and runs one mount with the arguments after `--`.
          command:
            - bash
            - -c
            - |
              mount -t fusectl fusectl /sys/fs/fuse/connections 2>/dev/null
              ! ashlar csi-mounts --help >/dev/null 2>&1 || exec ashlar csi-mounts "$@"
              umount --lazy /plugin/volumes 2>/dev/null
              mkdir -p /plugin/volumes && exec ashlar mount /plugin/volumes --foreground "--subdir=${2#--root=}/volumes" -o allow_other "${@:5}"
            - mounts
          args:
            - --endpoint=/plugin/csi.sock
            - --root={{ $csi.root }}
            - --volumes=/plugin/volumes
            - --
            - --config=/keys/client.toml
            {{- with $csi.mountOptions }}
            - {{ join "," . | printf "-o=%s" | quote }}
            {{- end }}
          volumeMounts:
            - {name: plugin, mountPath: /plugin, mountPropagation: Bidirectional}
            - {name: sessions, mountPath: /run/ashlar-mounts}
            - {name: keys, mountPath: /keys}
      volumes:
        - {name: plugin, hostPath: {path: {{ $plugin }}, type: DirectoryOrCreate}}
        # A successor finds the session of a killed mount here, and releases its locks.
        - {name: sessions, hostPath: {path: {{ $plugin }}/sessions, type: DirectoryOrCreate}}
        {{- if $signOn.csi }}
        {{- include "ashlar.tokenVolume" . | nindent 8 }}
        {{- else }}
        {{- include "ashlar.keys" (list . "gateway") | nindent 8 }}
        {{- end }}
  {{- end }}
{{- end }}
