{{- if (.Values.backup).enabled }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "insi.fullname" . }}-backup
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  timeZone: {{ .Values.backup.timeZone | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int .Values.backup.activeDeadlineSeconds }}
      template:
        metadata:
          labels:
            {{- include "insi.labels" . | nindent 12 }}
            app.kubernetes.io/component: backup
            {{- with .Values.podLabels }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with (.Values.jobs).podAnnotations }}
          annotations:
            {{- toYaml . | nindent 12 }}
          {{- end }}
        spec:
          {{- include "insi.podSettings" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              command:
                - sh
                - -c
                - |
                  {{- .Files.Get "files/backup.sh" | trim | nindent 18 }}
                - backup.sh
              args:
                - {{ include "insi.fullname" . }}
                - {{ int .Values.backup.keep | quote }}
                - {{ (.Values.restore).file | default "" | quote }}
              resources:
                {{- toYaml (.Values.jobs).resources | nindent 16 }}
              {{- include "insi.containerSettings" . | nindent 14 }}
                - {name: backups, mountPath: /backups}
          volumes:
            - name: config
              configMap: {name: {{ include "insi.fullname" . }}}
            {{- include "insi.secretVolumes" . | nindent 12 }}
            - name: backups
              persistentVolumeClaim: {claimName: {{ include "insi.backupClaimName" . | quote }}}
{{- end }}
