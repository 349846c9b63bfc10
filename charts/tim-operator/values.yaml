# This chart installs only the operator; create TimCluster resources separately.
# Use `overlay` to set fields that have no dedicated value.

# -- Values shared with a parent chart.
global: {}

# -- Lets a parent chart toggle this one with `condition: tim-operator.enabled`. Has no other effect.
enabled: true

image:
  # -- Image registry, for example a mirror.
  registry: ""
  repository: timcluster/tim-operator
  # -- Image tag. Defaults to the chart's appVersion.
  tag: ""
  # -- Image digest (sha256:…). Overrides the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# -- Node image for TimClusters without spec.image. Defaults to timcluster/tim-node at the operator's version.
nodeImage: ""

issuer:
  # -- Name of the cert-manager issuer that signs the certificate of `spec.host`. Anyone who can edit a TimCluster can
  # then request certificates from it.
  name: ""
  # -- `ClusterIssuer`, or `Issuer` for one of that name in each TimCluster's namespace.
  kind: ClusterIssuer

managedDatabases:
  # -- PostgreSQL image of new managed databases that have no template. It must behave like the default,
  # docker.io/library/postgres:17-alpine, and run as user 70.
  image: ""
  # -- Classes for `spec.managedDatabases.class`, by name. They are merged into those in files/classes: `cloudnative-pg`
  # and `cloudnative-pg-archive`. The operator gets permissions for every class, unless it has `enabled: false`.
  classes: {}
  # -- Resources that a TimCluster's own `template` and `companions` may create, such as
  # `[{group: postgresql.cnpg.io, resource: clusters}]`. Anyone who can edit a TimCluster can then create them.
  # Add `delete: true` to an entry for `whenRetired: Delete`, and for a companion.
  resources: []

# -- Number of operator replicas. One is elected leader and the others are standbys.
replicas: 2

crds:
  # -- Install the CRDs. They are kept when the chart is uninstalled.
  install: true

rbac:
  create: true
  # -- `cluster` grants access to all namespaces. `namespaced` creates Roles only in the watched namespaces.
  scope: cluster
  # -- Add TimClusters, TimRepartitions and TimBackups to the built-in view, edit and admin roles. Requires scope `cluster`.
  aggregate: true

# -- Namespaces to watch. Defaults to all, or to the release namespace if rbac.scope is `namespaced`.
watchNamespaces: []

serviceAccount:
  create: true
  # -- ServiceAccount name. Derived from the release name by default.
  name: ""
  annotations: {}

# -- Maximum number of clusters reconciled concurrently.
concurrency: 16

log:
  # -- Log filter in RUST_LOG syntax.
  filter: info

telemetry:
  # -- OTLP endpoint for traces, metrics and logs, such as http://collector.monitoring:4317. Nodes use it too, unless
  # their TimCluster names another.
  otlpEndpoint: ""

# -- Additional environment variables of the operator container, as a list of EnvVar objects.
extraEnv: []

# -- Omit runAsUser and runAsGroup from the operator's pods, for platforms that assign them, such as OpenShift.
platformAssignsIds: false

# -- Resources of the operator container. There is no CPU limit by default.
resources:
  requests: {cpu: 20m, memory: 48Mi}
  limits: {memory: 256Mi}

podDisruptionBudget:
  enabled: true

serviceMonitor:
  # -- Create a ServiceMonitor that scrapes the operator. With `auto`, only if its CRD exists.
  enabled: auto
  labels: {}

podMonitor:
  # -- Create a PodMonitor that scrapes the nodes in the watched namespaces. With `auto`, only if its CRD exists.
  enabled: auto
  labels: {}
  # -- The endpoint's tlsConfig. If set, all nodes are scraped over HTTPS.
  tlsConfig: {}

prometheusRule:
  # -- Create a PrometheusRule from files/monitoring/alerts.yaml. With `auto`, only if its CRD exists.
  enabled: auto
  labels: {}
  # -- Labels added to every alert.
  alertLabels: {}
  # -- URL of your copy of docs/how-to/alerts.md. Adds a runbook_url annotation to every alert.
  runbookUrl: ""
  # -- Overrides by alert name: enabled, threshold, for and labels.
  alerts: {}

grafanaDashboard:
  # -- Create a ConfigMap from files/monitoring/dashboard.json for Grafana's dashboard sidecar.
  enabled: false
  # -- Namespace of the ConfigMap. Defaults to the release namespace.
  namespace: ""
  # -- Labels that the sidecar selects. Defaults to grafana_dashboard: "1".
  labels: {}
  annotations: {}

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""

# -- Patches merged into the rendered objects: overlay.deployment, overlay.service, overlay.podDisruptionBudget.
# Lists of named items, such as containers, env and ports, merge by name; other lists are replaced. null removes a field.
overlay: {}
