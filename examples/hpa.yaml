# Scales the cluster of examples/chat.yaml on sessions per node.
# Needs tim_session_count in the custom metrics API: see "Autoscaling" in docs/how-to/scale.md.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: chat
spec:
  scaleTargetRef: {apiVersion: timcluster.io/v1alpha1, kind: TimCluster, name: chat}
  minReplicas: 3 # the control group (Raft) needs three nodes to survive the loss of one
  maxReplicas: 8 # each node opens up to 16 connections per database
  metrics:
  - type: Pods
    pods:
      metric: {name: tim_session_count}
      target: {type: AverageValue, averageValue: "10000"}
  behavior:
    scaleUp:
      stabilizationWindowSeconds: 60 # ignores the brief peak while the clients of a failed node reconnect
      policies:
      - {type: Pods, value: 2, periodSeconds: 60}
    scaleDown:
      stabilizationWindowSeconds: 1800 # a scale-in makes clients reconnect, so wait for a lasting drop
      policies:
      - {type: Pods, value: 1, periodSeconds: 600} # longer than spec.drain.timeoutSeconds
