{{- if include "tim-operator.monitors" (dict "root" . "section" "serviceMonitor") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "tim-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- merge (include "tim-operator.labels" . | fromYaml) .Values.serviceMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "tim-operator.selector" . | nindent 6 }}
  endpoints:
  - {port: http, path: /metrics}
{{- end }}
