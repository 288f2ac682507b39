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
  {{- $groups := (.Files.Get "files/alerts.yml" | fromYaml).groups }}
  {{- /* Only the chart's own scrapes are known to have the job's name that this alert needs. */}}
  {{- if (.Values.metrics.serviceMonitor).enabled }}
  {{- $groups = concat $groups (.Files.Get "files/unmonitored.yml" | fromYaml).groups }}
  {{- end }}
  groups:
    {{- toYaml $groups | replace $installed $runbook | nindent 4 }}
{{- end }}
