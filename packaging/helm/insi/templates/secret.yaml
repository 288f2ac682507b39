{{- if not .Values.existingSecret }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace (include "insi.fullname" .)).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "insi.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
  annotations:
    # The volumes and the backups outlive the release, and need the same secrets.
    helm.sh/resource-policy: keep
# A tool that renders the chart without lookup gets an error instead of splitting the cluster.
immutable: true
data:
  {{- range list "instanceSecret" "rootPrefix" }}
  {{ . }}: {{ get $old . | default (randAlphaNum 48 | b64enc) | quote }}
  {{- end }}
{{- end }}
