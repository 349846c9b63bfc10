# A new cluster that starts from a backup. Kubernetes only; see docs/how-to/restore.md.
# It needs the Secrets chat-storage (see docs/how-to/backup-keys.md) and chat-backup (examples/backup.yaml).
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  replicas: 3
  managedDatabases: {count: 2}
  restore:
    backupName: chat-20261228-0300-5f0c21ab
    s3:
      bucket: chat-backups
      prefix: production
      endpoint: https://s3.example # omit for AWS
      credentialsSecretRef: {name: chat-backup}
