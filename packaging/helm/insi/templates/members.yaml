# Before Helm stops any pod, this hook removes the members that the new revision lacks. If it cannot
# do so safely, or if the new configuration has an error, the upgrade or rollback ends here.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "insi.fullname" . }}-prepare
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade,pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # It must not remove members after Helm has given up, by default after five minutes.
  activeDeadlineSeconds: 240
  template:
    {{- /* A release in which no pod runs must be able to get its repair. */}}
    {{- $anyPod := printf "http://%s:9100" (include "insi.nodesDomain" .) }}
    {{- include "insi.reconcilePod" (dict "root" . "flags" (list "--prepare" "--if-up" $anyPod "--wait" "30s")) | nindent 4 }}
---
{{- $pod := include "insi.reconcilePod" (dict "root" . "flags" (list "--wait" "24h")) }}
# A pod that returns to the volume of a removed member stays out until this job invites it. That
# cannot be a hook, which `helm upgrade --wait` would run only when the pod is ready. A job cannot
# be changed, so its name follows its content.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "insi.fullname" . }}-members-{{ sha256sum $pod | trunc 8 }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
spec:
  template:
    {{- $pod | nindent 4 }}
