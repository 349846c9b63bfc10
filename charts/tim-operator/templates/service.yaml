{{- define "tim-operator.service" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tim-operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
spec:
  selector: {{- include "tim-operator.selector" . | nindent 4 }}
  ports:
  - {name: http, port: 8080, targetPort: http, protocol: TCP}
{{- end }}
{{ include "tim-operator.withOverlay" (dict "root" . "kind" "service") }}
