//! Plans the reconciliation of one TimCluster.
//!
//! Actions are in dependency order: Secrets and certificates, objects, the workload, then individual nodes.
//! At most one node is voluntarily disrupted at a time; see `disruption`.

mod backup;
mod balance;
mod certificates;
mod data_intact;
mod deletion;
mod disruption;
mod facts;
mod federation;
mod host;
mod layout;
mod lost;
mod managed;
mod problems;
mod replacement;
mod returns;
mod revocation;
mod rollout;
pub(crate) mod sqlite;
mod startup;
mod status;
mod storage_key;
mod trial;
mod volumes;
mod waits;
mod workload;

use std::time::Duration;

use tim_catalogue::Report;
use tim_crds::TimClusterStatus;

use crate::{
    action::{Action, SecretKind},
    exposure,
    intent::Intent,
    observed::Observed,
    restrictions, steps,
};
pub use data_intact::further_rewind;
pub use disruption::DisruptedNode;
pub(crate) use facts::is_healthy;
use problems::{Area, Problem};
pub use returns::Returns;
pub(crate) use rollout::window::{next_closing, next_opening};
pub(crate) use trial::{FallbackReason, fallback_reason, is_rolled_out};

/// Requeue interval while a change is in progress.
const REQUEUE_BUSY: Duration = Duration::from_secs(1);
/// Requeue interval when idle. Objects are watched, but node status must be polled.
const REQUEUE_IDLE: Duration = Duration::from_secs(10);

/// The result of planning: actions, the new status and the requeue interval.
#[derive(Debug, Clone)]
pub struct Plan {
    /// In execution order. [`steps`] defines which may run after a failure.
    pub actions: Vec<Action>,
    /// The value for `/status`; equal to the current one if nothing has changed.
    pub status: TimClusterStatus,
    /// Current problems, for Events and logs. A message is stable while its cause lasts.
    pub problems: Vec<Report>,
    /// Maximum delay until the next reconciliation.
    pub requeue: Duration,
}

/// The work in progress, from which the status is built.
#[derive(Debug, Default)]
struct Work {
    focus: Option<DisruptedNode>,
    /// Pending waits of the planning steps.
    waits: Vec<waits::Wait>,
    /// The pacing decision from `spec.rollout`.
    rollout: rollout::Outcome,
    /// The requested replacement of a node and its volume.
    replacement: Option<replacement::Replacement>,
    /// Why the rolling update is on hold.
    deferred: Option<Report>,
    /// Progress towards a declared layout.
    layout: layout::Outcome,
    /// The managed databases.
    managed: managed::Outcome,
    /// The backup schedule.
    backup: crate::backup::schedule::Plan,
}

/// Plans one reconciliation.
pub fn plan(observed: &Observed) -> Plan {
    let Some(report) = backup::earlier_nodes(observed) else {
        return plan_with(observed, None);
    };
    // Their partition map must not reach the status.
    let mut own = observed.clone();
    own.nodes.clear();
    own.workload = None;
    Plan {
        actions: Vec::new(),
        ..plan_with(&own, Some(Problem::blocking(Area::Nodes, report)))
    }
}

/// `obstacle` is reported before all other problems.
fn plan_with(observed: &Observed, obstacle: Option<Problem>) -> Plan {
    let intent = Intent::of(observed);
    let observed = &*facts::without_surplus_lost_nodes(observed, &intent);
    let mut managed = managed::plan(observed, &intent);
    let observed = &*managed::without_expected_errors(observed);
    let mut problems = Vec::from_iter(obstacle);
    problems.extend(managed.take_problems(problems::find(observed, &intent)));
    let blocked = problems.iter().any(|problem| problem.blocks);
    let mut work = Work {
        layout: managed.layout(observed, &intent),
        managed,
        rollout: rollout::assess(observed, &intent),
        backup: backup::schedule(observed, &intent),
        ..Work::default()
    };
    let stalling = |report| Problem::stalling(Area::Nodes, report);
    let failure = work.rollout.failure.clone();
    problems.extend(failure.map(|report| stalling(problems::with_changes(observed, report))));
    problems.extend(returns::problem(observed, &intent).map(stalling));
    match replacement::assess(observed, &intent, blocked) {
        Ok(replacement) => work.replacement = replacement,
        // First, because `tim replace` looks for it in the conditions.
        Err(refusal) => problems.insert(0, stalling(refusal)),
    }
    let mut actions = if intent.deleting {
        deletion::plan(observed)
    } else if intent.paused || crate::adoption::other_cluster_id(observed).is_some() {
        Vec::new()
    } else if work.managed.is_founding {
        // The certificate needs no database, and may take as long as the first one.
        let mut actions = Vec::new();
        objects(observed, &intent, &mut actions);
        actions.retain(|action| matches!(action, Action::ApplyObject(id) if id.kind == "Certificate"));
        actions.extend(work.managed.actions.drain(..).map(Action::Database));
        actions
    } else {
        wanted(observed, &intent, &problems, &mut work)
    };
    revocation::plan(observed, &intent, &mut actions);
    actions.retain(|action| match action {
        Action::ApplyObject(id) | Action::RemoveObject(id) => {
            !restrictions::holds_back(&observed.cluster, id) && !exposure::holds_back(&observed.cluster, id)
        }
        _ => true,
    });
    let feasible: Vec<Action> = actions
        .iter()
        .enumerate()
        .filter(|(index, _)| !steps::is_stuck(observed, &actions, *index))
        .map(|(_, action)| action.clone())
        .collect();
    let (waits, overdue) = waits::track(observed, &intent, &work);
    problems.extend(overdue.into_iter().map(stalling));
    problems.extend(
        work.layout
            .full
            .take()
            .filter(|_| !intent.deleting)
            .map(|report| Problem {
                report,
                area: Area::Databases,
                blocks: false,
                stalls: false,
            }),
    );
    let mut status = TimClusterStatus {
        waits,
        ..status::build(observed, &intent, &problems, &work, &feasible)
    };
    status.conditions.extend(data_intact::condition(observed));
    let unrevoked = revocation::pending(observed, &intent, &feasible);
    status
        .conditions
        .extend(revocation::condition(observed, unrevoked.as_ref()));
    let busy = !actions.is_empty() || !work.managed.waits.is_empty() || status::is_busy(&status);
    // An untested canary and a rewind do not degrade the cluster.
    let rewind = data_intact::problem(&status.conditions);
    let reports = problems.into_iter().map(|problem| problem.report);
    let reports = reports.chain(work.layout.uneven).chain(unrevoked);
    Plan {
        actions,
        status,
        problems: reports.chain(work.rollout.untested).chain(rewind).collect(),
        requeue: if busy { REQUEUE_BUSY } else { REQUEUE_IDLE },
    }
}

fn wanted(observed: &Observed, intent: &Intent, problems: &[Problem], work: &mut Work) -> Vec<Action> {
    let mut actions = Vec::from_iter(deletion::finalizer(observed));
    secrets(observed, &mut actions);
    storage_key::plan(observed, &mut actions);
    actions.extend(crate::held_data::plan(observed));
    actions.extend(data_intact::acknowledgement(observed));
    certificates::plan(observed, intent, &mut actions);
    objects(observed, intent, &mut actions);
    metadata(observed, &mut actions);
    volumes::grow(observed, &mut actions);
    let blocked = problems.iter().any(|problem| problem.blocks);
    work.deferred = disruption::deferred(observed, intent);
    let before = actions.len();
    let written = workload::shape(observed, intent, blocked, work, &mut actions);
    // While the template cannot be written no node is replaced, but scale-in continues.
    let stuck = (before..actions.len()).any(|index| {
        matches!(actions[index], Action::ApplyWorkload { .. }) && steps::is_stuck(observed, &actions, index)
    });
    let falls_back = trial::active(observed).is_some();
    disruption::plan(
        observed,
        intent,
        blocked || stuck || falls_back,
        work,
        &mut actions,
    );
    trial::recall(observed, intent, &mut actions);
    replacement::plan(observed, work, &mut actions);
    volumes::replace_unbound(observed, &mut actions);
    workload::remove_lost_voters(observed, intent, work, &mut actions);
    if !written || stuck {
        workload::scale_in(observed, intent, work, &mut actions);
    }
    actions.append(&mut work.layout.actions);
    actions.extend(work.managed.actions.drain(..).map(Action::Database));
    actions.extend(work.backup.actions.drain(..).map(Action::Backup));
    actions
}

fn secrets(observed: &Observed, actions: &mut Vec<Action>) {
    for kind in [
        SecretKind::Cluster,
        SecretKind::Storage,
        SecretKind::Authority,
        SecretKind::Administrator,
        SecretKind::Federation,
    ] {
        let absent = !observed.secrets.present.contains(&kind) && !observed.secrets.foreign.contains(&kind);
        let allowed = match kind {
            // A data centre copies its storage key from the shared Secret.
            SecretKind::Storage => {
                observed.cluster.spec.storage_key_secret_ref.is_none()
                    && observed.cluster.spec.restore.is_none()
                    && !problems::has_been_made(observed)
                    && observed.secrets.data_center_problem.is_none()
            }
            SecretKind::Federation => federation::may_create_key(observed),
            _ => true,
        };
        if absent && allowed {
            actions.push(Action::CreateSecret(kind));
        }
    }
}

fn objects(observed: &Observed, intent: &Intent, actions: &mut Vec<Action>) {
    for (id, hash) in &observed.desired {
        match observed.present.get(id) {
            Some(present) if !present.owned => {}
            Some(present) if present.hash.as_ref() == Some(hash) && !present.drifted => {}
            _ => actions.push(Action::ApplyObject(id.clone())),
        }
    }
    // A pod that is being created may still refer to an earlier configuration.
    let creating = !facts::uncreated(observed, intent).is_empty();
    for (id, present) in &observed.present {
        let is_config = id.kind == "Secret";
        let kept = observed.kubernetes.mounted.contains(id) || is_config && creating;
        if present.owned && !kept && !observed.desired.contains_key(id) {
            actions.push(Action::RemoveObject(id.clone()));
        }
    }
}

fn metadata(observed: &Observed, actions: &mut Vec<Action>) {
    let kubernetes = &observed.kubernetes;
    actions.extend(
        kubernetes
            .without_zone
            .iter()
            .cloned()
            .map(|node| Action::SetZone { node }),
    );
    actions.extend(
        kubernetes
            .orphaned_secrets
            .iter()
            .cloned()
            .map(Action::AdoptSecret),
    );
    actions.extend(
        kubernetes
            .unprotected
            .iter()
            .cloned()
            .map(Action::ProtectFromPruning),
    );
    let outdated = kubernetes.outdated_metadata.iter().cloned();
    actions.extend(outdated.map(Action::SetCommonMetadata));
}
