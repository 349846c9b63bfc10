# A balanced layout on three PostgreSQL clusters, of which one is a spare. Needs CloudNativePG 1.28 or later.
# It writes each cluster's DSN to the key `uri` of the Secret NAME-app. See docs/how-to/split.md.
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: chat-d0
spec:
  instances: 3
  storage: {size: 100Gi}
  postgresql:
    # Each commit waits for a standby, and only a standby with every commit is promoted.
    synchronous: {method: any, number: 1, failoverQuorum: true}
---
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: chat-d1
spec:
  instances: 3
  storage: {size: 100Gi}
  postgresql:
    synchronous: {method: any, number: 1, failoverQuorum: true}
---
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata:
  name: chat-d2
spec:
  instances: 3
  storage: {size: 100Gi}
  postgresql:
    synchronous: {method: any, number: 1, failoverQuorum: true}
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  replicas: 3
  databases:
  - name: d0
    dsnSecretRef: {name: chat-d0-app, key: uri}
    capacity: 70Gi # The rest of the volume is for the write-ahead log and dead rows.
  - name: d1
    dsnSecretRef: {name: chat-d1-app, key: uri}
    capacity: 70Gi
  - name: d2
    dsnSecretRef: {name: chat-d2-app, key: uri}
    capacity: 70Gi
    spare: true
  partitioning:
    mode: Balanced
    balance:
      maintenanceWindows:
      - {start: "01:00", durationMinutes: 240}
