//! A cluster's conditions. Flux and Argo CD read Ready, Reconciling and Stalled; the others are for administrators.

use jiff::SignedDuration;
use tim_catalogue::Report;
use tim_crds::{Condition, cluster::Range};

use super::Picture;
use crate::{
    cluster::{
        certificates, facts, federation,
        layout::State,
        problems::{Area, NODES_CREATED, Problem},
    },
    condition::{Judgement, merge},
    observed::{Node, RepartitionSummary, ReportedRange},
};

/// An unready node younger than this counts as starting, not failing.
const STARTING: SignedDuration = SignedDuration::from_secs(60);

pub(super) fn of(picture: &Picture<'_>, before: &[Condition]) -> Vec<Condition> {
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
    judgements.extend(picture.work.backup.health.clone());
    judgements.extend(crate::cluster::backup::restore_condition(picture.observed));
    judgements.extend(super::data_centers::in_sync(picture.observed));
    judgements.extend(federation::connected(picture.observed));
    merge(
        before,
        judgements,
        picture.observed.cluster.metadata.generation,
        picture.observed.now,
    )
}

fn ready(picture: &Picture<'_>) -> Judgement {
    if picture.intent.deleting {
        return Judgement::no("Ready", "Deleting", "the cluster is being deleted");
    }
    if let Some(problem) = first_problem(picture) {
        return Judgement::because("Ready", "False", &problem.report);
    }
    match (picture.settled, picture.intent.replicas) {
        (true, 0) => Judgement::yes("Ready", "Stopped", "replicas is 0; data is kept"),
        (true, _) if !facts::has_leader(picture.observed) => {
            Judgement::no("Ready", "ElectingLeader", "waiting for a control group leader")
        }
        (true, wanted) => Judgement::yes("Ready", "AllNodesServe", format!("{wanted} nodes are ready")),
        (false, _) => Judgement::no(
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

fn available(picture: &Picture<'_>) -> Judgement {
    if picture.healthy > 0 {
        Judgement::yes("Available", "NodesServe", "clients can connect")
    } else if picture.intent.replicas == 0 {
        Judgement::no("Available", "Stopped", "replicas is 0; data is kept")
    } else {
        Judgement::no("Available", "NoNodeServes", "no node is ready")
    }
}

fn progressing(type_: &'static str, picture: &Picture<'_>) -> Judgement {
    if picture.intent.paused {
        return Judgement::no(
            type_,
            "Paused",
            "reconciliation is paused by the annotation timcluster.io/pause",
        );
    }
    if picture.problems.iter().any(Problem::stays) {
        return Judgement::no(
            type_,
            "Blocked",
            "reconciliation is blocked until the error is fixed",
        );
    }
    if let Some(report) = &picture.work.deferred {
        return Judgement::because(type_, "True", report);
    }
    if let Some(hold) = picture
        .work
        .rollout
        .hold
        .as_ref()
        .filter(|_| picture.work.focus.is_none())
    {
        return Judgement::yes(type_, hold.reason, &hold.message);
    }
    let electing = picture.healthy > 0 && picture.problems.is_empty() && !facts::has_leader(picture.observed);
    let starting = picture
        .observed
        .nodes
        .iter()
        .any(|node| !facts::is_healthy(node) && is_starting(picture, node));
    let stalled = picture.problems.iter().any(|problem| problem.stalls);
    let missing = !stalled && !facts::missing_ordinals(picture.observed, picture.intent).is_empty();
    let moving =
        !picture.actions.is_empty() || picture.work.focus.is_some() || starting || missing || electing;
    let superfluous = picture
        .observed
        .nodes
        .iter()
        .any(|node| !facts::is_wanted(picture.intent, node));
    let waiting = !stalled && (superfluous || picture.work.replacement.is_some());
    if moving || waiting || picture.intent.deleting {
        Judgement::yes(type_, "Working", "reconciliation is in progress")
    } else if stalled {
        Judgement::no(
            type_,
            "Stalled",
            "part of the spec cannot be applied; see the Stalled condition",
        )
    } else {
        Judgement::no(type_, "Idle", "no changes in progress")
    }
}

fn degraded(picture: &Picture<'_>) -> Judgement {
    if let Some(problem) = first_problem(picture) {
        return Judgement::because("Degraded", "True", &problem.report);
    }
    let failing = picture.observed.nodes.iter().find(|node| {
        facts::is_wanted(picture.intent, node)
            && !facts::is_healthy(node)
            && !is_starting(picture, node)
            && picture
                .work
                .focus
                .as_ref()
                .is_none_or(|focus| focus.uid != node.uid)
            && !facts::is_draining(node)
            && node.phase != crate::observed::NodePhase::Terminating
    });
    match failing {
        Some(node) => {
            let observed = format!("{} is not ready", node.name);
            let report = Report::new(&tim_catalogue::node::NODE_UNREACHABLE, observed);
            Judgement::because("Degraded", "True", &report)
        }
        None => Judgement::no("Degraded", "AsExpected", "no problems detected"),
    }
}

fn reconciled(picture: &Picture<'_>) -> Judgement {
    if let Some(problem) = picture.problems.iter().find(|problem| problem.blocks) {
        return Judgement::because("Reconciled", "False", &problem.report);
    }
    let mut failed = picture.observed.kubernetes.failed.iter();
    if let Some(report) = failed.find_map(|failed| failed.report.as_ref()) {
        return Judgement::because("Reconciled", "False", report);
    }
    if let Some(problem) = picture.problems.iter().find(|problem| problem.stalls) {
        return Judgement::because("Reconciled", "False", &problem.report);
    }
    if picture.intent.paused {
        return Judgement::unknown(
            "Reconciled",
            "Paused",
            "reconciliation is paused by the annotation timcluster.io/pause",
        );
    }
    if picture.settled && picture.actions.is_empty() {
        Judgement::yes("Reconciled", "UpToDate", "objects and nodes match the spec")
    } else {
        Judgement::no(
            "Reconciled",
            "Working",
            "updating objects and nodes to match the spec",
        )
    }
}

fn nodes_created(picture: &Picture<'_>) -> Judgement {
    if facts::uncreated(picture.observed, picture.intent).is_empty() {
        Judgement::yes(NODES_CREATED, "NonePending", "no node is waiting to be created")
    } else {
        Judgement::no(NODES_CREATED, "Creating", "a node is waiting to be created")
    }
}

fn databases_ready(picture: &Picture<'_>) -> Judgement {
    let type_ = "DatabasesReady";
    if let Some(problem) = picture
        .problems
        .iter()
        .find(|problem| problem.area == Area::Databases)
    {
        return Judgement::because(type_, "False", &problem.report);
    }
    if picture.healthy > 0 {
        Judgement::yes(type_, "Reachable", "all databases are reachable")
    } else {
        Judgement::unknown(type_, "NotAsked", "no node is ready to report database health")
    }
}

fn certificates_valid(picture: &Picture<'_>) -> Judgement {
    let type_ = "CertificatesValid";
    let issued = |problem: &&Problem| problem.area == Area::Certificates;
    if let Some(problem) = picture.problems.iter().find(issued) {
        return Judgement::because(type_, "False", &problem.report);
    }
    let held = &picture.observed.secrets.certificates;
    for name in certificates::holders(picture.observed, picture.intent) {
        match held.get(&name) {
            None => return Judgement::no(type_, "Missing", format!("{name} has no certificate yet")),
            Some(certificate) if certificate.not_after <= picture.observed.now => {
                let report = Report::new(
                    &tim_catalogue::node::CERTIFICATE_EXPIRED,
                    format!("the certificate of {name} has expired"),
                );
                return Judgement::because(type_, "False", &report);
            }
            Some(_) => {}
        }
    }
    Judgement::yes(type_, "Valid", "all certificates are valid")
}

fn layout_differs(picture: &Picture<'_>) -> Judgement {
    let type_ = "LayoutDiffers";
    let mut wanted: Vec<&Range> = picture.observed.cluster.spec.partitioning.layout.iter().collect();
    wanted.sort_by_key(|range| range.from);
    let state = &picture.work.layout.state;
    let Some(report) =
        facts::best_map_report(picture.observed).filter(|_| !matches!(state, State::MapUnknown))
    else {
        return Judgement::unknown(type_, "MapUnknown", "no node has reported its partition map");
    };
    if wanted.is_empty() {
        return Judgement::no(type_, "NoLayout", "the spec has no layout");
    }
    let same = wanted.len() == report.ranges.len()
        && wanted
            .iter()
            .zip(&report.ranges)
            .all(|(wanted, present)| wanted.from == present.from && wanted.database == present.database);
    if matches!(state, State::Reached) || same && matches!(state, State::Manual) {
        return Judgement::no(type_, "Same", "the partition map matches the layout");
    }
    match state {
        State::Converging(message) => return Judgement::yes(type_, "Converging", message),
        State::Halted(report) => return Judgement::because(type_, "True", report),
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
    Judgement::yes(type_, "MapDiffers", message)
}

fn repartitioning(picture: &Picture<'_>) -> Judgement {
    let active = picture
        .observed
        .repartitions
        .iter()
        .find(|repartition| repartition.started);
    match active {
        Some(RepartitionSummary {
            name,
            awaits: Some(awaits),
            ..
        }) => Judgement::yes(
            "Repartitioning",
            "OnHold",
            format!("waiting for {name}{}", awaits.explanation()),
        ),
        Some(repartition) => Judgement::yes(
            "Repartitioning",
            "Moving",
            format!("{} is moving data", repartition.name),
        ),
        None => Judgement::no("Repartitioning", "None", "no data is being moved"),
    }
}

fn paused(picture: &Picture<'_>) -> Judgement {
    if picture.intent.paused {
        Judgement::yes(
            "Paused",
            "Annotation",
            "reconciliation is paused by the annotation timcluster.io/pause",
        )
    } else {
        Judgement::no("Paused", "NotPaused", "reconciliation is not paused")
    }
}

fn stalled(picture: &Picture<'_>) -> Judgement {
    let problem = picture.problems.iter().find(|problem| problem.stalls);
    match (problem, &picture.work.layout.state) {
        (Some(Problem { report, .. }), _) | (None, State::Halted(report)) => {
            Judgement::because("Stalled", "True", report)
        }
        (None, _) => Judgement::no("Stalled", "NotStalled", "no action is required"),
    }
}

fn first_problem<'a>(picture: &Picture<'a>) -> Option<&'a Problem> {
    picture.problems.first()
}

fn is_starting(picture: &Picture<'_>, node: &Node) -> bool {
    node.trouble.is_none() && picture.observed.now.duration_since(node.created) < STARTING
}
