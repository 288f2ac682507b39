{{- if ((.Values.metrics).prometheusRule).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "insi.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
    {{- with .Values.metrics.prometheusRule.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $installed := "file:///usr/share/doc/insi/docs/operations/runbook.md" }}
  {{- $runbook := .Values.metrics.prometheusRule.runbookUrl | default $installed }}
  {{- .Files.Get "files/alerts.yml" | replace $installed $runbook | nindent 2 }}
{{- end }}
