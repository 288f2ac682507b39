apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "insi.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
data:
  cluster.yaml: |
    {{- include "insi.config" . | nindent 4 }}
