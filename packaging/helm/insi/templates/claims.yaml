{{/* The claims of backups and of the archive, unless the operator has provided them. */}}
{{- $parts := dict "backup" (.Values.backup | default dict) "archive" (include "insi.archive" . | fromYaml) }}
{{- range $part, $values := $parts }}
{{- $restores := eq (include "insi.restoredPart" $) $part }}
{{- if and (or $values.enabled $restores) (not $values.existingClaim) }}
{{- $_ := required (printf "%s must not be null: restore.file needs its claim" $part) $values.size }}
{{- if and $restores (eq $values.accessMode "ReadWriteOnce") }}
{{- if gt (int $.Values.replicas) 1 }}
{{- fail "restore.file: pods on several machines cannot mount a ReadWriteOnce claim. Restore with replicas=1, then clear restore.file and raise replicas" }}
{{- else if and (eq $part "archive") $values.enabled }}
{{- fail "restore.file: the node and the archiver cannot both mount a ReadWriteOnce claim. Restore with archive.enabled=false, then clear restore.file and enable it" }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include (printf "insi.%sClaimName" $part) $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $part }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [{{ $values.accessMode }}]
  {{- with $values.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ $values.size | quote }}
{{- end }}
{{- end }}
