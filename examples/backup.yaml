# A cluster with nightly backups, and one backup on request. See docs/how-to/backup.md.
# Also run: kubectl tim backup create-key chat --recovery-key-file recovery.key
# Replace the keys, the bucket and the endpoint with your own. `tim up` skips spec.backup and the TimBackup.
apiVersion: v1
kind: Secret
metadata:
  name: chat-backup
stringData:
  AWS_ACCESS_KEY_ID: ACCESS-KEY-ID
  AWS_SECRET_ACCESS_KEY: SECRET-ACCESS-KEY
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  backup:
    s3:
      bucket: chat-backups
      prefix: production
      endpoint: https://s3.example # omit for AWS
      credentialsSecretRef: {name: chat-backup}
    schedule: "0 3 * * *" # UTC
    retention: {keepLast: 7, keepDays: 30}
---
apiVersion: timcluster.io/v1alpha1
kind: TimBackup
metadata:
  name: first
spec:
  clusterRef: {name: chat}
