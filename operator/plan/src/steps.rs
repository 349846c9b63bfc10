//! Dependencies between the actions of a plan. A failed action holds back only the actions that need it.

use crate::{
    action::{Action, ObjectId, SecretKind},
    managed::Action::WriteLedger,
    names,
    observed::Observed,
};

/// Returns whether the action at `index` needs an earlier one that has failed or is itself held back.
pub fn is_held(observed: &Observed, actions: &[Action], index: usize) -> bool {
    let mut undone: Vec<&Action> = Vec::new();
    let mut held = false;
    for action in actions.iter().take(index + 1) {
        held = undone.iter().any(|earlier| needs(observed, action, earlier));
        if held || has_failed(observed, action) {
            undone.push(action);
        }
    }
    held
}

/// Returns whether the last attempt at `action` failed.
pub fn has_failed(observed: &Observed, action: &Action) -> bool {
    let mut failed = observed.kubernetes.failed.iter();
    failed.any(|failed| is_same(&failed.action, action))
}

/// Returns whether the action at `index` has failed or is held back.
pub fn is_stuck(observed: &Observed, actions: &[Action], index: usize) -> bool {
    let failed = actions
        .get(index)
        .is_some_and(|action| has_failed(observed, action));
    failed || !observed.kubernetes.failed.is_empty() && is_held(observed, actions, index)
}

/// Returns whether two actions are attempts at the same step.
pub fn is_same(left: &Action, right: &Action) -> bool {
    match (left, right) {
        (Action::ApplyWorkload { replicas: left, .. }, Action::ApplyWorkload { replicas: right, .. }) => {
            left == right
        }
        (Action::Drain { uid: left, .. }, Action::Drain { uid: right, .. }) => left == right,
        // A ledger has the times of its changes, which differ between attempts.
        (Action::Database(WriteLedger(_)), Action::Database(WriteLedger(_))) => true,
        _ => left == right,
    }
}

fn needs(observed: &Observed, action: &Action, earlier: &Action) -> bool {
    let name = observed.cluster.metadata.name.as_deref().unwrap_or_default();
    let replicas = u32::try_from(observed.cluster.spec.replicas).unwrap_or(0);
    match (action, earlier) {
        (_, Action::AddFinalizer)
        | (Action::RemoveFinalizer, Action::DeleteSecret(_))
        | (
            Action::IssueCertificates { .. },
            Action::CreateSecret(SecretKind::Authority) | Action::RenewAuthority,
        ) => true,
        (Action::ApplyWorkload { replicas, .. }, _) => {
            let scales_in = observed
                .workload
                .as_ref()
                .is_some_and(|workload| *replicas < workload.replicas);
            match earlier {
                Action::RemoveVoter { .. } => scales_in,
                _ => !scales_in && pods_need(observed, name, earlier),
            }
        }
        (Action::DeleteNode { node, .. }, Action::DeleteVolume { node: of_volume, .. }) => node == of_volume,
        // A node that is replaced before its new template is written would come back unchanged.
        (Action::Drain { node, .. } | Action::DeleteNode { node, .. }, Action::ApplyWorkload { .. }) => {
            names::ordinal(name, node).is_some_and(|ordinal| ordinal < replicas)
        }
        _ => false,
    }
}

/// Returns whether new pods cannot start, or must not start, without `action`.
fn pods_need(observed: &Observed, cluster: &str, action: &Action) -> bool {
    match action {
        Action::CreateSecret(kind) => *kind != SecretKind::Administrator,
        Action::IssueCertificates { nodes, .. } => nodes
            .iter()
            .any(|node| !observed.secrets.certificates.contains_key(node)),
        Action::ApplyObject(id) if observed.present.contains_key(id) => false,
        Action::ApplyObject(ObjectId { kind, name }) => match kind.as_str() {
            "Secret" => *name != names::last_working_secret(cluster),
            "ServiceAccount" => true,
            "Service" => *name == names::nodes_service(cluster),
            // A new cluster is never exposed without the policy that its spec asks for.
            "NetworkPolicy" => observed.workload.is_none(),
            _ => false,
        },
        _ => false,
    }
}
