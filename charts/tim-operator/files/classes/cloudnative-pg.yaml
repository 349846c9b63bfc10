# Three PostgreSQL instances per database. A commit waits for one standby, and only a standby with every commit is
# promoted. Needs CloudNativePG 1.28 or newer.
resources:
- {group: postgresql.cnpg.io, resource: clusters}
dsnSecret: {suffix: -app, key: uri}
caSecret: {suffix: -ca, key: ca.crt}
# Named, because the Secrets exist before the Cluster has any condition.
readyCondition: Ready
template:
  apiVersion: postgresql.cnpg.io/v1
  kind: Cluster
  spec:
    instances: 3
    # Nodes never close their connections, and a stopping primary refuses new ones for this many seconds.
    smartShutdownTimeout: 5
    # By this label on the volume claims, the capacity follows their real size.
    inheritedMetadata:
      labels: {timcluster.io/volume-of: $(TIM_DATABASE)}
    storage:
      size: $(TIM_SIZE)
      storageClass: $(TIM_STORAGE_CLASS)
    # A primary that lacks CPU misses its liveness probes and is restarted.
    resources:
      requests: {cpu: 500m, memory: 1Gi}
    postgresql:
      synchronous: {method: any, number: 1, failoverQuorum: true}
      parameters:
        max_connections: "300"
        shared_buffers: 256MB
