//! A repartition does not start while the nodes run different versions, an update waits only for a cutover,
//! and neither waits for the other forever.

#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::json;
use tim_crds::{TimRepartition, Time, cluster::ClusterPhase, repartition::RepartitionPhase};
use tim_plan::{
    observed::RepartitionSummary,
    repartition::{self, Action, OperationLookup, OperationReport},
};

use crate::model::{Model, planned_condition};

/// A cluster and a split, each driven by its planner.
struct World {
    model: Model,
    split: TimRepartition,
    known: OperationLookup,
    /// The nodes' response to a request to start.
    refusal: Option<(String, String)>,
}

impl World {
    fn new() -> Self {
        let mut model = Model::chat();
        model.settle();
        let spec = json!({
            "clusterRef": {"name": "chat"},
            "operation": {"split": {"from": 0, "at": [262_144], "targets": [{"database": "d1"}]}},
        });
        let mut split = TimRepartition::new("split", serde_json::from_value(spec).unwrap());
        split.metadata.uid = Some("op-1".into());
        Self {
            model,
            split,
            known: OperationLookup::Nothing,
            refusal: None,
        }
    }

    /// The split is cutting over, and then the image changes.
    fn deferred() -> Self {
        let mut world = Self::new();
        assert!(world.plan_split());
        world.report(RepartitionPhase::CuttingOver, None);
        world.plan_split();
        world.change_image();
        world.run(60);
        world
    }

    fn change_image(&mut self) {
        self.model.edit(|spec| spec.image = Some("tim:2".into()));
    }

    fn report(&mut self, phase: RepartitionPhase, code: Option<&str>) {
        self.known = OperationLookup::Report(Box::new(OperationReport {
            phase,
            cause: code.map(|code| (code.into(), "details".into())),
            ..OperationReport::default()
        }));
    }

    /// Reconciles the split once. Returns whether the nodes have started it now.
    fn plan_split(&mut self) -> bool {
        let cluster = self.model.observed();
        let mut reports = cluster.nodes.iter().filter_map(|node| node.report.as_ref());
        let plan = repartition::plan(&repartition::Observed {
            now: cluster.now,
            repartition: self.split.clone(),
            cluster: Some(cluster.cluster.clone()),
            ranges: reports.next().unwrap().ranges.clone(),
            others: Vec::new(),
            known: self.known.clone(),
            refusal: self.refusal.clone(),
            nodes: cluster
                .nodes
                .iter()
                .filter_map(|node| Some((node.name.clone(), node.report.clone()?)))
                .collect(),
        });
        self.split.status = Some(plan.status);
        self.model.repartitions = RepartitionSummary::of(&self.split).into_iter().collect();
        let starts = self.refusal.is_none()
            && plan
                .actions
                .iter()
                .any(|action| matches!(action, Action::Start(_)));
        if starts {
            self.report(RepartitionPhase::Copying, None);
        }
        starts
    }

    fn run(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.model.tick(usize::MAX);
            self.plan_split();
        }
    }

    fn images(&self) -> Vec<&str> {
        self.model.nodes.iter().map(|node| node.image.as_str()).collect()
    }

    fn split_reason(&self) -> String {
        self.split.status.clone().unwrap().phase_reason.unwrap()
    }
}

#[test]
fn split_starts_only_once_the_nodes_run_one_version_again() {
    let mut world = World::new();
    world.change_image();
    while !world.images().contains(&"tim:2") {
        world.model.tick(usize::MAX);
    }
    for _ in 0..200 {
        if world.plan_split() {
            assert!(world.images().iter().all(|image| *image == "tim:2"));
            return;
        }
        assert!(
            world.split_reason().contains("TIM-R112"),
            "{}",
            world.split_reason()
        );
        world.model.tick(usize::MAX);
    }
    panic!("the split never started");
}

#[test]
fn rollout_and_its_new_nodes_wait_for_a_cutover() {
    let mut world = World::deferred();
    world.model.edit(|spec| spec.replicas = 4);
    world.run(20);
    assert_eq!(world.images(), ["tim:1"; 3]);
    assert!(world.model.nodes.iter().all(|node| !node.draining));
    let status = world.model.cluster.status.clone().unwrap();
    assert_eq!(status.phase, Some(ClusterPhase::Updating));
    for text in [
        status.phase_reason.unwrap(),
        planned_condition(&world.model.observed(), "Progressing"),
    ] {
        assert!(
            text.contains("TIM-R114") && text.contains("repartition split"),
            "{text}"
        );
    }
    world.report(RepartitionPhase::Completed, None);
    world.run(100);
    assert_eq!(world.images(), ["tim:2"; 4]);
}

#[test]
fn rollout_and_scaling_proceed_in_every_other_phase() {
    use RepartitionPhase::{Cleaning, Copying, ReadyToCutOver, Switched, Verifying};
    for phase in [Copying, Verifying, ReadyToCutOver, Switched, Cleaning] {
        let mut world = World::deferred();
        world.report(phase, None);
        world.model.edit(|spec| spec.replicas = 4);
        world.run(100);
        assert_eq!(world.images(), ["tim:2"; 4], "{phase:?}");
    }
}

#[test]
fn drain_that_raced_with_a_cutover_is_abandoned() {
    let mut world = World::new();
    world.change_image();
    world.model.tick(usize::MAX);
    assert!(world.model.nodes.iter().any(|node| node.draining));
    world.report(RepartitionPhase::CuttingOver, None);
    world.plan_split();
    world.run(30);
    assert_eq!(world.images(), ["tim:1"; 3]);
    assert!(world.model.nodes.iter().all(|node| !node.draining));
}

#[test]
fn broken_node_is_replaced_during_a_split() {
    let mut world = World::deferred();
    world.model.nodes[1].stopped = Some(world.model.now);
    world.run(40);
    assert!(world.model.log.iter().any(|line| line.contains("Broken")));
    assert_eq!(world.images(), ["tim:1", "tim:2", "tim:1"]);
}

#[test]
fn scaling_alone_does_not_wait_for_a_split() {
    let mut world = World::new();
    assert!(world.plan_split());
    for replicas in [4, 2] {
        world.model.edit(|spec| spec.replicas = replicas);
        world.model.settle();
    }
}

#[test]
fn split_that_cannot_finish_releases_the_rollout() {
    let releases: [fn(&mut World); 4] = [
        |world| world.split.spec.cancel = true,
        |world| world.split.metadata.deletion_timestamp = Some(Time(world.model.now)),
        |world| world.report(RepartitionPhase::CuttingOver, Some("TIM-R111")),
        // The nodes have lost the operation, so it must start again.
        |world| world.known = OperationLookup::Nothing,
    ];
    for (index, release) in releases.into_iter().enumerate() {
        let mut world = World::deferred();
        release(&mut world);
        world.run(100);
        assert_eq!(world.images(), ["tim:2"; 3], "case {index}");
    }
}

#[test]
fn refused_split_does_not_defer_the_rollout_that_it_needs() {
    let mut world = World::new();
    world.refusal = Some(("TIM-R106".into(), "the nodes cannot open the target".into()));
    world.run(2);
    world.change_image();
    world.run(100);
    assert_eq!(world.images(), ["tim:2"; 3]);
}

#[test]
fn unknown_operation_is_reported_instead_of_started() {
    let mut world = World::new();
    world.split.spec.operation = serde_json::from_value(json!({"rebalance": {}})).unwrap();
    assert!(!world.plan_split());
    assert!(
        world.split_reason().contains("TIM-R110"),
        "{}",
        world.split_reason()
    );
}
