# `helm test`: checks the operator's health endpoint through its Service.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "tim-operator.name" . }}-test
  namespace: {{ .Release.Namespace }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  {{- with .Values.image.pullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 2 }}
  {{- end }}
  securityContext:
    runAsNonRoot: true
    {{- if not .Values.platformAssignsIds }}
    runAsUser: 65532
    {{- end }}
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: test
    image: {{ include "tim-operator.image" . }}
    imagePullPolicy: {{ .Values.image.pullPolicy }}
    args: [check, --url, "http://{{ include "tim-operator.name" . }}.{{ .Release.Namespace }}.svc:8080/healthz"]
    resources: {{- toYaml .Values.resources | nindent 6 }}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities: {drop: [ALL]}
