# An OpenTelemetry Collector, Prometheus, Jaeger, and Grafana with the chart's dashboard, for the clusters of one namespace.
#
#   cargo tim up --kubernetes --observability
#
# For evaluation only: there is no authentication, and a restart loses the data. See docs/how-to/monitoring.md.
resources: [workloads.yaml]
configMapGenerator:
- {name: collector, files: [collector.yaml]}
- {name: prometheus, files: [prometheus.yaml]}
- {name: grafana-datasources, files: [grafana-datasources.yaml]}
- {name: grafana-dashboards, files: [grafana-dashboards.yaml]}
patches:
- target: {kind: Deployment}
  patch: |-
    - op: add
      path: /spec/template/spec/securityContext
      value: {runAsNonRoot: true, runAsUser: 65534, fsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
    - op: add
      path: /spec/template/spec/enableServiceLinks
      value: false
    - op: add
      path: /spec/template/spec/containers/0/securityContext
      value: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    - op: add
      path: /spec/template/spec/containers/0/resources
      value: {requests: {cpu: 20m, memory: 128Mi}, limits: {memory: 1Gi}}
