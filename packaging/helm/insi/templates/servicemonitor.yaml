{{- if ((.Values.metrics).serviceMonitor).enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "insi.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
    {{- with .Values.metrics.serviceMonitor.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels:
      {{- include "insi.selectorLabels" . | nindent 6 }}
  endpoints:
    - port: admin
      interval: {{ .Values.metrics.serviceMonitor.interval | quote }}
      relabelings:
        # The alerts and the dashboard expect this name.
        - {action: replace, targetLabel: job, replacement: insi}
        # A node keeps its name when its address changes.
        - action: replace
          targetLabel: instance
          sourceLabels: [__meta_kubernetes_pod_name, __meta_kubernetes_namespace]
          separator: "."
{{- end }}
