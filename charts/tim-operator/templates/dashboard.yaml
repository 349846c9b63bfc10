{{- if (.Values.grafanaDashboard).enabled }}
{{- $values := .Values.grafanaDashboard }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tim-operator.name" . }}-dashboard
  namespace: {{ $values.namespace | default .Release.Namespace | quote }}
  labels: {{- merge (include "tim-operator.labels" . | fromYaml) ($values.labels | default (dict "grafana_dashboard" "1")) | toYaml | nindent 4 }}
  {{- with $values.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  timcluster.json: | {{- .Files.Get "files/monitoring/dashboard.json" | trim | nindent 4 }}
{{- end }}
