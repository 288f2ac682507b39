{{- if (.Values.archive).enabled }}
{{- $archive := include "insi.archive" . | fromYaml }}
{{- $directory := printf "archive/%s" $archive.directory }}
{{- if eq $directory ((.Values.restore).file | default "") }}
{{- fail "archive.directory: a restored cluster needs a new directory, not that of restore.file" }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "insi.fullname" . }}-archive
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
spec:
  replicas: 1
  # A directory takes one archiver at a time.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      {{- include "insi.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: archive
  template:
    metadata:
      labels:
        {{- include "insi.labels" . | nindent 8 }}
        app.kubernetes.io/component: archive
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # insic reads the list of nodes only at its start.
        checksum/config: {{ include "insi.config" . | sha256sum }}
        {{- with (.Values.jobs).podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      {{- include "insi.podSettings" . | nindent 6 }}
      containers:
        - name: archive
          command: [insic]
          args: [--config, /etc/insi/cluster.yaml, --root, archive, /{{ $directory }}, --follow, --keep, {{ quote $archive.keep }}{{ if $archive.copied }}, --copied{{ end }}]
          resources:
            {{- toYaml .Values.archive.resources | nindent 12 }}
          {{- include "insi.containerSettings" . | nindent 10 }}
            - {name: archive, mountPath: /archive}
            # For the temporary node of `insic undo`.
            - {name: scratch, mountPath: /var/lib/insi}
            - {name: run, mountPath: /run/insi}
        {{- with .Values.archive.sidecars }}{{ toYaml . | nindent 8 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ include "insi.fullname" . }}}
        {{- include "insi.secretVolumes" . | nindent 8 }}
        - name: archive
          persistentVolumeClaim: {claimName: {{ include "insi.archiveClaimName" . | quote }}}
        - {name: scratch, emptyDir: {}}
        - {name: run, emptyDir: {}}
{{- end }}
