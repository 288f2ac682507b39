{{- if and (or (.Values.backup).enabled (.Values.restore).file) (not (.Values.backup).existingClaim) }}
{{- $_ := required "backup must not be null: restore.file needs its claim" .Values.backup }}
{{- if and (.Values.restore).file (eq .Values.backup.accessMode "ReadWriteOnce") (gt (int .Values.replicas) 1) }}
{{- fail "restore.file: pods on several machines cannot mount a ReadWriteOnce claim. Restore with replicas=1, then clear restore.file and raise replicas" }}
{{- end }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "insi.fullname" . }}-backups
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
    app.kubernetes.io/component: backup
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [{{ .Values.backup.accessMode }}]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ .Values.backup.size | quote }}
{{- end }}
