{{- define "tim-operator.podDisruptionBudget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "tim-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- include "tim-operator.selector" . | nindent 6 }}
{{- end }}
{{- if .Values.podDisruptionBudget.enabled }}
{{ include "tim-operator.withOverlay" (dict "root" . "kind" "podDisruptionBudget") }}
{{- end }}
