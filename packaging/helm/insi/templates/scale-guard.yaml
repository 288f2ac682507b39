{{- if (.Values.scaleGuard).enabled }}
{{- $name := printf "%s.%s.scale.insi" (include "insi.fullname" .) .Release.Namespace }}
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
spec:
  matchConstraints:
    namespaceSelector:
      matchLabels:
        kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}
    resourceRules:
      - apiGroups: [apps]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [statefulsets, statefulsets/scale]
        resourceNames: [{{ include "insi.fullname" . }}]
  variables:
    - name: replicas
      expression: "has(object.spec.replicas) ? object.spec.replicas : 0"
    # Helm changes the annotation together with the replicas. A Scale has no annotations.
    - name: nodes
      expression: >-
        request.kind.kind == 'Scale' ? {{ .Values.replicas }}
        : int(object.metadata.annotations['insi/nodes'])
  validations:
    - expression: variables.replicas in [0, variables.nodes]
      message: >-
        change the number of INSI nodes with `helm upgrade --set replicas=N`, which also changes the
        members of the cluster. You can only scale to 0 and back
    # The hook lets an upgrade pass while no node runs, so that a broken release can be repaired.
    - expression: >-
        request.kind.kind == 'Scale' ||
        variables.nodes >= int(oldObject.metadata.annotations['insi/nodes']) ||
        oldObject.?status.?readyReplicas.orValue(0) > 0
      message: >-
        no INSI node is ready, so no member could be removed. Run `helm rollback`, and lower
        replicas when the cluster serves
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "insi.labels" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
{{- end }}
