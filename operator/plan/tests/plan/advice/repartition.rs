//! The problems of a TimRepartition.

use serde_json::json;
use tim_crds::{
    TimRepartition,
    repartition::{Operation, RepartitionPhase as Phase, Rollback},
};
use tim_plan::{
    condition::is_true,
    observed::{NodeReport, RepartitionSummary},
    repartition::{Action, Observed, OperationLookup, OperationReport, plan},
};
use tim_proto::control::v1::RewindStatus;

use super::{Case, Subject, case, run_all};
use crate::model::running;

const HALF: u32 = 524_288;

pub(super) struct Request {
    observed: Observed,
    has_started: bool,
}

impl Request {
    /// Replaces the object, because its operation cannot be changed.
    fn ask(&mut self, operation: Operation) {
        let spec = json!({"clusterRef": {"name": "chat"}, "operation": operation});
        self.observed.repartition = TimRepartition::new("request", serde_json::from_value(spec).unwrap());
        self.observed.known = OperationLookup::Nothing;
    }

    fn ask_for_a_valid_split(&mut self) {
        self.ask(Operation::split(0, 1_024, "d1"));
    }

    fn change_nodes(&mut self, change: impl Fn(&mut NodeReport)) {
        self.observed
            .nodes
            .iter_mut()
            .for_each(|(_, report)| change(report));
    }

    /// Ends whatever is wrong with the cluster, and keeps the object with its status.
    fn repair_cluster(&mut self) {
        self.observed = Observed {
            repartition: self.observed.repartition.clone(),
            ..Self::healthy().observed
        };
    }
}

impl Subject for Request {
    fn healthy() -> Self {
        let cluster = running();
        let nodes = cluster.nodes.into_iter();
        let nodes: Vec<_> = nodes.map(|node| (node.name, node.report.unwrap())).collect();
        let observed = Observed {
            now: cluster.now,
            repartition: TimRepartition::new("request", Default::default()),
            cluster: Some(cluster.cluster),
            ranges: nodes[0].1.ranges.clone(),
            others: Vec::new(),
            known: OperationLookup::Nothing,
            refusal: None,
            nodes,
        };
        let mut request = Self {
            observed,
            has_started: false,
        };
        request.ask_for_a_valid_split();
        request
    }

    fn step(&mut self) -> String {
        let planned = plan(&self.observed);
        let mut actions = planned.actions.iter();
        self.has_started = actions.any(|action| matches!(action, Action::Start(_)))
            && !is_true(&planned.status.conditions, "Waiting");
        let told = json!(planned.status).to_string();
        self.observed.repartition.status = Some(planned.status);
        told
    }

    fn has_result(&self) -> bool {
        self.has_started
    }
}

fn of_the_request() -> Vec<Case<Request>> {
    vec![
        case(
            "TIM-R101",
            "choose an empty database from spec.databases",
            |request| request.ask(Operation::split(0, 1_024, "typo")),
            Request::ask_for_a_valid_split,
        ),
        case(
            "TIM-R102",
            "choose a slot inside the range",
            |request| request.ask(Operation::split(0, HALF, "d1")),
            Request::ask_for_a_valid_split,
        ),
        case(
            "TIM-R110",
            "request a split",
            |request| request.ask(Operation::default()),
            Request::ask_for_a_valid_split,
        ),
        case(
            "TIM-R116",
            "use the first slot of a range",
            |request| request.ask(Operation::move_to(HALF + 1, "d0")),
            |request| request.ask(Operation::move_to(HALF, "d0")),
        ),
        case(
            "TIM-R117",
            "merge the next range into this one",
            |request| request.ask(Operation::merge(0)),
            |request| request.ask(Operation::merge(HALF)),
        ),
        case(
            "TIM-R119",
            "move the range back",
            |request| {
                request.ask(Operation::move_to(HALF, "d1"));
                request.observed.repartition.spec.rollback = Some(Rollback {
                    window_seconds: 60,
                    requested: true,
                });
                let report = OperationReport {
                    phase: Phase::Completed,
                    ..OperationReport::default()
                };
                request.observed.known = OperationLookup::Report(Box::new(report));
            },
            |request| request.ask(Operation::move_to(HALF, "d0")),
        ),
    ]
}

fn of_the_cluster() -> Vec<Case<Request>> {
    let repaired = |code, advice, cause: fn(&mut Request)| case(code, advice, cause, Request::repair_cluster);
    vec![
        repaired("TIM-R103", "wait for the running repartition", |request| {
            request.observed.others = vec![RepartitionSummary {
                started: true,
                ..RepartitionSummary::default()
            }];
        }),
        repaired("TIM-R106", "restore access to the target database", |request| {
            request.change_nodes(|report| report.open_databases = vec!["d0".into()]);
        }),
        repaired(
            "TIM-R133",
            "meet the condition that the message names",
            |request| {
                let leader = &mut request.observed.nodes[0].1;
                leader.leader = true;
                leader.open_databases = vec!["d1".into()];
            },
        ),
        repaired("TIM-R108", "check the running repartition", |request| {
            request.observed.refusal = Some(("a newer code".into(), "details".into()));
        }),
        repaired("TIM-S248", "set acceptCommitLoss: true", |request| {
            request.observed.refusal = Some(("TIM-S248".into(), "database d1: fsync = off".into()));
        }),
        repaired("TIM-R109", "create the TimCluster", |request| {
            request.observed.cluster = None
        }),
        repaired("TIM-R112", "complete or revert the rolling update", |request| {
            request.observed.nodes[0].1.version = "newer".into()
        }),
        repaired("TIM-N104", "check the log", |request| {
            request.observed.known = OperationLookup::Silence
        }),
        repaired("TIM-N111", "whether the quorum is lost", |request| {
            request.change_nodes(|report| report.knows_leader = false)
        }),
        repaired("TIM-S170", "wait for the repair", |request| {
            request.change_nodes(|report| report.rewind = Some(RewindStatus::default()));
        }),
    ]
}

pub(super) fn cases() -> Vec<Case<Request>> {
    of_the_request().into_iter().chain(of_the_cluster()).collect()
}

#[test]
fn advice_on_a_repartition_leads_to_its_start() {
    run_all(&cases());
}
