# A cluster that keeps presence in Redis or Valkey. Works both locally and on Kubernetes; see docs/how-to/presence.md.
# Replace the URL with your server's, or with one of these forms:
#   redis+sentinel://:PASSWORD@sentinel-0.example,sentinel-1.example,sentinel-2.example/mymaster
#   redis+cluster://:PASSWORD@redis-0.example,redis-1.example,redis-2.example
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
