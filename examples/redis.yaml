# A cluster that keeps presence in Redis or Valkey. Works both locally and on Kubernetes; see docs/how-to/presence.md.
# Replace the URL with your server's.
apiVersion: v1
kind: Secret
metadata:
  name: chat-redis
stringData:
  url: redis://:PASSWORD@redis.example:6379
---
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata:
  name: chat
spec:
  presence:
    redis:
      urlSecretRef: {name: chat-redis, key: url}
