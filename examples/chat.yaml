apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata: {name: chat}
spec:
  replicas: 3
  managedDatabases: {count: 2}
