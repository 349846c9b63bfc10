//! Cluster deletion. The garbage collector deletes everything but the retained keys, which have no owner. A
//! cluster has a finalizer only if those keys must be deleted too, so most deletions need no operator.

use jiff::SignedDuration;
use tim_crds::{cluster::RetainPolicy, labels};

use crate::{
    action::{Action, SecretKind},
    names,
    observed::Observed,
};

/// Seconds beyond the drain timeout and grace period after which the finalizer is removed even if objects
/// remain.
const SLACK_SECONDS: i64 = 60;
/// Kubernetes' finalizer during a deletion with `--cascade=orphan`.
const ORPHAN_FINALIZER: &str = "orphan";

/// Adds or removes the finalizer of a cluster that is not being deleted.
pub(super) fn finalizer(observed: &Observed) -> Option<Action> {
    let is_needed = !disposable_keys(observed).is_empty();
    if is_needed == has_finalizer(observed, labels::FINALIZER) {
        None
    } else if is_needed {
        Some(Action::AddFinalizer)
    } else {
        Some(Action::RemoveFinalizer)
    }
}

/// Plans the next steps of the deletion: stops the nodes, deletes the keys, and removes the finalizer.
pub(super) fn plan(observed: &Observed) -> Vec<Action> {
    if !has_finalizer(observed, labels::FINALIZER) {
        return Vec::new();
    }
    if leaves_orphans(observed) {
        return vec![Action::RemoveFinalizer];
    }
    let mut actions = Vec::new();
    if let Some(workload) = &observed.workload
        && workload.owned
        && !workload.deleting
    {
        actions.push(Action::DeleteWorkload {
            uid: workload.uid.clone(),
        });
    }
    let stopped =
        observed.nodes.is_empty() && observed.workload.as_ref().is_none_or(|workload| !workload.owned);
    if !stopped && !is_overdue(observed) {
        return actions;
    }
    // The policy may never have reached a claim, as in a paused or stopped cluster.
    let volume_stays = observed
        .volumes
        .values()
        .any(|volume| volume.retained && !volume.deleting);
    let keys = disposable_keys(observed).into_iter();
    let obsolete = keys.filter(|kind| !volume_stays && observed.secrets.present.contains(kind));
    actions.extend(obsolete.map(Action::DeleteSecret));
    actions.push(Action::RemoveFinalizer);
    actions
}

/// Returns the keys that are deleted with the volumes. Those must hold all data: declared databases and
/// backups remain, and are unreadable without the storage key. The CA and the admin token last as long as it.
fn disposable_keys(observed: &Observed) -> Vec<SecretKind> {
    let spec = &observed.cluster.spec;
    let nothing_stays = spec.storage.retain.when_deleted == RetainPolicy::Delete
        && spec.databases.is_empty()
        && spec.managed_databases.is_none()
        && observed.databases.keys().all(|name| name == names::ONLY_DATABASE)
        && !super::backup::needs_key(&observed.cluster);
    let mut keys = Vec::new();
    if nothing_stays && spec.storage_key_secret_ref.is_none() {
        keys.extend([
            SecretKind::Storage,
            SecretKind::Authority,
            SecretKind::Administrator,
        ]);
    }
    if nothing_stays && spec.federation.is_some() {
        keys.push(SecretKind::Federation);
    }
    keys
}

/// Returns whether the cluster's objects outlive it. The garbage collector removes their owner references and
/// then its own finalizer, so the operator may see either sign.
fn leaves_orphans(observed: &Observed) -> bool {
    let kubernetes = &observed.kubernetes;
    has_finalizer(observed, ORPHAN_FINALIZER)
        || kubernetes.adoption.workload_is_orphaned
        || observed.workload.is_none() && !kubernetes.orphaned_secrets.is_empty()
}

fn has_finalizer(observed: &Observed, name: &str) -> bool {
    let mut all = observed.cluster.metadata.finalizers.iter().flatten();
    all.any(|finalizer| finalizer == name)
}

fn is_overdue(observed: &Observed) -> bool {
    let spec = &observed.cluster.spec;
    let limit = SignedDuration::from_secs(spec.pod.termination_grace_period_seconds + SLACK_SECONDS);
    let since = observed.cluster.metadata.deletion_timestamp.as_ref();
    since.is_some_and(|since| observed.now.duration_since(since.0) >= limit)
}
