# examples/own-databases.yaml in Declarative mode: the operator moves data until the partition map matches `layout`.
# Applied over that example, it plans to move the slots 262144 to 524287 from d0 to d1. See docs/how-to/split.md.
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  replicas: 3
  databases:
  - name: d0
    dsnSecretRef: {name: chat-d0, key: dsn}
  - name: d1
    dsnSecretRef: {name: chat-d1, key: dsn}
  partitioning:
    mode: Declarative
    defaults:
      cutover: Automatic # Manual waits for approval
      rollbackWindowSeconds: 60
      rowsPerSecond: 5000
    layout:
    - {from: 0, database: d0}
    - {from: 262144, database: d1}
