{{/* Names and labels. */}}

{{- define "insi.name" -}}
{{ default .Chart.Name .Values.nameOverride | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* Short enough for the suffixes that the chart and Kubernetes add. */}}
{{- define "insi.fullname" -}}
{{- $name := include "insi.name" . }}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) }}
{{- default $full .Values.fullnameOverride | trunc 44 | trimSuffix "-" }}
{{- end }}

{{/* The domain in which each pod has its name. */}}
{{- define "insi.nodesDomain" -}}
{{ include "insi.fullname" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "insi.secretName" -}}
{{ default (include "insi.fullname" .) .Values.existingSecret }}
{{- end }}

{{- define "insi.backupClaimName" -}}
{{ default (printf "%s-backups" (include "insi.fullname" .)) (.Values.backup).existingClaim }}
{{- end }}

{{/* The section archive. `helm upgrade --reuse-values` from 0.9.0 lacks its defaults. */}}
{{- define "insi.archive" -}}
{{- $defaults := dict "directory" "first" "keep" "168h" "size" "50Gi" "accessMode" "ReadWriteMany" }}
{{- merge (dict) (.Values.archive | default dict) $defaults | toYaml }}
{{- end }}

{{- define "insi.archiveClaimName" -}}
{{ default (printf "%s-archive" (include "insi.fullname" .)) (.Values.archive).existingClaim }}
{{- end }}

{{/* The section of the values whose claim has restore.file: "backup", "archive" or none. */}}
{{- define "insi.restoredPart" -}}
{{- $file := (.Values.restore).file | default "" }}
{{- if hasPrefix "archive/" $file }}archive
{{- else if (.Values.restore).before }}{{ fail "restore.before needs a restore.file of the form archive/NAME" }}
{{- else if $file }}backup
{{- end }}
{{- end }}

{{- define "insi.image" -}}
{{- with .Values.image }}
{{- if .digest }}{{ .repository }}@{{ .digest }}
{{- else }}{{ .repository }}:{{ default $.Chart.AppVersion .tag }}
{{- end }}
{{- end }}
{{- end }}

{{- define "insi.releaseLabels" -}}
app.kubernetes.io/name: {{ include "insi.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects the pods of the nodes, and not those of the jobs. */}}
{{- define "insi.selectorLabels" -}}
{{ include "insi.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end }}

{{- define "insi.labels" -}}
{{ include "insi.releaseLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 }}
{{- end }}
