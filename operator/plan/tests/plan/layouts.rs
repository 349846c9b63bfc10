//! Declarative mode: which TimRepartitions the operator creates, cancels and deletes.

#![allow(clippy::unwrap_used, reason = "tests")]

mod balanced;
mod delays;
mod histories;
mod managed;

use jiff::SignedDuration;
use serde_json::json;
use tim_crds::{
    TimRepartition, TimRepartitionStatus, Time,
    cluster::{PartitioningMode, Range},
    repartition::{CutoverPolicy, Operation, RepartitionPhase as Phase},
};
use tim_plan::{
    Action, Observed,
    observed::{Dsn, RepartitionSummary, ReportedRange},
    plan,
};

use crate::model::{planned_condition, running};

type Layout<'a> = &'a [(u32, &'a str)];

const HALF: u32 = 524_288;
const QUARTER: u32 = 262_144;
/// The map of the model.
const START: Layout<'_> = &[(0, "d0"), (HALF, "d1")];
/// Reached from `START` by a split and a merge.
const SHIFTED: Layout<'_> = &[(0, "d0"), (QUARTER, "d1")];
const AFTER_SPLIT: Layout<'_> = &[(0, "d0"), (QUARTER, "d1"), (HALF, "d1")];

/// A cluster in Declarative mode. The tests play the nodes and the TimRepartition controller.
struct World {
    observed: Observed,
    manual: Vec<TimRepartition>,
}

impl World {
    fn new(layout: Layout<'_>) -> Self {
        let mut world = Self {
            observed: running(),
            manual: Vec::new(),
        };
        world.observed.cluster.metadata.uid = Some("cluster-1".into());
        world.observed.cluster.spec.partitioning.mode = PartitioningMode::Declarative;
        world.declare(layout);
        world.follow_earlier_layout();
        world
    }

    /// Makes the next plan not the first one of Declarative mode.
    fn follow_earlier_layout(&mut self) {
        let status = self.observed.cluster.status.get_or_insert_default();
        status.layout_plan.get_or_insert_default();
        status.balance = None;
    }

    fn declare(&mut self, layout: Layout<'_>) {
        let ranges = layout.iter().map(|(from, database)| Range {
            from: *from,
            database: (*database).into(),
        });
        self.observed.cluster.spec.partitioning.layout = ranges.collect();
    }

    fn publish(&mut self, map: Layout<'_>) {
        for node in &mut self.observed.nodes {
            let ranges = map.iter().map(|(from, database)| ReportedRange {
                from: *from,
                database: (*database).into(),
                epoch: 1,
            });
            node.report.as_mut().unwrap().ranges = ranges.collect();
        }
    }

    /// Reconciles until nothing changes, and returns the writes. Every second reconciliation loses its
    /// status, as if the operator were killed.
    fn settle(&mut self) -> Vec<String> {
        let mut writes = Vec::new();
        for round in 0..8 {
            let all = self.observed.layout_steps.iter().chain(&self.manual);
            self.observed.repartitions = all.filter_map(RepartitionSummary::of).collect();
            let plan = plan(&self.observed);
            writes.extend(plan.actions.into_iter().map(|action| self.carry_out(action)));
            if round % 2 == 1 {
                self.observed.cluster.status = Some(plan.status);
            }
        }
        writes
    }

    fn carry_out(&mut self, action: Action) -> String {
        let steps = &mut self.observed.layout_steps;
        let position = |name: &str| {
            steps
                .iter()
                .position(|step| step.metadata.name.as_deref() == Some(name))
        };
        match action {
            Action::CreateRepartition(step) => {
                let name = step.metadata.name.clone().unwrap();
                steps.push(*step);
                format!("create {name}")
            }
            Action::CancelRepartition { name } => {
                let index = position(&name).unwrap();
                steps[index].spec.cancel = true;
                format!("cancel {name}")
            }
            Action::FinishRepartition { name } => {
                let index = position(&name).unwrap();
                steps[index].spec.rollback = None;
                format!("finish {name}")
            }
            Action::DeleteRepartition { name } => {
                let index = position(&name).unwrap();
                steps.remove(index);
                format!("delete {name}")
            }
            other => format!("{other:?}"),
        }
    }

    fn latest(&mut self) -> &mut TimRepartition {
        self.observed.layout_steps.last_mut().unwrap()
    }

    fn report(&mut self, phase: Phase) {
        let now = self.observed.now;
        self.latest().status = Some(TimRepartitionStatus {
            phase,
            operation_id: Some("id".into()),
            point_of_no_return: matches!(phase, Phase::Switched | Phase::Completed | Phase::RolledBack),
            completion_time: phase.is_final().then_some(Time(now)),
            ..TimRepartitionStatus::default()
        });
    }

    fn condition(&self, type_: &str) -> String {
        planned_condition(&self.observed, type_)
    }
}

const NOTHING: [&str; 0] = [];

#[test]
fn steps_run_one_at_a_time_until_the_layout_is_reached() {
    let mut world = World::new(SHIFTED);
    let defaults = json!({"cutover": "Manual", "rollbackWindowSeconds": 60, "rowsPerSecond": 500});
    world.observed.cluster.spec.partitioning.defaults = serde_json::from_value(defaults).unwrap();
    assert_eq!(world.settle(), ["create chat-layout-1"]);
    let step = world.latest();
    assert_eq!(
        step.metadata.owner_references.as_ref().unwrap()[0].uid,
        "cluster-1"
    );
    let expected = json!({
        "clusterRef": {"name": "chat"},
        "operation": {"split": {"from": 0, "at": [QUARTER], "targets": [{"database": "d1"}]}},
        "cutover": {"policy": "Manual"},
        "throttle": {"rowsPerSecond": 500},
        "rollback": {"windowSeconds": 60},
    });
    assert_eq!(step.spec, serde_json::from_value(expected).unwrap());
    let shown = plan(&world.observed).status.layout_plan.unwrap();
    assert_eq!(shown.remaining, 2);
    assert_eq!(shown.steps[1], "merge: slots 524288 … 1048575 stay on d1");

    world.report(Phase::Switched);
    world.publish(AFTER_SPLIT);
    assert_eq!(world.settle(), NOTHING);
    assert_eq!(
        world.condition("LayoutDiffers"),
        "True waiting for chat-layout-1, whose rollback window is open; to close it, set its spec.rollback.windowSeconds to 0"
    );

    world.report(Phase::Completed);
    assert_eq!(world.settle(), ["create chat-layout-2"]);
    let merge = &world.latest().spec;
    assert_eq!(merge.operation, Operation::merge(HALF));
    assert_eq!(
        (merge.cutover.policy, merge.rollback),
        (CutoverPolicy::Automatic, None)
    );

    world.report(Phase::Completed);
    assert_eq!(world.settle(), NOTHING, "the nodes still report the earlier map");
    world.publish(SHIFTED);
    world.observed.now += SignedDuration::from_mins(1);
    assert_eq!(world.settle(), NOTHING);
    assert!(world.condition("LayoutDiffers").starts_with("False"));
}

#[test]
fn first_plan_after_a_switch_to_declarative_mode_needs_approval() {
    for was_balanced in [false, true] {
        let mut world = World::new(SHIFTED);
        let status = world.observed.cluster.status.as_mut().unwrap();
        status.layout_plan = was_balanced.then(Default::default);
        status.balance = was_balanced.then(Default::default);
        let approve = |world: &mut World, id: &str| {
            let balance = serde_json::from_value(json!({"approvedPlan": id})).unwrap();
            world.observed.cluster.spec.partitioning.balance = balance;
            world.settle()
        };
        assert_eq!(approve(&mut world, "plan-00000000"), NOTHING);
        let shown = plan(&world.observed).status.layout_plan.unwrap();
        let id = shown.awaits_approval.unwrap();
        assert!(world.condition("LayoutDiffers").ends_with(&id));
        assert_eq!(approve(&mut world, &id), ["create chat-layout-1"]);
        world.report(Phase::Completed);
        world.publish(AFTER_SPLIT);
        assert_eq!(world.settle(), ["create chat-layout-2"]);
    }
}

#[test]
fn unsuccessful_step_halts_the_plan_until_it_is_deleted_or_the_layout_changes() {
    for phase in [Phase::Failed, Phase::Canceled, Phase::RolledBack] {
        let mut world = World::new(SHIFTED);
        world.settle();
        world.report(phase);
        assert_eq!(world.settle(), NOTHING);
        let halted = format!(
            "True TIM-R124 chat-layout-1 is {}; delete it to retry",
            phase.as_str()
        );
        assert!(world.condition("Stalled").starts_with(&halted));
        assert!(world.condition("Ready").starts_with("True"));

        world.observed.layout_steps.clear();
        assert_eq!(world.settle(), ["create chat-layout-1"]);

        world.report(phase);
        world.declare(START);
        assert_eq!(world.settle(), NOTHING);
        assert!(world.condition("Stalled").starts_with("False"));
        world.declare(SHIFTED);
        assert_eq!(world.settle(), ["create chat-layout-2"]);
    }
}

#[test]
fn halted_plan_stays_halted_in_a_recreated_cluster_with_the_same_layout() {
    for phase in [Phase::Failed, Phase::Canceled, Phase::RolledBack] {
        for (layout, is_halted) in [(SHIFTED, true), (&[(0, "d0")], false)] {
            let mut world = World::new(SHIFTED);
            world.settle();
            world.report(phase);
            world.latest().metadata.owner_references = None;
            world.observed.cluster.status = None;
            world.declare(layout);
            // Without the status, the plan counts as the first one.
            assert_eq!(world.settle(), NOTHING);
            assert_eq!(world.condition("Stalled").contains("TIM-R124"), is_halted);
            let id = plan(&world.observed).status.layout_plan.unwrap().awaits_approval;
            let balance = serde_json::from_value(json!({"approvedPlan": id.unwrap()})).unwrap();
            world.observed.cluster.spec.partitioning.balance = balance;
            assert_eq!(world.settle().is_empty(), is_halted);
            assert_eq!(world.condition("Stalled").contains("TIM-R124"), is_halted);
        }
    }
}

#[test]
fn plan_continues_from_the_map_after_a_rewind_unless_the_step_was_withdrawn() {
    for (map, cancel, next) in [
        (START, false, Some(Operation::split(0, QUARTER, "d1"))),
        (AFTER_SPLIT, false, Some(Operation::merge(HALF))),
        (START, true, None),
    ] {
        let mut world = World::new(SHIFTED);
        world.settle();
        world.report(Phase::Failed);
        world.latest().spec.cancel = cancel;
        world.latest().status.as_mut().unwrap().phase_reason = Some("TIM-R129 details".into());
        assert_eq!(world.settle(), NOTHING, "the nodes may report an earlier map");
        world.publish(map);
        world.observed.now += SignedDuration::from_mins(1);
        world.settle();
        let created = world.observed.layout_steps.get(1);
        assert_eq!(created.map(|step| step.spec.operation.clone()), next);
        assert_eq!(world.condition("Stalled").contains("TIM-R124"), cancel);
    }
}

#[test]
fn layout_edit_cancels_a_step_that_is_no_longer_needed() {
    let mut world = World::new(SHIFTED);
    world.settle();
    world.report(Phase::Copying);
    world.declare(&[(0, "d0")]);
    assert_eq!(world.settle(), ["cancel chat-layout-1"]);
    world.report(Phase::Canceled);
    assert_eq!(world.settle(), ["create chat-layout-2"]);
    assert_eq!(world.latest().spec.operation, Operation::merge(HALF));
}

#[test]
fn step_that_survives_a_layout_edit_still_halts_the_plan() {
    let still_needed = (
        Phase::Copying,
        START,
        &[(0, "d0"), (QUARTER, "d1"), (HALF, "d0")][..],
    );
    let cut_over = (Phase::Switched, AFTER_SPLIT, &[(0, "d1")][..]);
    for (phase, map, layout) in [still_needed, cut_over] {
        let mut world = World::new(SHIFTED);
        world.settle();
        world.report(phase);
        world.publish(map);
        world.declare(layout);
        assert_eq!(world.settle(), NOTHING);
        world.report(Phase::RolledBack);
        world.publish(START);
        assert_eq!(world.settle(), NOTHING);
        assert!(world.condition("Stalled").contains("TIM-R124"));
    }
}

#[test]
fn manual_repartition_runs_first_and_a_step_that_it_invalidates_is_replaced() {
    let mut world = World::new(SHIFTED);
    world
        .manual
        .push(TimRepartition::new("manual", Default::default()));
    assert_eq!(world.settle(), NOTHING);
    assert_eq!(world.condition("LayoutDiffers"), "True waiting for manual");
    world.manual.clear();
    assert_eq!(world.settle(), ["create chat-layout-1"]);

    world.publish(AFTER_SPLIT);
    let waiting = json!({"conditions": [{
        "type": "Waiting", "status": "True", "reason": "SlotInvalid", "message": "", "lastTransitionTime": "2026-11-20T12:00:00Z",
    }]});
    world.latest().status = serde_json::from_value(waiting).unwrap();
    assert_eq!(world.settle(), ["cancel chat-layout-1"]);
    world.report(Phase::Canceled);
    assert_eq!(world.settle(), ["create chat-layout-2"]);
}

#[test]
fn only_five_finished_steps_are_kept() {
    let mut world = World::new(START);
    let mut writes = Vec::new();
    for database in ["d0", "d1", "d0", "d1", "d0", "d1", "d0"] {
        let layout = [(0, "d0"), (HALF, database)];
        world.declare(&layout);
        writes.extend(world.settle());
        world.report(Phase::Completed);
        world.publish(&layout);
        writes.extend(world.settle());
    }
    writes.retain(|write| !write.starts_with("create"));
    assert_eq!(writes, ["delete chat-layout-1", "delete chat-layout-2"]);
}

#[test]
fn no_step_is_created_while_paused_or_without_a_map_or_the_secret_of_its_target() {
    let obstacles: [fn(&mut Observed); 4] = [
        |observed| {
            let reports = observed.nodes.iter_mut().flat_map(|node| &mut node.report);
            reports.for_each(|report| report.map_version = 0);
        },
        |observed| {
            observed.cluster.metadata.annotations =
                Some([("timcluster.io/pause".into(), "true".into())].into())
        },
        |observed| drop(observed.databases.insert("d1".into(), Dsn::SecretMissing)),
        |observed| observed.nodes.iter_mut().for_each(|node| node.report = None),
    ];
    for obstacle in obstacles {
        let mut world = World::new(SHIFTED);
        obstacle(&mut world.observed);
        world.settle();
        assert_eq!(world.observed.layout_steps, []);
    }
}
