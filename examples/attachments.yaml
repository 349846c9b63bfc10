# A cluster that stores attachments in S3. Works both locally and on Kubernetes; see docs/how-to/attachments.md.
# Replace the keys, the bucket and the endpoint with your own.
apiVersion: v1
kind: Secret
metadata:
  name: chat-s3
stringData:
  AWS_ACCESS_KEY_ID: ACCESS-KEY-ID
  AWS_SECRET_ACCESS_KEY: SECRET-ACCESS-KEY
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  attachments:
    s3:
      bucket: chat-attachments
      endpoint: https://s3.example # omit for AWS
      region: us-east-1
      credentialsSecretRef: {name: chat-s3}
  config:
    inline:
      attachments:
        file_bytes_max: 104857600 # 100 MiB
        quota_bytes: 1073741824 # 1 GiB per account
