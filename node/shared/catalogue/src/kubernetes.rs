//! Class K: Kubernetes.

use crate::cause::causes;

causes! {
    API_UNREACHABLE = "TIM-K101" {
        name: "api_server_unreachable",
        reason: "ApiServerUnreachable",
        what: "The Kubernetes API server is unreachable.",
        why: "The server is down, the kubeconfig has the wrong address, or a proxy refuses the connection.",
        meaning: "Running nodes are unaffected.",
        remedy: "check the connection with kubectl version",
        severity: Retried,
    }

    CRD_MISSING = "TIM-K102" {
        name: "crd_missing",
        reason: "CrdMissing",
        what: "The timcluster.io CRDs are not installed.",
        why: "The chart is not installed, or was installed with crds.install=false.",
        meaning: "The operator waits until the CRDs exist.",
        remedy: "kubectl apply --server-side -f crds/yaml",
        severity: Retried,
    }

    FORBIDDEN = "TIM-K103" {
        name: "forbidden",
        reason: "Forbidden",
        what: "The Kubernetes account lacks a required permission.",
        why: "RBAC denies the verb on the resource.",
        meaning: "The object is unchanged. The operator retries.",
        remedy: "grant the missing RBAC permission",
        severity: Retried,
    }

    NAME_TAKEN = "TIM-K104" {
        name: "name_taken",
        reason: "NameTaken",
        what: "An object with the same name already exists.",
        why: "The object is not controlled by this TimCluster.",
        meaning: "The object is unchanged. Reconciliation is blocked until the conflict is resolved.",
        remedy: "delete or rename that object",
        severity: Stays,
    }

    IMAGE_UNAVAILABLE = "TIM-K105" {
        name: "image_unavailable",
        reason: "ImageUnavailable",
        what: "An image of a node's pod cannot be pulled or fails to start.",
        why: "The image name or tag is wrong, or the registry denies access.",
        meaning: "Nodes on the previous image keep running.",
        remedy: "correct spec.image, spec.imagePullSecrets, or the image in spec.pod.overlay",
        severity: Retried,
    }

    UNSCHEDULABLE = "TIM-K106" {
        name: "node_unschedulable",
        reason: "NodeUnschedulable",
        what: "A pod cannot be scheduled.",
        why: "No Kubernetes node can provide the requested resources or volume.",
        meaning: "Other nodes keep running. The pod starts when capacity is available.",
        remedy: "add Kubernetes nodes, or lower spec.pod.resources; for a database, change spec.managedDatabases.podOverlay",
        severity: Retried,
    }

    CONFIG_SECRET_MISSING = "TIM-K107" {
        name: "config_secret_missing",
        reason: "ConfigSecretMissing",
        what: "A configuration Secret or its key is missing.",
        why: "spec.config.secretRefs refers to a Secret or key that does not exist.",
        meaning: "Running nodes are unaffected. Scale-out and updates resume once the Secret exists.",
        remedy: "create the Secret, or remove it from spec.config.secretRefs",
        severity: Retried,
    }

    STORAGE_KEY_MISSING = "TIM-K108" {
        name: "storage_key_missing",
        reason: "StorageKeyMissing",
        what: "The storage key Secret is missing.",
        why: "The Secret was deleted. The operator never regenerates it, because a new key cannot decrypt existing data.",
        meaning: "Running nodes keep using the loaded key, and pods that restart or are added need the copy in the Secret NAME-last-working. Updates wait.",
        remedy: "restart no pod, and recreate the Secret from that copy, a running pod or a backup; see docs/how-to/recover.md",
        severity: Stays,
    }

    REFUSED = "TIM-K109" {
        name: "api_server_refused",
        reason: "Refused",
        what: "The Kubernetes API server rejected a write by the operator.",
        why: "The write violates an admission policy, quota or validation rule.",
        meaning: "Earlier changes remain in effect. The operator retries.",
        remedy: "fix the quota, policy or spec named in the API server's error",
        severity: Retried,
    }

    VOLUME_NOT_EXPANDED = "TIM-K110" {
        name: "volume_not_expanded",
        reason: "VolumeNotExpanded",
        what: "The volume of a node or of an evaluation database cannot be expanded.",
        why: "The StorageClass does not allow expansion, a quota is exhausted, or the storage provider failed.",
        meaning: "The volume keeps its size. Scaling and updates continue, and the operator retries.",
        remedy: "allow the expansion, or set spec.storage.size back to status.storageSize; for a database, lower spec.managedDatabases.capacity",
        severity: Retried,
    }

    POD_REFUSED = "TIM-K111" {
        name: "pod_refused",
        reason: "PodRefused",
        what: "Kubernetes refuses to create a pod or its volume claim.",
        why: "The pod violates a ResourceQuota, LimitRange, Pod Security Standard or admission policy.",
        meaning: "Other nodes keep running. The StatefulSet controller retries.",
        remedy: "change spec.pod, or the quota or policy named in the message; for a database, change spec.managedDatabases",
        severity: Retried,
    }

    PROGRESS_DEADLINE = "TIM-K112" {
        name: "progress_deadline_exceeded",
        reason: "ProgressDeadlineExceeded",
        what: "A pod was not created or did not start within 60 seconds.",
        why: "Common causes are a volume that cannot be mounted, a slow image pull and an init container that does not finish.",
        meaning: "Other nodes keep running. A rolling update waits for this pod.",
        remedy: "run kubectl describe on the pod, or on the StatefulSet if the pod does not exist",
        severity: Retried,
    }

    CONTAINER_FAILING = "TIM-K113" {
        name: "container_failing",
        reason: "ContainerFailing",
        what: "A container in the pod of a node or of an evaluation database exits repeatedly or cannot be created.",
        why: "The container ran out of memory, crashed, or refers to a missing Secret or ConfigMap.",
        meaning: "Other nodes keep running. A rolling update waits for this pod.",
        remedy: "read kubectl logs --previous and kubectl describe for the pod",
        severity: Retried,
    }

    DATA_CENTER_SECRET_UNUSABLE = "TIM-K114" {
        name: "data_center_secret_unusable",
        reason: "DataCenterSecretUnusable",
        what: "The Secret of spec.dataCenter.secretRef cannot be used.",
        why: "It does not exist, or storage.key or link.key is missing or is not 32 bytes in base64.",
        meaning: "Running nodes are unaffected. Updates wait.",
        remedy: "apply the output of tim secret datacenters in every data centre",
        severity: Retried,
    }

    STORAGE_KEY_DIFFERS = "TIM-K115" {
        name: "storage_key_differs",
        reason: "StorageKeyDiffers",
        what: "The Secret of spec.dataCenter.secretRef has a different storage key than this cluster.",
        why: "The Secret was generated without --cluster, or this cluster was first created without spec.dataCenter.",
        meaning: "The cluster keeps its key and its data. Updates wait.",
        remedy: "for the first data centre, apply the output of tim secret datacenters --cluster NAME everywhere; any other must be recreated with empty databases and without its Secret NAME-storage",
        severity: Stays,
    }

    DATA_CENTER_NOT_IN_SYNC = "TIM-K116" {
        name: "data_center_not_in_sync",
        reason: "DataCenterNotInSync",
        what: "Another data centre is unreachable, behind or still joining.",
        why: "It is stopped, the link is cut or slow, or the handshake was refused.",
        meaning: "Chat continues here. Messages for that data centre are stored and sent when it is connected.",
        remedy: "run tim status in both data centres; if the other one is destroyed, set retired: true on its member",
        severity: Retried,
    }

    ROTATION_REFUSED = "TIM-K117" {
        name: "rotation_refused",
        reason: "RotationRefused",
        what: "The storage key cannot be rotated.",
        why: "The requested generation is invalid, or the operator does not manage the Secret.",
        meaning: "No key was added. The cluster continues with its current key.",
        remedy: "correct what the message names, or remove the annotation timcluster.io/storage-key-generation",
        severity: Stays,
    }

    FEDERATION_KEY_UNUSABLE = "TIM-K118" {
        name: "federation_key_unusable",
        reason: "FederationKeyUnusable",
        what: "The Secret NAME-federation does not hold the cluster's key.",
        why: "It was deleted or edited. The operator never regenerates it, because users' host records name the ID that derives from it.",
        meaning: "Running nodes keep using the loaded key. Updates wait.",
        remedy: "restore the Secret from a backup; to accept a new ID, remove spec.federation and add it again, after which each user must run tim network join --only",
        severity: Stays,
    }

    FEDERATION_NOT_CONNECTED = "TIM-K119" {
        name: "federation_not_connected",
        reason: "FederationNotConnected",
        what: "The cluster is not connected to the directory of its network.",
        why: "No bootstrap peer is reachable or permitted, the load balancer is pending, or this is the network's first cluster.",
        meaning: "Local chat and established conversations continue. Addresses cannot be published, or found without an invitation.",
        remedy: "check spec.federation.bootstrap, network, allow, deny and privateNetworks on both sides, and that the advertised directory address is reachable",
        severity: Retried,
    }

    PROVIDED_KEY_UNUSABLE = "TIM-K120" {
        name: "provided_key_unusable",
        reason: "StorageKeyUnusable",
        what: "The Secret of spec.storageKeySecretRef cannot be used.",
        why: "It does not exist yet, lacks the key, or a line is not 32 bytes in base64.",
        meaning: "Running nodes are unaffected. Updates wait, and the operator generates no key.",
        remedy: "create the Secret, for example with kubectl tim prepare, or check the secret manager that provides it",
        severity: Retried,
    }

    GATEWAY_API_MISSING = "TIM-K121" {
        name: "gateway_api_missing",
        reason: "GatewayApiMissing",
        what: "The HTTPRoute of spec.httpRoute cannot be created.",
        why: "The Gateway API CRDs (gateway.networking.k8s.io/v1) are not installed.",
        meaning: "The nodes run without the route. The operator retries.",
        remedy: "install the Gateway API CRDs, or use spec.ingress",
        severity: Retried,
    }

    CANARY_FAILED = "TIM-K122" {
        name: "canary_failed",
        reason: "CanaryFailed",
        what: "The canary of a rolling update has failed.",
        why: "During its soak time the first updated node became unready, restarted or kept reporting a problem that the other nodes do not have, or too many messages, logins or requests failed.",
        meaning: "The update has stopped. On Kubernetes, added nodes get the last working revision. The canary keeps the new revision.",
        remedy: "revert or correct the spec; to continue anyway, set the annotation timcluster.io/promote to status.updateRevision",
        severity: Stays,
    }

    POD_STUCK = "TIM-K123" {
        name: "pod_stuck_terminating",
        reason: "PodStuckTerminating",
        what: "A pod is still Terminating 30 seconds after its grace period.",
        why: "Its machine is down or cut off from the API server, or a finalizer holds the pod.",
        meaning: "The other nodes keep serving, and scaling continues. A rolling update waits while the spec needs this node.",
        remedy: "restore the machine; if it is down for good, run kubectl tim replace NODE --force, or kubectl delete pod NODE --force to keep the volume",
        severity: Stays,
    }

    WAIT_EXCEEDED = "TIM-K124" {
        name: "wait_exceeded",
        reason: "WaitExceeded",
        what: "A step of the operator has waited beyond its deadline.",
        why: "The message and status.waits name what it waits for.",
        meaning: "The operator keeps waiting and forces nothing.",
        remedy: "follow the remedy in the message",
        severity: Stays,
    }

    REPLACEMENT_REFUSED = "TIM-K125" {
        name: "replacement_refused",
        reason: "ReplacementRefused",
        what: "A node and its volume cannot be replaced.",
        why: "The volume holds a SQLite database or the only copy of the control group, or the request is invalid.",
        meaning: "Nothing was deleted.",
        remedy: "correct what the message names, or remove the annotation timcluster.io/replace",
        severity: Stays,
    }

    OTHER_CLUSTER_ID = "TIM-K126" {
        name: "objects_of_other_cluster_id",
        reason: "OtherClusterId",
        what: "The existing StatefulSet or pods have another cluster ID than the TimCluster.",
        why: "They were restored into another namespace, which changes the default ID, or the TimCluster was recreated with another clusterId.",
        meaning: "The operator changes nothing. The pods keep their ID, and may be serving from the original databases.",
        remedy: "to keep the data, delete the TimCluster with --cascade=orphan and create it with the spec.clusterId in the message; for a separate cluster, give it its own databases and delete the StatefulSet and its volume claims",
        severity: Stays,
    }
}
