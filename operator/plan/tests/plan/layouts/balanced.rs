//! Balanced mode: when a plan is proposed, kept, started and held.

use jiff::SignedDuration;
use serde_json::{Value, json};
use tim_crds::{
    Time,
    cluster::{BalanceState as State, BalanceStatus, Database, PartitioningMode},
    repartition::{CutoverStatus, Operation, RangeProgress},
};
use tim_plan::{control_api::sample_key, observed::NodeReport};
use tim_proto::control::v1::{BalanceReply, RewindStatus, SlotUsage};

use super::{AFTER_SPLIT, HALF, NOTHING, Phase, QUARTER, SHIFTED, START, World};

const BUCKETS: usize = 256;
const GIB: u64 = 1 << 30;
const FIRST: [&str; 1] = ["create chat-layout-1"];

impl World {
    /// Two databases with 128 GiB each. With weight 3, `d1` needs half of `d0`.
    pub(super) fn balanced(weight: u32, settings: Value) -> Self {
        let mut world = Self::new(&[]);
        let partitioning = &mut world.observed.cluster.spec.partitioning;
        partitioning.mode = PartitioningMode::Balanced;
        partitioning.balance = serde_json::from_value(settings).unwrap();
        world.database(1).weight = Some(weight);
        let usage = SlotUsage {
            bytes: vec![GIB; BUCKETS],
            rows: vec![1_000_000; BUCKETS],
            written_bytes_per_day: vec![GIB / 128; BUCKETS],
            moved_rows_per_second: 10_000,
            ..SlotUsage::default()
        };
        world.leader().leader = true;
        world.leader().balance = Some(BalanceReply {
            usage: Some(usage),
            cause: None,
        });
        world
    }

    pub(super) fn database(&mut self, index: usize) -> &mut Database {
        &mut self.observed.cluster.spec.databases[index]
    }

    fn leader(&mut self) -> &mut NodeReport {
        self.observed.nodes[0].report.as_mut().unwrap()
    }

    pub(super) fn usage(&mut self) -> &mut SlotUsage {
        self.leader().balance.as_mut().unwrap().usage.as_mut().unwrap()
    }

    fn approve(&mut self, id: String) {
        let partitioning = &mut self.observed.cluster.spec.partitioning;
        partitioning.balance.as_mut().unwrap().approved_plan = Some(id);
    }

    /// Checks that the operator changes no step and reports this state.
    #[track_caller]
    fn rests(&mut self, state: State, text: &str) -> BalanceStatus {
        assert_eq!(self.settle(), NOTHING);
        let status = self.observed.cluster.status.clone().unwrap().balance.unwrap();
        assert!(
            status.state == state && status.message.contains(text),
            "{status:?}"
        );
        status
    }
}

#[test]
fn plan_runs_to_its_end_and_noise_then_writes_nothing() {
    let mut world = World::balanced(3, Value::Null);
    assert_eq!(world.settle(), FIRST);
    assert_eq!(world.latest().spec.operation, Operation::split(0, QUARTER, "d1"));
    let status = world.rests(State::Moving, "chat-layout-1");
    assert_eq!(status.databases[1].planned_percent, Some(75.0));
    let plan = status.plan.unwrap();
    assert_eq!((plan.bytes, plan.seconds), (64 * GIB, 6_404));
    world.report(Phase::Completed);
    world.publish(AFTER_SPLIT);
    assert_eq!(world.settle(), ["create chat-layout-2"]);
    world.report(Phase::Completed);
    world.publish(SHIFTED);
    assert_eq!(world.rests(State::Balanced, "").plan, None);
    let before = world.observed.cluster.status.clone();
    world.usage().bytes[..64].fill(GIB + GIB / 30);
    world.rests(State::Balanced, "");
    assert_eq!(world.observed.cluster.status, before);
}

#[test]
fn rate_limit_lengthens_only_the_copy() {
    for (limit, seconds) in [(25_000, 6_404), (10_000, 10_244)] {
        let mut world = World::balanced(3, json!({"approval": "Manual"}));
        let defaults = json!({"rowsPerSecond": limit});
        world.observed.cluster.spec.partitioning.defaults = serde_json::from_value(defaults).unwrap();
        let plan = world.rests(State::AwaitingApproval, "").plan.unwrap();
        assert_eq!(plan.seconds, seconds);
    }
}

#[test]
fn approval_covers_exactly_one_plan() {
    let mut world = World::balanced(3, json!({"approval": "Manual"}));
    let proposed = |world: &mut World| {
        world
            .rests(State::AwaitingApproval, "approvedPlan")
            .plan
            .unwrap()
            .id
    };
    let first = proposed(&mut world);
    world.usage().bytes[..64].fill(GIB + GIB / 30);
    assert_eq!(proposed(&mut world), first);
    world.approve(first);
    world.usage().bytes.fill(2 * GIB);
    let larger = proposed(&mut world);
    world.approve(larger);
    world.database(1).weight = Some(2);
    let reweighted = proposed(&mut world);
    world.approve(reweighted);
    assert_eq!(world.settle(), FIRST);
}

#[test]
fn plan_needs_measurements_its_target_and_its_window() {
    let mut world = World::balanced(
        3,
        json!({"maintenanceWindows": [{"start": "00:00", "durationMinutes": 5}]}),
    );
    let opening = world.observed.now + SignedDuration::from_mins(10);
    let settings = world.observed.cluster.spec.partitioning.balance.as_mut().unwrap();
    settings.maintenance_windows[0].start = opening.strftime("%H:%M").to_string();
    let reply = world.leader().balance.take();
    world.rests(State::Measuring, "waiting for the leader's measurements");
    world.leader().balance.clone_from(&reply);
    world.rests(State::Waiting, "maintenance window");
    world.observed.now = opening;
    world.leader().balance = Some(BalanceReply::default());
    world.rests(State::Waiting, "sampling");
    world.leader().balance = reply;
    world.leader().open_databases.pop();
    let status = world.rests(State::Waiting, "open database d1");
    assert!(status.hold.is_none() && !status.plan.unwrap().started);
    world.leader().open_databases.push("d1".into());
    world.usage().sample_key = Some("before the edit".into());
    let status = world.rests(State::Waiting, "fresh sample");
    assert_eq!(status.hold, Some(status.message));
    world.usage().sample_key = Some(sample_key(&world.observed.cluster.spec));
    assert_eq!(world.settle(), FIRST);
    assert_eq!(world.rests(State::Moving, "").hold, None);
}

#[test]
fn capacity_limits_a_share_and_growth_replaces_a_plan_that_no_longer_fits() {
    let mut world = World::balanced(3, Value::Null);
    world.database(1).capacity = Some("200Gi".into());
    assert_eq!(world.settle(), FIRST);
    let plan = world.rests(State::Moving, "").plan.unwrap();
    assert!(
        (40 * GIB..=42 * GIB).contains(&plan.bytes) && plan.warnings.is_empty(),
        "{plan:?}"
    );
    world.report(Phase::Copying);
    world.usage().bytes[128..].fill(GIB + GIB / 8);
    assert_eq!(world.settle(), ["cancel chat-layout-1"]);
    assert!(world.rests(State::Moving, "").plan.unwrap().bytes <= 26 * GIB);
}

#[test]
fn plan_warns_of_a_target_that_never_flushes() {
    let mut world = World::balanced(3, json!({"approval": "Manual"}));
    let detail = "database d1 can lose commits in a crash: fsync = off";
    world.leader().causes.push(("TIM-S210".into(), detail.into()));
    let warnings = world.rests(State::AwaitingApproval, "").plan.unwrap().warnings;
    assert!(warnings.concat().contains("d1 has fsync = off"), "{warnings:?}");
}

#[test]
fn plan_warns_of_a_move_within_one_disk() {
    let mut world = World::balanced(3, json!({"approval": "Manual"}));
    world.leader().shared_disks.push(("d0".into(), "d1".into()));
    let warnings = world.rests(State::AwaitingApproval, "").plan.unwrap().warnings;
    assert!(warnings.concat().contains("frees no disk"), "{warnings:?}");
}

#[test]
fn overfull_database_is_degraded_until_a_plan_has_relieved_it() {
    let mut world = World::balanced(1, Value::Null);
    world.database(0).capacity = Some("100Gi".into());
    world.database(1).capacity = Some("150Gi".into());
    world.rests(State::Halted, "TIM-R143");
    assert!(world.condition("Stalled").starts_with("True TIM-R143"));
    world.database(1).capacity = None;
    assert_eq!(world.settle(), FIRST);
    assert!(world.condition("Degraded").starts_with("True TIM-R143"));
    let plan = world.rests(State::Moving, "").plan.unwrap();
    assert!(plan.warnings[0].starts_with("d1 serves chat"), "{plan:?}");
    world.report(Phase::Completed);
    world.publish(&[(0, "d0"), (plan.moves[0].from, "d1")]);
    world.rests(State::Balanced, "");
    assert!(world.condition("Degraded").starts_with("False"));
}

#[test]
fn large_room_stays_in_place() {
    let mut world = World::balanced(1, json!({"approval": "Manual"}));
    world.usage().bytes.fill(0);
    world.usage().written_bytes_per_day.fill(0);
    world.usage().bytes[192] = 23 * GIB;
    world.database(0).capacity = Some("20Gi".into());
    world.database(1).capacity = Some("40Gi".into());
    assert_eq!(world.rests(State::AwaitingApproval, "").plan.unwrap().bytes, 0);
}

#[test]
fn plan_that_needs_a_further_one_keeps_its_id_through_new_samples() {
    let mut world = World::balanced(1, json!({"approval": "Manual"}));
    world.usage().bytes[64] = 60 * GIB;
    world.database(0).capacity = Some("100Gi".into());
    world.database(1).capacity = Some("380Gi".into());
    let id = world.rests(State::AwaitingApproval, "").plan.unwrap().id;
    world.approve(id);
    world.usage().bytes[64] += 1_000;
    assert_eq!(world.settle(), FIRST);
}

#[test]
fn progress_counts_the_copy_and_the_verification() {
    let mut world = World::balanced(3, Value::Null);
    assert_eq!(world.settle(), FIRST);
    let percent = |world: &mut World, state| {
        let plan = world.rests(state, "").plan.unwrap();
        (plan.percent, plan.moves[0].percent)
    };
    assert_eq!(percent(&mut world, State::Moving), (Some(0), None));
    world.report(Phase::Verifying);
    world.latest().status.as_mut().unwrap().ranges = vec![RangeProgress {
        from: QUARTER,
        target: "d1".into(),
        rows_estimated: 100,
        rows_copied: 100,
        rows_verified: 50,
        ..RangeProgress::default()
    }];
    assert_eq!(percent(&mut world, State::Moving), (Some(75), Some(75)));
    world.report(Phase::Switched);
    world.publish(AFTER_SPLIT);
    assert_eq!(percent(&mut world, State::Waiting), (Some(100), Some(100)));
}

#[test]
fn plan_waits_while_a_rewind_is_reported() {
    let mut world = World::balanced(3, Value::Null);
    let mut rewind = RewindStatus {
        epoch: world.observed.now.as_second().unsigned_abs(),
        ..RewindStatus::default()
    };
    world.leader().rewind = Some(rewind.clone());
    world.rests(State::Waiting, "DataIntact");
    rewind.repaired = true;
    world.leader().rewind = Some(rewind);
    world.observed.now += SignedDuration::from_hours(24);
    assert_eq!(world.settle(), FIRST);
}

#[test]
fn reverted_weight_cancels_the_step() {
    let mut world = World::balanced(3, Value::Null);
    assert_eq!(world.settle(), FIRST);
    world.report(Phase::Copying);
    world.database(1).weight = None;
    assert_eq!(world.settle(), ["cancel chat-layout-1"]);
}

fn switched(weight: u32) -> World {
    let mut world = World::balanced(weight, Value::Null);
    let defaults = json!({"rollbackWindowSeconds": 86_400});
    world.observed.cluster.spec.partitioning.defaults = serde_json::from_value(defaults).unwrap();
    assert_eq!(world.settle(), FIRST);
    world.report(Phase::Switched);
    let switched_at = Some(Time(world.observed.now));
    world.latest().status.as_mut().unwrap().cutover = Some(CutoverStatus {
        switched_at,
        ..CutoverStatus::default()
    });
    world
}

#[test]
fn rollback_window_holds_the_next_step_for_five_minutes() {
    let mut world = switched(3);
    world.publish(AFTER_SPLIT);
    world.database(1).weight = Some(7);
    world.rests(State::Waiting, "rollback window");
    world.observed.now += SignedDuration::from_mins(5);
    assert_eq!(world.settle(), ["finish chat-layout-1"]);
}

/// Three databases grow to six, with this many concurrent moves.
fn doubled(limit: u32, settings: Value) -> World {
    let mut world = World::balanced(1, settings);
    world.set_databases(6);
    world.observed.cluster.spec.partitioning.concurrent_moves = Some(limit);
    world.publish(&[(0, "d0"), (85 * 4_096, "d1"), (170 * 4_096, "d2")]);
    world
}

#[test]
fn doubling_runs_its_moves_at_once_and_the_estimate_follows_the_limit() {
    let mut world = doubled(1, json!({"approval": "Manual"}));
    let sequential = world.rests(State::AwaitingApproval, "").plan.unwrap();
    world.observed.cluster.spec.partitioning.concurrent_moves = Some(3);
    let concurrent = world.rests(State::AwaitingApproval, "").plan.unwrap();
    assert_eq!(concurrent.id, sequential.id);
    assert!(concurrent.seconds * 5 < sequential.seconds * 2, "{concurrent:?}");
    world.approve(concurrent.id);
    assert_eq!(world.settle().len(), 3);
    world.rests(State::Moving, "chat-layout-1, chat-layout-2, chat-layout-3");
}

#[test]
fn move_overtakes_a_waiting_one_only_if_it_does_not_need_the_room_that_it_frees() {
    for (capacity, overtakes) in [("400Gi", true), ("160Gi", false)] {
        let mut world = World::balanced(1, json!({"approval": "Manual"}));
        world.set_databases(4);
        world.database(1).capacity = Some(capacity.into());
        world.observed.cluster.spec.partitioning.concurrent_moves = Some(2);
        let mut status = world.rests(State::AwaitingApproval, "");
        let plan = status.plan.as_mut().unwrap();
        let moves = json!([
            {"from": HALF + QUARTER, "until": 2 * HALF, "source": "d1", "target": "d2", "bytes": 0},
            {"from": QUARTER, "until": HALF, "source": "d0", "target": "d1", "bytes": 0},
        ]);
        let layout = [(0, "d0"), (QUARTER, "d1"), (HALF + QUARTER, "d2")];
        let layout = layout.map(|(from, database)| json!({"from": from, "database": database}));
        plan.moves = serde_json::from_value(moves).unwrap();
        plan.layout = serde_json::from_value(json!(layout)).unwrap();
        plan.started = true;
        world.approve(plan.id.clone());
        world.observed.cluster.status.as_mut().unwrap().balance = Some(status);
        // It keeps the first move waiting.
        let mut manual = tim_crds::TimRepartition::new("manual", Default::default());
        manual.status.get_or_insert_default().ranges = vec![RangeProgress {
            source: "d3".into(),
            target: "d2".into(),
            ..RangeProgress::default()
        }];
        world.manual.push(manual);
        assert_eq!(world.settle() == FIRST, overtakes, "{capacity}");
    }
}

#[test]
fn edit_cancels_only_the_concurrent_step_that_it_makes_needless() {
    let mut world = World::new(&[(0, "d2"), (HALF, "d3")]);
    world.set_databases(4);
    world.observed.cluster.spec.partitioning.concurrent_moves = Some(2);
    assert_eq!(world.settle().len(), 2);
    world.declare(&[(0, "d2"), (HALF, "d1")]);
    assert_eq!(world.settle(), ["cancel chat-layout-2"]);
    world.report(Phase::Canceled);
    assert_eq!(world.settle(), NOTHING);
    assert!(world.condition("Stalled").starts_with("False"));
    world.observed.layout_steps.reverse();
    world.report(Phase::Failed);
    assert!(world.condition("Stalled").contains("chat-layout-1 is Failed"));
}

#[test]
fn rollback_window_that_holds_up_no_move_stays_open() {
    let mut world = doubled(2, Value::Null);
    let defaults = json!({"rollbackWindowSeconds": 86_400});
    world.observed.cluster.spec.partitioning.defaults = serde_json::from_value(defaults).unwrap();
    assert_eq!(world.settle().len(), 2);
    world.cut_over(1);
    world.observed.now += SignedDuration::from_hours(1);
    assert_eq!(world.settle(), ["create chat-layout-3"]);
}

#[test]
fn last_step_keeps_its_window_and_its_rollback_halts_the_plan() {
    let mut world = switched(0);
    assert_eq!(world.latest().spec.operation, Operation::merge(HALF));
    // A merge joins its ranges only after the window.
    world.publish(&[(0, "d0"), (HALF, "d0")]);
    world.observed.now += SignedDuration::from_mins(10);
    world.rests(State::Waiting, "rollback window");
    world.report(Phase::RolledBack);
    world.publish(START);
    world.rests(State::Halted, "TIM-R124");
}

#[test]
fn forecast_counts_down_and_a_spare_comes_into_use_for_good() {
    let mut world = World::balanced(1, Value::Null);
    world.database(0).capacity = Some("400Gi".into());
    world.database(1).spare = true;
    assert_eq!(tim_plan::layout::initial(&world.observed.cluster.spec).len(), 1);
    world.publish(&[(0, "d0")]);
    let days = |world: &mut World| world.rests(State::Balanced, "").databases[0].days_until_full;
    assert_eq!(days(&mut world), Some(72));
    world.usage().expiring_bytes_per_day = 2 * GIB;
    assert_eq!(days(&mut world), None);
    world.usage().grown_bytes_per_hour = 2 * GIB;
    assert_eq!(days(&mut world), Some(3));
    world.usage().bytes.fill(GIB * 13 / 10);
    assert_eq!(world.settle(), FIRST);
    world.report(Phase::Completed);
    world.publish(START);
    world.usage().bytes.fill(GIB / 2);
    world.rests(State::Balanced, "");
}

#[test]
fn room_that_exceeds_a_share_is_named() {
    let mut world = World::balanced(1, Value::Null);
    world.usage().bytes[200] = 10_000 * GIB;
    world.usage().largest_room = "lobby".into();
    world.publish(&[(0, "d0"), (200 * 4_096, "d1"), (201 * 4_096, "d0")]);
    world.rests(
        State::Uneven,
        "TIM-R140 room \"lobby\" in slots 819200–823295 of d1",
    );
}
