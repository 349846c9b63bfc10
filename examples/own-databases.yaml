# examples/chat.yaml on two databases that you operate, with slots that you move by hand. Works both locally and on Kubernetes.
#
# The Secrets chat-d0 and chat-d1 hold the DSNs. On Kubernetes, examples/postgresql.yaml creates them and the databases.
# Locally, run `cargo tim up examples/own-databases.yaml examples/sqlite.yaml`.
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
    layout:
    - {from: 0, database: d0}
    - {from: 524288, database: d1}
