apiVersion: v2
name: tim-operator
description: Kubernetes operator for TimCluster, a self-hosted instant-messaging server.
type: application
version: 0.9.0
appVersion: "0.9.0"
kubeVersion: ">=1.33.0-0"
keywords: [chat, messaging, tim, operator]
annotations:
  artifacthub.io/operator: "true"
  artifacthub.io/license: Apache-2.0
