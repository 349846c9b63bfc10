//! Class K: Kubernetes.

use crate::{Cause, Severity};

/// The API server does not answer.
pub static API_UNREACHABLE: Cause = Cause {
    code: "TIM-K101",
    name: "api_server_unreachable",
    reason: "ApiServerUnreachable",
    what: "The Kubernetes API server is unreachable.",
    why: "The server is down, or the kubeconfig has the wrong address.",
    meaning: "Running nodes are unaffected.",
    remedy: "check the connection with kubectl version",
    severity: Severity::Retried,
};

/// The resources of timcluster.io are not installed.
pub static CRD_MISSING: Cause = Cause {
    code: "TIM-K102",
    name: "crd_missing",
    reason: "CrdMissing",
    what: "The timcluster.io CRDs are not installed.",
    why: "The chart is not installed, or was installed with crds.install=false.",
    meaning: "The operator waits until the CRDs exist.",
    remedy: "kubectl apply --server-side -f crds/yaml",
    severity: Severity::Retried,
};

/// The account has no right for an operation.
pub static FORBIDDEN: Cause = Cause {
    code: "TIM-K103",
    name: "forbidden",
    reason: "Forbidden",
    what: "The Kubernetes account lacks a required permission.",
    why: "RBAC denies the verb on the resource.",
    meaning: "The object is unchanged. The operator retries.",
    remedy: "grant the missing RBAC permission",
    severity: Severity::Retried,
};

/// An object of that name exists and belongs to somebody else.
pub static NAME_TAKEN: Cause = Cause {
    code: "TIM-K104",
    name: "name_taken",
    reason: "NameTaken",
    what: "An object with the same name already exists.",
    why: "The object is not controlled by this TimCluster.",
    meaning: "The object is unchanged. Reconciliation is blocked until the conflict is resolved.",
    remedy: "delete or rename that object",
    severity: Severity::Stays,
};

/// The image of a node cannot be pulled or does not start.
pub static IMAGE_UNAVAILABLE: Cause = Cause {
    code: "TIM-K105",
    name: "image_unavailable",
    reason: "ImageUnavailable",
    what: "An image of a node's pod cannot be pulled or fails to start.",
    why: "The image name or tag is wrong, or the registry denies access.",
    meaning: "Nodes on the previous image keep running.",
    remedy: "correct spec.image, spec.imagePullSecrets, or the image in spec.pod.overlay",
    severity: Severity::Retried,
};

/// A node finds no place in the Kubernetes cluster.
pub static UNSCHEDULABLE: Cause = Cause {
    code: "TIM-K106",
    name: "node_unschedulable",
    reason: "NodeUnschedulable",
    what: "A pod cannot be scheduled.",
    why: "No Kubernetes node can provide the requested resources or volume.",
    meaning: "Other nodes keep running. The pod starts when capacity is available.",
    remedy: "add Kubernetes nodes, or lower spec.pod.resources",
    severity: Severity::Retried,
};

/// A Secret with additions to the configuration does not exist.
pub static CONFIG_SECRET_MISSING: Cause = Cause {
    code: "TIM-K107",
    name: "config_secret_missing",
    reason: "ConfigSecretMissing",
    what: "A configuration Secret or its key is missing.",
    why: "spec.config.secretRefs refers to a Secret or key that does not exist.",
    meaning: "Running nodes are unaffected. Scale-out and updates resume once the Secret exists.",
    remedy: "create the Secret, or remove it from spec.config.secretRefs",
    severity: Severity::Retried,
};

/// The Secret with the storage key is gone.
pub static STORAGE_KEY_MISSING: Cause = Cause {
    code: "TIM-K108",
    name: "storage_key_missing",
    reason: "StorageKeyMissing",
    what: "The storage key Secret is missing.",
    why: "The Secret was deleted. The operator never regenerates it, because a new key cannot decrypt existing data.",
    meaning: "Running nodes keep using the loaded key. No nodes are added or replaced.",
    remedy: "restore the Secret from a backup",
    severity: Severity::Stays,
};

/// The API server refuses a write of the operator.
pub static REFUSED: Cause = Cause {
    code: "TIM-K109",
    name: "api_server_refused",
    reason: "Refused",
    what: "The Kubernetes API server rejected a write by the operator.",
    why: "The write violates an admission policy, quota or validation rule.",
    meaning: "Earlier changes remain in effect. The operator retries.",
    remedy: "fix the quota, policy or spec named in the API server's error",
    severity: Severity::Retried,
};

/// A node's volume cannot be expanded.
pub static VOLUME_NOT_EXPANDED: Cause = Cause {
    code: "TIM-K110",
    name: "volume_not_expanded",
    reason: "VolumeNotExpanded",
    what: "A volume cannot be expanded to spec.storage.size.",
    why: "The StorageClass does not allow expansion, a quota is exhausted, or the storage provider failed.",
    meaning: "The volume keeps its size. Scaling and updates continue, and the operator retries.",
    remedy: "allow the expansion, or set spec.storage.size back to status.storageSize",
    severity: Severity::Retried,
};

/// Kubernetes refuses to create a node's pod or volume claim.
pub static POD_REFUSED: Cause = Cause {
    code: "TIM-K111",
    name: "pod_refused",
    reason: "PodRefused",
    what: "Kubernetes refuses to create a pod or its volume claim.",
    why: "The pod violates a ResourceQuota, LimitRange, Pod Security Standard or admission policy.",
    meaning: "Other nodes keep running. The StatefulSet controller retries.",
    remedy: "change spec.pod, or the quota or policy named in the message",
    severity: Severity::Retried,
};

/// A pod was not created, or did not start, in time.
pub static PROGRESS_DEADLINE: Cause = Cause {
    code: "TIM-K112",
    name: "progress_deadline_exceeded",
    reason: "ProgressDeadlineExceeded",
    what: "A pod was not created or did not start within 60 seconds.",
    why: "Common causes are a volume that cannot be mounted, a slow image pull and an init container that does not finish.",
    meaning: "Other nodes keep running. A rolling update waits for this pod.",
    remedy: "run kubectl describe on the pod, or on the StatefulSet if the pod does not exist",
    severity: Severity::Retried,
};

/// A container of a node's pod exits or cannot be created.
pub static CONTAINER_FAILING: Cause = Cause {
    code: "TIM-K113",
    name: "container_failing",
    reason: "ContainerFailing",
    what: "A container in a node's pod exits repeatedly or cannot be created.",
    why: "The container ran out of memory, crashed, or refers to a missing Secret or ConfigMap.",
    meaning: "Other nodes keep running. A rolling update waits for this pod.",
    remedy: "read kubectl logs --previous and kubectl describe for the pod",
    severity: Severity::Retried,
};

/// The Secret that the data centres share is missing or incomplete.
pub static DATA_CENTER_SECRET_UNUSABLE: Cause = Cause {
    code: "TIM-K114",
    name: "data_center_secret_unusable",
    reason: "DataCenterSecretUnusable",
    what: "The Secret of spec.dataCenter.secretRef cannot be used.",
    why: "It does not exist, or storage.key or link.key is missing or is not 32 bytes in base64.",
    meaning: "Running nodes are unaffected. No nodes are added or replaced.",
    remedy: "apply the output of tim secret datacenters in every data centre",
    severity: Severity::Retried,
};

/// The shared Secret has a different storage key than the cluster.
pub static STORAGE_KEY_DIFFERS: Cause = Cause {
    code: "TIM-K115",
    name: "storage_key_differs",
    reason: "StorageKeyDiffers",
    what: "The Secret of spec.dataCenter.secretRef has a different storage key than this cluster.",
    why: "The Secret was generated without --cluster, or this cluster was first created without spec.dataCenter.",
    meaning: "The cluster keeps its key and its data. No nodes are added or replaced.",
    remedy: "for the first data centre, apply the output of tim secret datacenters --cluster NAME everywhere; any other must be recreated with empty databases and without its Secret NAME-storage",
    severity: Severity::Stays,
};

/// Replication to another data centre is interrupted or delayed.
pub static DATA_CENTER_NOT_IN_SYNC: Cause = Cause {
    code: "TIM-K116",
    name: "data_center_not_in_sync",
    reason: "DataCenterNotInSync",
    what: "Another data centre is unreachable, behind or still joining.",
    why: "It is stopped, the link is cut or slow, or the handshake was refused.",
    meaning: "Chat continues here. Messages for that data centre are stored and sent when it is connected.",
    remedy: "run tim status in both data centres; if the other one is destroyed, set retired: true on its member",
    severity: Severity::Retried,
};

/// The storage key cannot be rotated.
pub static ROTATION_REFUSED: Cause = Cause {
    code: "TIM-K117",
    name: "rotation_refused",
    reason: "RotationRefused",
    what: "The storage key cannot be rotated.",
    why: "The requested generation is invalid, the operator does not manage the Secret, or the cluster's feature level is too low.",
    meaning: "No key was added. The cluster continues with its current key.",
    remedy: "correct what the message names, or remove the annotation timcluster.io/storage-key-generation",
    severity: Severity::Stays,
};

/// The federation key is lost, malformed or replaced.
pub static FEDERATION_KEY_UNUSABLE: Cause = Cause {
    code: "TIM-K118",
    name: "federation_key_unusable",
    reason: "FederationKeyUnusable",
    what: "The Secret NAME-federation does not hold the cluster's key.",
    why: "It was deleted or edited. The operator never regenerates it, because users' host records name the ID that derives from it.",
    meaning: "Running nodes keep using the loaded key. No nodes are added or replaced.",
    remedy: "restore the Secret from a backup; to accept a new ID, remove spec.federation and add it again, after which each user must run tim network join --only",
    severity: Severity::Stays,
};

/// The cluster's directory has no peer.
pub static FEDERATION_NOT_CONNECTED: Cause = Cause {
    code: "TIM-K119",
    name: "federation_not_connected",
    reason: "FederationNotConnected",
    what: "The cluster is not connected to the directory of its network.",
    why: "No bootstrap peer is reachable or permitted, the load balancer is pending, or this is the network's first cluster.",
    meaning: "Local chat and established conversations continue. Addresses cannot be published, or found without an invitation.",
    remedy: "check spec.federation.bootstrap, network, allow, deny and privateNetworks on both sides, and that the advertised directory address is reachable",
    severity: Severity::Retried,
};

/// The Secret of spec.storageKeySecretRef cannot be used.
pub static PROVIDED_KEY_UNUSABLE: Cause = Cause {
    code: "TIM-K120",
    name: "provided_key_unusable",
    reason: "StorageKeyUnusable",
    what: "The Secret of spec.storageKeySecretRef cannot be used.",
    why: "It does not exist yet, lacks the key, or a line is not 32 bytes in base64.",
    meaning: "Running nodes are unaffected. No nodes are added or replaced, and the operator generates no key.",
    remedy: "create the Secret, or check the secret manager that provides it",
    severity: Severity::Retried,
};

/// The HTTPRoute of spec.httpRoute cannot be created.
pub static GATEWAY_API_MISSING: Cause = Cause {
    code: "TIM-K121",
    name: "gateway_api_missing",
    reason: "GatewayApiMissing",
    what: "The HTTPRoute of spec.httpRoute cannot be created.",
    why: "The Gateway API CRDs (gateway.networking.k8s.io/v1) are not installed.",
    meaning: "The nodes run without the route. The operator retries.",
    remedy: "install the Gateway API CRDs, or use spec.ingress",
    severity: Severity::Retried,
};

/// The canary of a rolling update has failed.
pub static CANARY_FAILED: Cause = Cause {
    code: "TIM-K122",
    name: "canary_failed",
    reason: "CanaryFailed",
    what: "The canary of a rolling update has failed.",
    why: "During its soak time the first updated node became unready or restarted, or too many messages failed.",
    meaning: "The update has stopped, and no nodes are added. The canary keeps the new revision.",
    remedy: "revert or correct the spec; to continue anyway, set the annotation timcluster.io/promote to status.updateRevision",
    severity: Severity::Stays,
};

/// A pod is still Terminating 30 seconds after its grace period.
pub static POD_STUCK: Cause = Cause {
    code: "TIM-K123",
    name: "pod_stuck_terminating",
    reason: "PodStuckTerminating",
    what: "A pod is still Terminating 30 seconds after its grace period.",
    why: "Its machine is down or cut off from the API server, or a finalizer holds the pod.",
    meaning: "The other nodes keep serving, and scaling continues. A rolling update waits while the spec needs this node.",
    remedy: "restore the machine; if it is down for good, run kubectl tim replace NODE --force, or kubectl delete pod NODE --force to keep the volume",
    severity: Severity::Stays,
};

/// A step of the operator has waited beyond its deadline.
pub static WAIT_EXCEEDED: Cause = Cause {
    code: "TIM-K124",
    name: "wait_exceeded",
    reason: "WaitExceeded",
    what: "A step of the operator has waited beyond its deadline.",
    why: "The message and status.waits name what it waits for.",
    meaning: "The operator keeps waiting and forces nothing.",
    remedy: "follow the remedy in the message",
    severity: Severity::Stays,
};

/// A node and its volume cannot be replaced.
pub static REPLACEMENT_REFUSED: Cause = Cause {
    code: "TIM-K125",
    name: "replacement_refused",
    reason: "ReplacementRefused",
    what: "A node and its volume cannot be replaced.",
    why: "The volume holds a SQLite database or the only copy of the control group, or the request is invalid.",
    meaning: "Nothing was deleted.",
    remedy: "correct what the message names, or remove the annotation timcluster.io/replace",
    severity: Severity::Stays,
};

/// Every cause of this class, by number.
pub(crate) static ALL: &[&Cause] = &[
    &API_UNREACHABLE,
    &CRD_MISSING,
    &FORBIDDEN,
    &NAME_TAKEN,
    &IMAGE_UNAVAILABLE,
    &UNSCHEDULABLE,
    &CONFIG_SECRET_MISSING,
    &STORAGE_KEY_MISSING,
    &REFUSED,
    &VOLUME_NOT_EXPANDED,
    &POD_REFUSED,
    &PROGRESS_DEADLINE,
    &CONTAINER_FAILING,
    &DATA_CENTER_SECRET_UNUSABLE,
    &STORAGE_KEY_DIFFERS,
    &DATA_CENTER_NOT_IN_SYNC,
    &ROTATION_REFUSED,
    &FEDERATION_KEY_UNUSABLE,
    &FEDERATION_NOT_CONNECTED,
    &PROVIDED_KEY_UNUSABLE,
    &GATEWAY_API_MISSING,
    &CANARY_FAILED,
    &POD_STUCK,
    &WAIT_EXCEEDED,
    &REPLACEMENT_REFUSED,
];
