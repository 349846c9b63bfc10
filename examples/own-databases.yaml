# examples/chat.yaml on two databases that you operate, with slots that you move by hand. Works both locally and on Kubernetes.
#
# Locally (`cargo tim up examples/own-databases.yaml`), no Secrets are needed: each database is a SQLite file under .tim/chat/data.
# On Kubernetes, the Secrets chat-d0 and chat-d1 hold the DSNs. examples/postgresql.yaml creates them and the databases.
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
