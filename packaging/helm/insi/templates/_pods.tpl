{{/* What the pods of the nodes and of the jobs have in common. */}}

{{- define "insi.podSettings" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- range $name := list "serviceAccountName" "priorityClassName" "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $name }}
{{ dict $name . | toYaml }}
{{- end }}
{{- end }}
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- end }}

{{/* It ends with the list of mounts, to which the caller may add. */}}
{{- define "insi.containerSettings" -}}
image: {{ include "insi.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  {{- toYaml .Values.securityContext | nindent 2 }}
volumeMounts:
  - {name: config, mountPath: /etc/insi, readOnly: true}
  - {name: secret, mountPath: /etc/insi-secret, readOnly: true}
  {{- if (.Values.tls).existingSecret }}
  - {name: tls, mountPath: /etc/insi-tls, readOnly: true}
  {{- end }}
{{- end }}

{{/* 288 is the mode 0440. */}}
{{- define "insi.secretVolumes" -}}
- name: secret
  secret: {secretName: {{ include "insi.secretName" . | quote }}, defaultMode: 288}
{{- with (.Values.tls).existingSecret }}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 288}
{{- end }}
{{- end }}

{{/* The pod of a job that runs `insic reconcile`. Takes root and flags. The pod has the
configuration in an annotation, because a hook runs before Helm changes the ConfigMap. */}}
{{- define "insi.reconcilePod" -}}
{{- $flags := .flags }}
{{- with .root -}}
metadata:
  labels:
    {{- include "insi.labels" . | nindent 4 }}
    app.kubernetes.io/component: members
    {{- with .Values.podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    insi/config: |
      {{- include "insi.config" . | nindent 6 }}
    {{- with (.Values.jobs).podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- include "insi.podSettings" . | nindent 2 }}
  restartPolicy: Never
  # As process 1, insic ignores SIGTERM. It can be killed at any moment.
  terminationGracePeriodSeconds: 1
  containers:
    - name: reconcile
      command: [insic]
      args: {{ concat (list "--config" "/etc/insi/cluster.yaml" "--root" "reconcile") $flags | toJson }}
      resources:
        {{- toYaml (.Values.jobs).resources | nindent 8 }}
      {{- include "insi.containerSettings" . | nindent 6 }}
  volumes:
    - name: config
      downwardAPI:
        items:
          - path: cluster.yaml
            fieldRef: {fieldPath: "metadata.annotations['insi/config']"}
    {{- include "insi.secretVolumes" . | nindent 4 }}
{{- end }}
{{- end }}
