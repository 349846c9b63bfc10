apiVersion: v1
kind: Service
metadata: {name: collector}
spec:
  selector: {app.kubernetes.io/name: collector}
  ports: [{name: otlp, port: 4317}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: collector}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: collector}
  template:
    metadata:
      labels: {app.kubernetes.io/name: collector}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: collector
        image: docker.io/otel/opentelemetry-collector:0.155.0
        readinessProbe: {tcpSocket: {port: 4317}, periodSeconds: 2}
        args: [--config=/config/collector.yaml]
        volumeMounts: [{name: config, mountPath: /config}]
      volumes: [{name: config, configMap: {name: collector}}]
---
apiVersion: v1
kind: Service
metadata: {name: jaeger}
spec:
  selector: {app.kubernetes.io/name: jaeger}
  ports: [{name: otlp, port: 4317}, {name: http, port: 16686}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: jaeger}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: jaeger}
  template:
    metadata:
      labels: {app.kubernetes.io/name: jaeger}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: jaeger
        image: docker.io/jaegertracing/jaeger:2.10.0
        readinessProbe: {tcpSocket: {port: 4317}, periodSeconds: 2}
---
apiVersion: v1
kind: Service
metadata: {name: grafana}
spec:
  selector: {app.kubernetes.io/name: grafana}
  ports: [{name: http, port: 3000}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: grafana}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: grafana}
  template:
    metadata:
      labels: {app.kubernetes.io/name: grafana}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: grafana
        image: docker.io/grafana/grafana:12.1.0
        readinessProbe: {tcpSocket: {port: 3000}, periodSeconds: 2}
        env:
        - {name: GF_AUTH_ANONYMOUS_ENABLED, value: "true"}
        - {name: GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH, value: /dashboards/timcluster.json}
        volumeMounts:
        - {name: data, mountPath: /var/lib/grafana}
        - {name: datasources, mountPath: /etc/grafana/provisioning/datasources}
        - {name: providers, mountPath: /etc/grafana/provisioning/dashboards}
        - {name: dashboards, mountPath: /dashboards}
      volumes:
      - {name: data, emptyDir: {}}
      - {name: datasources, configMap: {name: grafana-datasources}}
      - {name: providers, configMap: {name: grafana-dashboards}}
      # The chart creates RELEASE-operator-dashboard with grafanaDashboard.enabled.
      - {name: dashboards, configMap: {name: tim-demo-operator-dashboard}}
---
apiVersion: v1
kind: Service
metadata: {name: prometheus}
spec:
  selector: {app.kubernetes.io/name: prometheus}
  ports: [{name: http, port: 9090}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: prometheus}
  template:
    metadata:
      labels: {app.kubernetes.io/name: prometheus}
    spec:
      serviceAccountName: prometheus
      containers:
      - name: prometheus
        image: docker.io/prom/prometheus:v3.5.0
        readinessProbe: {tcpSocket: {port: 9090}, periodSeconds: 2}
        args: [--config.file=/config/prometheus.yaml, --storage.tsdb.path=/data, --storage.tsdb.retention.size=1GB]
        volumeMounts: [{name: config, mountPath: /config}, {name: data, mountPath: /data}]
      volumes: [{name: config, configMap: {name: prometheus}}, {name: data, emptyDir: {}}]
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: prometheus}
rules: [{apiGroups: [""], resources: [pods], verbs: [list, watch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus}]
