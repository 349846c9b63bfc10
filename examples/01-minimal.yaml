# A minimal cluster: one node with a SQLite database on its volume.
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: minimal
spec:
  replicas: 1
