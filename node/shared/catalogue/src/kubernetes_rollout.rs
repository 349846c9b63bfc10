//! Class K, from 155: rolling updates.

use crate::cause::causes;

causes! {
    CANARY_UNTESTED = "TIM-K155" {
        name: "canary_untested",
        reason: "CanaryUntested",
        what: "The canary of a rolling update had too little traffic to be tested.",
        why: "Its clients sent no message during the soak time, or fewer than spec.rollout.canary.minMessages. Only session rebalancing moves connected clients to it.",
        meaning: "A revision that breaks chat may go unnoticed. The update continues unless minMessages is set.",
        remedy: "send messages through the updated node; to accept the revision untested, set the annotation timcluster.io/promote to status.updateRevision",
        severity: Stays,
    }

    VOLUME_NOT_PROVISIONED = "TIM-K156" {
        name: "volume_not_provisioned",
        reason: "VolumeNotProvisioned",
        what: "The volume claim of a node or of an evaluation database has no volume.",
        why: "Its StorageClass does not exist, there is no default class, or the storage provider cannot create the volume.",
        meaning: "The pod stays Pending. Once the spec changes, the operator replaces the claims that never had a volume.",
        remedy: "correct spec.storage.storageClassName or spec.storage.size; kubectl get storageclass lists the classes",
        severity: Retried,
    }

    SECRET_UNUSABLE = "TIM-K157" {
        name: "secret_unusable",
        reason: "SecretUnusable",
        what: "A Secret that the pods mount is missing, malformed or refused by the nodes.",
        why: "The Secret was deleted or edited, or the spec names the wrong Secret or key.",
        meaning: "Nodes use the last working value of an outbound credential, and retry the new one. Credentials that give access to the cluster have no copy. Updates wait, but scaling continues.",
        remedy: "correct the Secret or the field that the message names",
        severity: Stays,
    }

    REVOCATION_PENDING = "TIM-K162" {
        name: "revocation_pending",
        reason: "RevocationPending",
        what: "Access that was removed or changed may still work on a running node.",
        why: "The node reads that setting only when it starts, as with an environment variable or a subPath mount. Or its version is too old, or the operator cannot write the Secret NAME-last-working.",
        meaning: "The old credential works on that node until the node is replaced.",
        remedy: "end whatever delays the rolling update; if none is due, start one with the annotation timcluster.io/restart",
        severity: Stays,
    }

    POD_UNCHANGED = "TIM-K163" {
        name: "pod_unchanged",
        reason: "PodUnchanged",
        what: "A pod has returned with its old revision three times in a row.",
        why: "An admission webhook or another controller changes the pod or the StatefulSet's template, or a fault comes and goes.",
        meaning: "The operator waits before it deletes the pod again: 1 minute at first, and up to 16 minutes.",
        remedy: "compare the pod's revision label with that of the StatefulSet's template, and stop whatever changes them",
        severity: Stays,
    }
}
