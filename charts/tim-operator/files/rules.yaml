# Minimum RBAC permissions of the operator. An end-to-end test checks against the API server's audit log that
# every request is covered and every permission is used.
clusters:
- apiGroups: [timcluster.io]
  resources: [timclusters]
  verbs: [get, list, watch, patch]
# The operator creates TimRepartitions in Declarative mode and TimBackups on a schedule, and deletes old ones.
- apiGroups: [timcluster.io]
  resources: [timrepartitions, timbackups]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [timcluster.io]
  resources: [timclusters/status, timrepartitions/status, timbackups/status]
  verbs: [patch]
# Required to set owner references when the OwnerReferencesPermissionEnforcement admission plugin is enabled.
- apiGroups: [timcluster.io]
  resources: [timclusters/finalizers]
  verbs: [update]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, patch, delete]
# A claim is deleted only by `kubectl tim replace`, `replaceLostPodAfterSeconds` or `whenRetired: Delete`, or if it
# never had a volume.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list, watch, patch, delete]
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, patch, delete]
# With OwnerReferencesPermissionEnforcement, adopting a restored object requires delete.
- apiGroups: [""]
  resources: [services, serviceaccounts]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies, ingresses]
  verbs: [get, list, watch, create, patch, delete]
# Not watched, because the Gateway API may not be installed.
- apiGroups: [gateway.networking.k8s.io]
  resources: [httproutes]
  verbs: [get, create, patch, delete]
# Reads the ConfigMaps from which nodes get variables.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get]
# Reports why a pod is refused or does not start.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
# The Certificate of `spec.host`. Granted only with an issuer. Not watched, because cert-manager may not be installed.
certificates:
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, create, patch, delete]
# Reads the zone of a pod's Kubernetes node. Granted only with rbac.scope=cluster.
zones:
- apiGroups: [""]
  resources: [nodes]
  verbs: [get]
# Leader election, in the operator's namespace.
lease:
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [get, create, patch]
