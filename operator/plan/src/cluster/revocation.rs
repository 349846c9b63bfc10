//! Writes the files that end access on running pods, and reports the access that remains.

use tim_catalogue::{Report, kubernetes_rollout::REVOCATION_PENDING};
use tim_crds::Condition;

use crate::{
    access,
    action::{Action, ObjectId},
    condition::{ConditionUpdate, merge},
    intent::Intent,
    names,
    observed::Observed,
};

fn write_store(intent: &Intent) -> Action {
    Action::ApplyObject(ObjectId::new("Secret", names::last_working_secret(&intent.name)))
}

/// Puts the writes before all other actions, so that neither a pause nor a failed action holds them back.
pub(super) fn plan(observed: &Observed, intent: &Intent, actions: &mut Vec<Action>) {
    if intent.deleting || crate::adoption::other_cluster_id(observed).is_some() {
        return;
    }
    // It has `federation.allow` and `federation.deny`.
    let federation = ObjectId::new("Secret", names::federation_settings_secret(&intent.name));
    let mut writes = Vec::new();
    super::objects(observed, intent, &mut writes);
    writes.retain(|action| {
        observed.access.is_due && *action == write_store(intent)
            || !observed.nodes.is_empty() && matches!(action, Action::ApplyObject(id) if *id == federation)
    });
    actions.retain(|action| !writes.contains(action));
    actions.splice(0..0, writes);
}

/// Reports removed access that still works after the `feasible` actions.
pub(super) fn pending(observed: &Observed, intent: &Intent, feasible: &[Action]) -> Option<Report> {
    if intent.deleting || observed.nodes.is_empty() {
        return None;
    }
    if observed.access.is_due && !feasible.contains(&write_store(intent)) {
        let store = names::last_working_secret(&intent.name);
        let detail = format!(
            "outdated nodes still accept their previous credentials, because the operator cannot write Secret {store}"
        );
        return Some(Report::new(&REVOCATION_PENDING, detail));
    }
    observed.access.pending.clone()
}

/// The condition exists only while it is true. No other depends on it.
pub(super) fn condition(observed: &Observed, pending: Option<&Report>) -> Option<Condition> {
    let update = ConditionUpdate::because(access::CONDITION, "True", pending?);
    let before = observed
        .cluster
        .status
        .as_ref()
        .map(|status| status.conditions.as_slice());
    merge(
        before.unwrap_or_default(),
        vec![update],
        observed.cluster.metadata.generation,
        observed.now,
    )
    .pop()
}
