{{- if include "tim-operator.monitors" (dict "root" . "section" "podMonitor") }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "tim-operator.name" . }}-nodes
  namespace: {{ .Release.Namespace }}
  labels: {{- merge (include "tim-operator.labels" . | fromYaml) (.Values.podMonitor.labels | default dict) | toYaml | nindent 4 }}
spec:
  namespaceSelector:
    {{- with include "tim-operator.watchNamespaces" . }}
    matchNames: {{ splitList "," . | toJson }}
    {{- else }}
    any: true
    {{- end }}
  selector:
    matchLabels:
      app.kubernetes.io/name: tim
      app.kubernetes.io/component: node
  podMetricsEndpoints:
  - port: admin
    path: /metrics
    {{- with .Values.podMonitor.tlsConfig }}
    scheme: https
    tlsConfig: {{- toYaml . | nindent 6 }}
    {{- end }}
    relabelings:
    - {action: replace, targetLabel: job, replacement: tim-node}
    - {action: replace, targetLabel: timcluster, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance]}
{{- end }}
