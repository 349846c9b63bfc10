//! A cluster's conditions. Flux reads Ready, Reconciling and Stalled, and `charts/argocd` also Degraded and
//! Paused.

use tim_catalogue::{Report, storage};
use tim_crds::{
    Condition,
    cluster::{BalanceState, Range},
};

use super::StatusInputs;
use crate::{
    cluster::{
        certificates, facts, federation,
        layout::State,
        problems::{Area, NODES_CREATED, Problem, of_action},
    },
    condition::{ConditionUpdate, merge},
    observed::{Node, NodePhase, RepartitionSummary, ReportedRange},
};

/// The reason while the pods are not added, because the data is still in SQLite.
const MOVING_DATA: &str = "MovingData";
/// The reason while a managed database applies an update.
const UPDATING_DATABASE: &str = "UpdatingDatabase";

pub(super) fn of(picture: &StatusInputs<'_>, before: &[Condition]) -> Vec<Condition> {
    let mut judgements = vec![
        ready(picture),
        available(picture),
        progressing("Progressing", picture),
        degraded(picture),
        reconciled(picture),
        nodes_created(picture),
        databases_ready(picture),
        certificates_valid(picture),
        layout_differs(picture),
        repartitioning(picture),
        paused(picture),
        progressing("Reconciling", picture),
        stalled(picture),
    ];
    judgements.extend(picture.work.rollout.conditions());
    judgements.extend(super::unused::condition(picture.observed));
    judgements.extend(crate::cluster::host::condition(
        picture.observed,
        picture.problems,
    ));
    judgements.extend(picture.work.backup.health.clone());
    judgements.extend(crate::cluster::backup::restore_condition(picture.observed));
    judgements.extend(super::data_centers::in_sync(picture.observed));
    judgements.extend(federation::connected(picture.observed));
    judgements.extend(federation::partners_ready(picture.observed));
    judgements.extend(super::production::condition(picture));
    merge(
        before,
        judgements,
        picture.observed.cluster.metadata.generation,
        picture.observed.now,
    )
}

fn ready(picture: &StatusInputs<'_>) -> ConditionUpdate {
    if picture.intent.deleting {
        return ConditionUpdate::no("Ready", "Deleting", "the cluster is being deleted");
    }
    if let Some(problem) = first_problem(picture) {
        return ConditionUpdate::because("Ready", "False", &problem.report);
    }
    if let Some(reason) = &picture.deferred_pods {
        return ConditionUpdate::no("Ready", MOVING_DATA, reason);
    }
    if let Some(reason) = &picture.work.managed.updating {
        return ConditionUpdate::no("Ready", UPDATING_DATABASE, reason);
    }
    match (picture.settled, picture.intent.replicas) {
        (true, 0) => ConditionUpdate::yes("Ready", "Stopped", "replicas is 0; data is kept"),
        (true, _) if !facts::has_leader(picture.observed) => {
            ConditionUpdate::no("Ready", "ElectingLeader", "waiting for a control group leader")
        }
        (true, wanted) => ConditionUpdate::yes("Ready", "AllNodesServe", format!("{wanted} nodes are ready")),
        (false, _) => ConditionUpdate::no(
            "Ready",
            "NotAllNodesServe",
            picture
                .work
                .rollout
                .hold
                .as_ref()
                .map_or("waiting for all nodes to become ready", |hold| {
                    hold.message.as_str()
                }),
        ),
    }
}

fn available(picture: &StatusInputs<'_>) -> ConditionUpdate {
    let mut nodes = picture.observed.nodes.iter();
    if picture.healthy > 0 && facts::awaits_replay_everywhere(picture.observed) {
        let report = match nodes.find_map(facts::replay_obstacle) {
            Some(details) => Report::new(&storage::WITHDRAWALS_INCOMPLETE, details),
            None => Report::new(
                &storage::REPLAY_PENDING,
                "no client is admitted until the withdrawal log is replayed",
            ),
        };
        ConditionUpdate::because("Available", "False", &report)
    } else if let Some(outage) = facts::total_database_outage(picture.observed) {
        let cause = tim_catalogue::find(&outage.code).unwrap_or(&storage::UNREACHABLE);
        ConditionUpdate::because("Available", "False", &Report::new(cause, &outage.details))
    } else if picture.healthy > 0 {
        let message = if nodes.any(|node| facts::replay_obstacle(node).is_some()) {
            "nodes are serving, but the rewound databases admit no client; see the Stalled condition"
        } else {
            "clients can connect"
        };
        ConditionUpdate::yes("Available", "NodesServe", message)
    } else if picture.intent.replicas == 0 {
        ConditionUpdate::no("Available", "Stopped", "replicas is 0; data is kept")
    } else if let Some(node) = nodes.find(|node| facts::is_ready_without_report(node)) {
        ConditionUpdate::because("Available", "Unknown", &unhealthy(node))
    } else {
        ConditionUpdate::no("Available", "NoNodeServes", "no node is ready")
    }
}

fn progressing(type_: &'static str, picture: &StatusInputs<'_>) -> ConditionUpdate {
    if picture.intent.paused {
        return ConditionUpdate::no(
            type_,
            "Paused",
            "reconciliation is paused by the annotation timcluster.io/pause",
        );
    }
    if picture.problems.iter().any(Problem::stays) {
        return ConditionUpdate::no(
            type_,
            "Blocked",
            "reconciliation is blocked until the error is fixed",
        );
    }
    if let Some(report) = &picture.work.deferred {
        return ConditionUpdate::because(type_, "True", report);
    }
    if let Some(hold) = picture
        .work
        .rollout
        .hold
        .as_ref()
        .filter(|_| picture.work.focus.is_none())
    {
        return ConditionUpdate::yes(type_, hold.reason, &hold.message);
    }
    if let Some(reason) = &picture.deferred_pods
        && !matches!(picture.work.layout.state, State::Halted(_))
    {
        return ConditionUpdate::yes(type_, MOVING_DATA, reason);
    }
    let electing = picture.healthy > 0 && picture.problems.is_empty() && !facts::has_leader(picture.observed);
    let starting = picture
        .observed
        .nodes
        .iter()
        .any(|node| !facts::is_healthy(node) && facts::is_starting(picture.observed, node));
    let stalled = picture.problems.iter().any(|problem| problem.stalls);
    if let Some(reason) = &picture.work.layout.growth
        && !stalled
    {
        return ConditionUpdate::yes(type_, "Growing", reason);
    }
    if let Some(reason) = &picture.work.managed.updating
        && !stalled
    {
        return ConditionUpdate::yes(type_, UPDATING_DATABASE, reason);
    }
    let missing = !stalled && !facts::missing_ordinals(picture.observed, picture.intent).is_empty();
    let moving =
        !picture.actions.is_empty() || picture.work.focus.is_some() || starting || missing || electing;
    let leaving = picture
        .observed
        .nodes
        .iter()
        .any(|node| !facts::is_wanted(picture.intent, node) || node.phase == NodePhase::Terminating);
    let waiting = !stalled && (leaving || picture.work.replacement.is_some());
    if moving || waiting || picture.intent.deleting {
        ConditionUpdate::yes(type_, "Working", "reconciliation is in progress")
    } else if stalled {
        ConditionUpdate::no(
            type_,
            "Stalled",
            "part of the spec cannot be applied; see the Stalled condition",
        )
    } else {
        ConditionUpdate::no(type_, "Idle", "no changes in progress")
    }
}

fn degraded(picture: &StatusInputs<'_>) -> ConditionUpdate {
    if let Some(problem) = first_problem(picture) {
        return ConditionUpdate::because("Degraded", "True", &problem.report);
    }
    let failing = picture.observed.nodes.iter().find(|node| {
        facts::is_wanted(picture.intent, node)
            && facts::is_failing(picture.observed, node)
            && picture
                .work
                .focus
                .as_ref()
                .is_none_or(|focus| focus.uid != node.uid)
    });
    match failing {
        Some(node) => ConditionUpdate::because("Degraded", "True", &unhealthy(node)),
        None => ConditionUpdate::no("Degraded", "AsExpected", "no problems detected"),
    }
}

fn unhealthy(node: &Node) -> Report {
    let observed = if facts::is_ready_without_report(node) {
        format!("{} is ready but does not respond to the operator", node.name)
    } else {
        format!("{} is not ready", node.name)
    };
    Report::new(&tim_catalogue::node::NODE_UNREACHABLE, observed)
}

fn reconciled(picture: &StatusInputs<'_>) -> ConditionUpdate {
    if let Some(problem) = picture.problems.iter().find(|problem| problem.blocks) {
        return ConditionUpdate::because("Reconciled", "False", &problem.report);
    }
    let mut failed = picture.observed.kubernetes.failed.iter();
    if let Some(report) = failed.find_map(|failed| of_action(picture.observed, failed)) {
        return ConditionUpdate::because("Reconciled", "False", &report);
    }
    if let Some(problem) = picture.problems.iter().find(|problem| problem.stalls) {
        return ConditionUpdate::because("Reconciled", "False", &problem.report);
    }
    if picture.intent.paused {
        return ConditionUpdate::unknown(
            "Reconciled",
            "Paused",
            "reconciliation is paused by the annotation timcluster.io/pause",
        );
    }
    if picture.settled && picture.actions.is_empty() && picture.deferred_pods.is_none() {
        ConditionUpdate::yes("Reconciled", "UpToDate", "objects and nodes match the spec")
    } else {
        ConditionUpdate::no(
            "Reconciled",
            "Working",
            "updating objects and nodes to match the spec",
        )
    }
}

fn nodes_created(picture: &StatusInputs<'_>) -> ConditionUpdate {
    if facts::uncreated(picture.observed, picture.intent).is_empty() {
        ConditionUpdate::yes(NODES_CREATED, "NonePending", "no node is waiting to be created")
    } else {
        ConditionUpdate::no(NODES_CREATED, "Creating", "a node is waiting to be created")
    }
}

fn databases_ready(picture: &StatusInputs<'_>) -> ConditionUpdate {
    let type_ = "DatabasesReady";
    if let Some(problem) = picture
        .problems
        .iter()
        .find(|problem| problem.area == Area::Databases)
    {
        return ConditionUpdate::because(type_, "False", &problem.report);
    }
    if picture.healthy > 0 {
        ConditionUpdate::yes(type_, "Reachable", "all databases are reachable")
    } else {
        ConditionUpdate::unknown(type_, "NotAsked", "no node is ready to report database health")
    }
}

fn certificates_valid(picture: &StatusInputs<'_>) -> ConditionUpdate {
    let type_ = "CertificatesValid";
    let issued = |problem: &&Problem| problem.area == Area::Certificates;
    if let Some(problem) = picture.problems.iter().find(issued) {
        return ConditionUpdate::because(type_, "False", &problem.report);
    }
    let held = &picture.observed.secrets.certificates;
    for name in certificates::holders(picture.observed, picture.intent) {
        match held.get(&name) {
            None => return ConditionUpdate::no(type_, "Missing", format!("{name} has no certificate yet")),
            Some(certificate) if certificate.not_after <= picture.observed.now => {
                let report = Report::new(
                    &tim_catalogue::node::CERTIFICATE_EXPIRED,
                    format!("the certificate of {name} has expired"),
                );
                return ConditionUpdate::because(type_, "False", &report);
            }
            Some(_) => {}
        }
    }
    ConditionUpdate::yes(type_, "Valid", "all certificates are valid")
}

fn layout_differs(picture: &StatusInputs<'_>) -> ConditionUpdate {
    let type_ = "LayoutDiffers";
    let mut wanted: Vec<&Range> = picture.observed.cluster.spec.partitioning.layout.iter().collect();
    wanted.sort_by_key(|range| range.from);
    let state = &picture.work.layout.state;
    let Some(report) =
        facts::best_map_report(picture.observed).filter(|_| !matches!(state, State::MapUnknown))
    else {
        return ConditionUpdate::unknown(type_, "MapUnknown", "no node has reported its partition map");
    };
    if let Some(balance) = &picture.work.layout.balance {
        let reason = format!("{:?}", balance.state);
        return match balance.state {
            BalanceState::Measuring => ConditionUpdate::unknown(type_, &reason, &balance.message),
            _ if balance.plan.is_some() => ConditionUpdate::yes(type_, &reason, &balance.message),
            _ => ConditionUpdate::no(type_, &reason, &balance.message),
        };
    }
    if wanted.is_empty() && matches!(state, State::Manual) {
        return ConditionUpdate::no(type_, "NoLayout", "the spec has no layout");
    }
    let same = wanted.len() == report.ranges.len()
        && wanted
            .iter()
            .zip(&report.ranges)
            .all(|(wanted, present)| wanted.from == present.from && wanted.database == present.database);
    if matches!(state, State::Reached) || same && matches!(state, State::Manual) {
        return ConditionUpdate::no(type_, "Same", "the partition map matches the layout");
    }
    match state {
        State::Converging(message) | State::Delayed(message) => {
            return ConditionUpdate::yes(type_, "Converging", message);
        }
        State::Halted(report) => return ConditionUpdate::because(type_, "True", report),
        State::Manual | State::MapUnknown | State::Reached => {}
    }
    let message = format!(
        "spec: {}; nodes: {}. The layout applies only at creation; use a TimRepartition to move data",
        wanted
            .iter()
            .map(|range| format!("{}→{}", range.from, range.database))
            .collect::<Vec<_>>()
            .join(" "),
        report
            .ranges
            .iter()
            .map(|ReportedRange { from, database, .. }| format!("{from}→{database}"))
            .collect::<Vec<_>>()
            .join(" "),
    );
    ConditionUpdate::yes(type_, "MapDiffers", message)
}

fn repartitioning(picture: &StatusInputs<'_>) -> ConditionUpdate {
    let type_ = "Repartitioning";
    let all = picture.observed.repartitions.iter();
    let mut started = all.filter(|repartition| repartition.started);
    if let Some(moving) = started.clone().find(|other| other.describe_delay().is_none()) {
        return ConditionUpdate::yes(type_, "Moving", format!("{} is moving data", moving.name));
    }
    match started.find_map(RepartitionSummary::describe_delay) {
        Some(delay) => ConditionUpdate::yes(type_, "OnHold", delay),
        None => ConditionUpdate::no(type_, "None", "no data is being moved"),
    }
}

fn paused(picture: &StatusInputs<'_>) -> ConditionUpdate {
    if picture.intent.paused {
        ConditionUpdate::yes(
            "Paused",
            "Annotation",
            "reconciliation is paused by the annotation timcluster.io/pause",
        )
    } else {
        ConditionUpdate::no("Paused", "NotPaused", "reconciliation is not paused")
    }
}

fn stalled(picture: &StatusInputs<'_>) -> ConditionUpdate {
    let problem = picture.problems.iter().find(|problem| problem.stalls);
    match (problem, &picture.work.layout.state) {
        (Some(Problem { report, .. }), _) | (None, State::Halted(report)) => {
            ConditionUpdate::because("Stalled", "True", report)
        }
        (None, _) => match &picture.work.layout.failing {
            Some(report) => ConditionUpdate::because("Stalled", "True", report),
            None => ConditionUpdate::no("Stalled", "NotStalled", "no action is required"),
        },
    }
}

fn first_problem<'a>(picture: &StatusInputs<'a>) -> Option<&'a Problem> {
    picture.problems.first()
}
