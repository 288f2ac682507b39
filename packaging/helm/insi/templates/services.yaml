# For clients: the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "insi.fullname" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "insi.selectorLabels" . | nindent 4 }}
  ports:
    - name: {{ empty (.Values.tls).existingSecret | ternary "http" "https" }}
      port: {{ .Values.service.port }}
      targetPort: api
---
# A name for each node.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "insi.fullname" . }}-nodes
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # No node is ready before it has found the others.
  publishNotReadyAddresses: true
  selector:
    {{- include "insi.selectorLabels" . | nindent 4 }}
  ports:
    - {name: api, port: 8443, targetPort: api}
    - {name: raft, port: 2222, targetPort: raft, appProtocol: tcp}
    - {name: admin, port: 9100, targetPort: admin}
