//! Labels, annotations and names shared by the operator and the CLI.

/// Recommended label for the application name; always [`NAME`].
pub const LABEL_NAME: &str = "app.kubernetes.io/name";
/// Value of [`LABEL_NAME`] on everything that belongs to a TimCluster.
pub const NAME: &str = "tim";
/// Recommended label: the name of the TimCluster.
pub const LABEL_INSTANCE: &str = "app.kubernetes.io/instance";
/// Recommended label: the tool that manages the object.
pub const LABEL_MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Value of [`LABEL_MANAGED_BY`], and the field manager of owned objects.
pub const MANAGER: &str = "tim-operator";
/// Field manager of status writes.
pub const STATUS_MANAGER: &str = "tim-operator-status";
/// Field manager of the `tim` CLI.
pub const USER_MANAGER: &str = "tim";
/// Recommended label: the object's role in the cluster.
pub const LABEL_COMPONENT: &str = "app.kubernetes.io/component";
/// Label on pods: the revision (image and configuration) that they were created with.
pub const LABEL_REVISION: &str = "timcluster.io/revision";
/// Label on the TimRepartitions that the operator creates in Declarative mode: the number of the step.
pub const LABEL_LAYOUT_STEP: &str = "timcluster.io/layout-step";
/// Label on scheduled TimBackups: the UID of their TimCluster. Retention deletes no backup without it.
pub const LABEL_SCHEDULED_BY: &str = "timcluster.io/scheduled-by";
/// Label on the objects of managed databases: the cluster's ID, by which a recreated TimCluster adopts them.
pub const LABEL_CLUSTER_ID: &str = "timcluster.io/cluster-id";
/// Label on the objects of a managed database: its name in the partition map.
pub const LABEL_DATABASE: &str = "timcluster.io/database";
/// Label that a database class has its controller put on volume claims: the name of the database's object.
pub const LABEL_VOLUME_OF: &str = "timcluster.io/volume-of";
/// Label on a managed database that holds no data of the cluster; always `true`.
pub const LABEL_RETIRED: &str = "timcluster.io/retired";

/// On a managed database: the value of `$(TIM_DATABASE_ID)` in its template.
pub const ANNOTATION_DATABASE_ID: &str = "timcluster.io/database-id";
/// On a managed database: the kinds of its companions.
pub const ANNOTATION_COMPANIONS: &str = "timcluster.io/companions";
/// On a managed database: when the operator last changed it.
pub const ANNOTATION_UPDATED: &str = "timcluster.io/updated";
/// On owned objects: hash of the desired object, so that an unchanged one is not written again.
pub const ANNOTATION_DESIRED: &str = "timcluster.io/desired-hash";
/// On the StatefulSet: the default image the cluster was created with, used while `spec.image` is absent.
pub const ANNOTATION_DEFAULT_IMAGE: &str = "timcluster.io/default-image";
/// On generated objects: the keys taken from `spec.commonMetadata`, so that they can be removed again.
pub const ANNOTATION_COMMON_KEYS: &str = "timcluster.io/common-metadata";
/// On pods: the zone of the pod's Kubernetes node, or `-` if it has none.
pub const ANNOTATION_ZONE: &str = "timcluster.io/zone";
/// On TimBackups: the name in the bucket, so that an object that is recreated without its status finds its
/// backup.
pub const ANNOTATION_BACKUP_NAME: &str = "timcluster.io/backup-name";
/// On TimRepartitions: the operation's ID and result, so that an object that is recreated without its status
/// does not run again.
pub const ANNOTATION_OPERATION: &str = "timcluster.io/operation";
/// Set by `tim backup verify`: the newest storage key of which it has seen a copy outside Kubernetes.
pub const ANNOTATION_SAVED_KEY: &str = "timcluster.io/saved-key";
/// On a completed TimBackup: each new value requests one verification.
pub const ANNOTATION_VERIFY: &str = "timcluster.io/verify";
/// On the StatefulSet: `status.restoredFrom`, so that a TimCluster that adopts it does not restore again.
pub const ANNOTATION_RESTORED_FROM: &str = "timcluster.io/restored-from";
/// On pods: the container that `kubectl logs` and `kubectl exec` select.
pub const ANNOTATION_DEFAULT_CONTAINER: &str = "kubectl.kubernetes.io/default-container";
/// Set by the user: `"true"` stops all of the operator's writes except to the status.
pub const ANNOTATION_PAUSE: &str = "timcluster.io/pause";
/// Set by the user: changing the value triggers a rolling restart.
pub const ANNOTATION_RESTART: &str = "timcluster.io/restart";
/// Set by the user: a revision whose rolling update continues regardless of its canary.
pub const ANNOTATION_PROMOTE: &str = "timcluster.io/promote";
/// Set by `tim replace` or the user: `NODE/UID` or `NODE/UID/force`, with the UID of the node's volume claim.
pub const ANNOTATION_REPLACE: &str = "timcluster.io/replace";
/// Set by `tim refill` or the user: `DATABASE/ID`. Each new ID has a missing managed database created again.
pub const ANNOTATION_RECREATE: &str = "timcluster.io/recreate";
/// Set by `tim rotate` or the user: the operator appends storage keys until there are this many.
pub const ANNOTATION_STORAGE_KEY: &str = "timcluster.io/storage-key-generation";
/// On the storage key's Secret, or on the CA's if that key is provided: the ID of the cluster, which has held
/// data. An administrator removes it to start with empty databases.
pub const ANNOTATION_HELD_DATA: &str = "timcluster.io/held-data";
/// Set by `tim recover`: [`RECOVER`] or [`RECOVER_FORCE`]. The operator forwards it to a node once and
/// removes it.
pub const ANNOTATION_RECOVER: &str = "timcluster.io/recover";
/// Value of [`ANNOTATION_RECOVER`]: recover only if the quorum is provably lost.
pub const RECOVER: &str = "true";
/// Value of [`ANNOTATION_RECOVER`]: treat unreachable voters as lost.
pub const RECOVER_FORCE: &str = "force";
/// Set by the operator: [`RECOVERED`], or an error code, a space and the details.
pub const ANNOTATION_RECOVER_RESULT: &str = "timcluster.io/recover-result";
/// Value of [`ANNOTATION_RECOVER_RESULT`] on success.
pub const RECOVERED: &str = "recovered";
/// Set to `true` by `tim rebalance`. The operator forwards it to a node once and removes it.
pub const ANNOTATION_REBALANCE: &str = "timcluster.io/rebalance";
/// Set by the operator: [`REBALANCE_STARTED`], or an error code, a space and the details.
pub const ANNOTATION_REBALANCE_RESULT: &str = "timcluster.io/rebalance-result";
/// Value of [`ANNOTATION_REBALANCE_RESULT`] on success.
pub const REBALANCE_STARTED: &str = "started";

/// A one-off request that the operator forwards from an annotation to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodeRequest {
    /// The annotation with the request.
    pub annotation: &'static str,
    /// The annotation with the result.
    pub result: &'static str,
    /// The result on success.
    pub success: &'static str,
}

/// The request of `tim recover`.
pub const RECOVER_REQUEST: NodeRequest = NodeRequest {
    annotation: ANNOTATION_RECOVER,
    result: ANNOTATION_RECOVER_RESULT,
    success: RECOVERED,
};
/// The request of `tim rebalance`.
pub const REBALANCE_REQUEST: NodeRequest = NodeRequest {
    annotation: ANNOTATION_REBALANCE,
    result: ANNOTATION_REBALANCE_RESULT,
    success: REBALANCE_STARTED,
};
/// The request of `tim switchover`. Its value is `DATABASE/SECONDS`.
pub const SWITCHOVER_REQUEST: NodeRequest = NodeRequest {
    annotation: "timcluster.io/switchover",
    result: "timcluster.io/switchover-result",
    success: "announced",
};
/// The request of `tim takeover`. Its value is the TimCluster's UID, so that it has no effect in a copied
/// manifest.
pub const TAKEOVER_REQUEST: NodeRequest = NodeRequest {
    annotation: "timcluster.io/takeover",
    result: "timcluster.io/takeover-result",
    success: "done",
};

/// Finalizer of TimClusters and TimRepartitions.
pub const FINALIZER: &str = "timcluster.io/finalizer";
