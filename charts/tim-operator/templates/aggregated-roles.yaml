{{- if and .Values.rbac.create .Values.rbac.aggregate (eq .Values.rbac.scope "cluster") }}
{{- $name := printf "%s-%s" .Release.Namespace (include "tim-operator.name" .) }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-view
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [timcluster.io]
  resources: [timclusters, timclusters/scale, timclusters/status, timrepartitions, timrepartitions/status, timbackups, timbackups/status]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}-edit
  labels: {{- include "tim-operator.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
- apiGroups: [timcluster.io]
  resources: [timclusters, timrepartitions, timbackups]
  verbs: [create, update, patch, delete, deletecollection]
- apiGroups: [timcluster.io]
  resources: [timclusters/scale]
  verbs: [update, patch]
{{- end }}
