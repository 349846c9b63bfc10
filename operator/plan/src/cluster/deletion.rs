//! Cluster deletion: stops the nodes, keeps what the spec retains, and removes the finalizer by a deadline at the
//! latest.

use jiff::SignedDuration;
use tim_crds::cluster::RetainPolicy;

use super::has_finalizer;
use crate::{
    action::{Action, SecretKind},
    intent::Intent,
    observed::Observed,
};

/// Seconds beyond the drain timeout and grace period after which the finalizer is removed even if objects remain.
const SLACK_SECONDS: i64 = 60;

/// Plans the next steps of the deletion.
pub(super) fn plan(observed: &Observed, _intent: &Intent) -> Vec<Action> {
    if !has_finalizer(observed) {
        return Vec::new();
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
    // Everything else is owned by the TimCluster and garbage-collected. The storage key deliberately has no owner. It
    // is deleted with the volumes only if they hold all data: declared databases remain, and are unreadable without it.
    let spec = &observed.cluster.spec;
    let only_volumes = spec.databases.is_empty()
        && observed
            .databases
            .keys()
            .all(|name| name == crate::names::ONLY_DATABASE);
    // The policy may never have reached a claim, as in a paused or stopped cluster.
    let volume_stays = observed
        .volumes
        .values()
        .any(|volume| volume.retained && !volume.deleting);
    let nothing_stays = spec.storage.retain.when_deleted == RetainPolicy::Delete
        && only_volumes
        && !volume_stays
        && !super::backup::needs_key(&observed.cluster);
    let is_provided =
        |kind: &SecretKind| *kind == SecretKind::Storage && spec.storage_key_secret_ref.is_some();
    let keys = SecretKind::RETAINED.into_iter().filter(|kind| !is_provided(kind));
    let obsolete = keys.filter(|kind| nothing_stays && observed.secrets.present.contains(kind));
    actions.extend(obsolete.map(Action::DeleteSecret));
    actions.push(Action::RemoveFinalizer);
    actions
}

fn is_overdue(observed: &Observed) -> bool {
    let spec = &observed.cluster.spec;
    let limit = SignedDuration::from_secs(spec.pod.termination_grace_period_seconds + SLACK_SECONDS);
    let since = observed.cluster.metadata.deletion_timestamp.as_ref();
    since.is_some_and(|since| observed.now.duration_since(since.0) >= limit)
}
