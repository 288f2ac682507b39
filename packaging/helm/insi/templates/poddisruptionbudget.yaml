{{- /* Also for one pod: Helm 3 cannot roll back a refused upgrade that lacks an object. */}}
{{- if (.Values.podDisruptionBudget).enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "insi.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "insi.selectorLabels" . | nindent 6 }}
{{- end }}
