# The cluster of compose.yaml. Edits are applied while it runs.
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  replicas: 1 # Compose publishes only the first node's ports.
  databases:
  - name: d0
    dsnSecretRef: {name: chat-d0, key: dsn}
---
apiVersion: v1
kind: Secret
metadata:
  name: chat-d0
stringData:
  dsn: postgres:///tim?host=/run/postgresql&user=tim
