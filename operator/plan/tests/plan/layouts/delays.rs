//! Only a danger to a move delays it, and the status names the delay.
//!
//! Both planners run against modelled nodes through seeded sequences of circumstances, most of which are no
//! danger. Whenever nothing happens any more, every remaining move must have an excuse, and the status must
//! give a true one. `TIM_TEST_BALANCE_SEEDS` sets the number of histories.

#![allow(clippy::panic, reason = "tests")]

use std::collections::{BTreeMap, BTreeSet};

use jiff::SignedDuration;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value, json};
use tim_crds::{
    Time,
    cluster::{BalanceState, PartitioningMode, Range},
};
use tim_plan::{
    layout,
    observed::{Node, RepartitionSummary, ReportedRange, ReportedState},
    plan,
    repartition::{self, Action, Hold, Kind, Movement, OperationLookup, OperationReport, Start, describe},
};
use tim_proto::control::v1::Cause;

use super::{Phase, World};

const DATABASES: usize = 5;
const EPOCHS: usize = 8;
/// After this many rounds without a change, nothing happens any more.
const QUIET_ROUNDS: usize = 5;
const ROUNDS_MAX: usize = 400;
/// Longer than the longest backoff.
const BACKOFF_END: SignedDuration = SignedDuration::from_mins(61);

#[derive(Debug, Default)]
struct Circumstances {
    // These endanger some moves, or all.
    down: BTreeSet<String>,
    /// A copy into one of these fails.
    full: BTreeSet<String>,
    has_no_leader: bool,
    has_mixed_versions: bool,
    // These endanger none.
    has_pending_update: bool,
    has_missing_pod: bool,
    has_lost_node: bool,
    has_starting_node: bool,
    has_invalid_spec: bool,
}

impl Circumstances {
    fn random(random: &mut StdRng) -> Self {
        let mut databases = |chance| {
            let names = (0..DATABASES).map(|number| format!("d{number}"));
            names.filter(|_| random.random_bool(chance)).collect()
        };
        Self {
            down: databases(0.25),
            full: databases(0.25),
            has_no_leader: random.random_bool(0.1),
            has_mixed_versions: random.random_bool(0.1),
            has_pending_update: random.random_bool(0.4),
            has_missing_pod: random.random_bool(0.4),
            has_lost_node: random.random_bool(0.3),
            has_starting_node: random.random_bool(0.3),
            has_invalid_spec: random.random_bool(0.3),
        }
    }

    fn down_among(&self, movement: &Movement) -> Option<&String> {
        self.down.iter().find(|name| movement.uses(name))
    }
}

struct Operation {
    movement: Movement,
    report: OperationReport,
}

struct History {
    seed: u64,
    world: World,
    /// The nodes without any of the circumstances.
    healthy: Vec<Node>,
    now: Circumstances,
    map: Vec<Range>,
    operations: BTreeMap<String, Operation>,
    limit: usize,
    has_window: bool,
    /// What the histories must have covered together.
    seen: BTreeSet<&'static str>,
}

fn range(from: u32, database: &str) -> Range {
    Range {
        from,
        database: database.into(),
    }
}

impl History {
    /// Two databases grow to five.
    fn new(seed: u64) -> Self {
        let is_balanced = seed % 4 != 3;
        let has_window = is_balanced && !seed.is_multiple_of(4);
        let windows = json!([{"start": "00:00", "durationMinutes": 960}]);
        let settings = json!({"maintenanceWindows": windows, "pauseOutsideWindows": seed % 4 == 2});
        let mut world = World::balanced(1, if has_window { settings } else { Value::Null });
        world.set_databases(DATABASES);
        let limit = seed as usize % 3 + 1;
        let partitioning = &mut world.observed.cluster.spec.partitioning;
        partitioning.concurrent_moves = Some(limit as u32);
        if !is_balanced {
            partitioning.mode = PartitioningMode::Declarative;
            let holders = ["d0", "d2", "d3", "d1", "d4", "d2", "d1", "d0"];
            let eighths = (0..).zip(holders);
            partitioning.layout = eighths.map(|(number, name)| range(number << 17, name)).collect();
            world.follow_earlier_layout();
        }
        Self {
            seed,
            healthy: world.observed.nodes.clone(),
            world,
            now: Circumstances::default(),
            map: vec![range(0, "d0"), range(super::HALF, "d1")],
            operations: BTreeMap::new(),
            limit,
            has_window,
            seen: BTreeSet::new(),
        }
    }

    fn is_window_closed(&self) -> bool {
        self.has_window && self.world.observed.now.as_second() / 3_600 % 24 >= 16
    }

    fn ranges(&self) -> Vec<ReportedRange> {
        let reported = |range: &Range| ReportedRange {
            from: range.from,
            database: range.database.clone(),
            epoch: 1,
        };
        self.map.iter().map(reported).collect()
    }

    fn cannot_sample(&self) -> bool {
        self.map
            .iter()
            .any(|range| self.now.down.contains(&range.database))
    }

    fn running(&self) -> impl Iterator<Item = &Operation> {
        let all = self.operations.values();
        all.filter(|operation| !operation.report.phase.is_final())
    }

    /// Builds the observation from the circumstances.
    fn observe(&mut self) {
        let now = &self.now;
        let mut nodes = self.healthy.clone();
        for node in &mut nodes {
            if now.has_pending_update {
                node.revision = "outdated".into();
            }
            let report = node.report.as_mut().unwrap();
            report.ranges = self.ranges();
            report.open_databases.retain(|name| !now.down.contains(name));
            report.leader &= !now.has_no_leader;
            report.knows_leader = !now.has_no_leader;
            if let Some(reply) = report.balance.as_mut().filter(|_| self.cannot_sample()) {
                reply.cause = Some(Cause::default());
            }
        }
        if now.has_mixed_versions {
            nodes[1].report.as_mut().unwrap().version = "newer".into();
        }
        if now.has_starting_node {
            nodes[2].ready = false;
            let report = nodes[2].report.as_mut().unwrap();
            report.state = ReportedState::Joining;
            report.open_databases.clear();
        }
        if now.has_lost_node {
            nodes[2].ready = false;
            nodes[2].report = None;
        }
        let observed = &mut self.world.observed;
        observed.nodes = nodes;
        observed.cluster.spec.replicas = 3 + i32::from(now.has_missing_pod);
        observed.config_secrets.clear();
        if now.has_invalid_spec {
            observed.config_secrets.insert("missing/key".into(), None);
        }
        let steps = observed.layout_steps.iter();
        observed.repartitions = steps.filter_map(RepartitionSummary::of).collect();
    }

    /// Runs both controllers once. Returns whether they have done anything.
    fn run_operator(&mut self) -> bool {
        self.observe();
        let planned = plan(&self.world.observed);
        self.world.observed.cluster.status = Some(planned.status);
        let mut has_acted = false;
        for action in planned.actions {
            let write = self.world.carry_out(action);
            has_acted |= write.contains("chat-layout-");
        }
        for index in 0..self.world.observed.layout_steps.len() {
            has_acted |= self.reconcile_step(index);
        }
        has_acted
    }

    fn reconcile_step(&mut self, index: usize) -> bool {
        let ranges = self.ranges();
        let cluster = &mut self.world.observed;
        let step = &mut cluster.layout_steps[index];
        if step.status.as_ref().is_some_and(|status| status.phase.is_final()) {
            return false;
        }
        let name = step.metadata.name.clone().unwrap();
        step.metadata.uid = Some(name.clone());
        step.metadata.creation_timestamp.get_or_insert(Time(cluster.now));
        let mut others = cluster.repartitions.clone();
        others.retain(|other| other.name != name);
        let nodes = cluster.nodes.iter();
        let planned = repartition::plan(&repartition::Observed {
            now: cluster.now,
            repartition: step.clone(),
            cluster: Some(cluster.cluster.clone()),
            ranges,
            others,
            known: match self.operations.get(&name) {
                Some(operation) => OperationLookup::Report(Box::new(operation.report.clone())),
                None => OperationLookup::Nothing,
            },
            refusal: None,
            nodes: nodes
                .filter_map(|node| Some((node.name.clone(), node.report.clone()?)))
                .collect(),
        });
        step.status = Some(planned.status);
        let mut has_acted = false;
        for action in planned.actions {
            match action {
                Action::Start(start) => self.start(index, &start),
                Action::Update { settings, .. } if !self.now.has_no_leader => {
                    self.operations.get_mut(&name).unwrap().report.settings = settings;
                }
                Action::Cancel { .. } => panic!("seed {}: {name} is cancelled after its start", self.seed),
                _ => continue,
            }
            has_acted = true;
        }
        has_acted
    }

    fn start(&mut self, index: usize, start: &Start) {
        let step = &self.world.observed.layout_steps[index];
        let movement = describe(&step.spec.operation, &self.ranges()).unwrap();
        let is_endangered = self.now.has_no_leader
            || self.now.has_mixed_versions
            || self.now.down_among(&movement).is_some()
            || self.is_window_closed()
            || self.is_queued(&movement);
        assert!(!is_endangered, "seed {}: {movement} in {:?}", self.seed, self.now);
        let report = OperationReport {
            phase: Phase::Copying,
            source: movement.source.clone(),
            target: movement.target.clone(),
            settings: repartition::Settings {
                timed_hold: start.timed_hold,
                ..Default::default()
            },
            ..OperationReport::default()
        };
        let operation = Operation { movement, report };
        self.operations.insert(start.operation_id.clone(), operation);
    }

    fn is_queued(&self, movement: &Movement) -> bool {
        self.running().count() >= self.limit
            || self
                .running()
                .any(|other| other.movement.shares_database(movement))
    }

    /// Lets the nodes work for a second. Returns whether an operation has advanced.
    fn run_nodes(&mut self) -> bool {
        self.world.observed.now += SignedDuration::from_secs(1);
        let time = self.world.observed.now;
        let is_window_closed = self.is_window_closed();
        let mut has_advanced = false;
        for Operation { movement, report } in self.operations.values_mut() {
            if report.phase.is_final() {
                continue;
            }
            if self.now.has_no_leader {
                report.cause = None;
                continue;
            }
            let down = self.now.down_among(movement);
            report.cause = down.map(|name| ("TIM-R106".into(), format!("database {name} is down")));
            let timed = report.settings.timed_hold.filter(|timed| timed.from <= time);
            let holds = [report.settings.hold, timed.map_or(Hold::None, |timed| timed.hold)];
            report.phase = match report.phase {
                _ if down.is_some() || holds.contains(&Hold::Copy) => continue,
                Phase::Copying if movement.moves_data() && self.now.full.contains(&movement.target) => {
                    let details = format!("database {} ran out of space", movement.target);
                    report.cause = Some(("TIM-R132".into(), details));
                    self.seen.insert("a failure");
                    Phase::Failed
                }
                Phase::Copying => Phase::Verifying,
                Phase::Cleaning => Phase::Completed,
                Phase::Verifying if holds.contains(&Hold::Cutover) => {
                    self.seen.extend(timed.map(|_| "a timed hold"));
                    Phase::ReadyToCutOver
                }
                _ if holds.contains(&Hold::Cutover) => continue,
                _ => {
                    assert!(
                        !is_window_closed,
                        "seed {}: {movement} after its window",
                        self.seed
                    );
                    self.map.retain(|range| range.from != movement.from);
                    if movement.kind != Kind::Merge {
                        self.map.push(range(movement.from, &movement.target));
                    }
                    self.map.sort_by_key(|range| range.from);
                    self.seen
                        .extend(self.now.down.first().map(|_| "a cutover beside an outage"));
                    Phase::Cleaning
                }
            };
            report.finished = report.phase.is_final().then_some(time);
            has_advanced = true;
        }
        has_advanced
    }

    fn run_until_quiet(&mut self) {
        let mut quiet = 0;
        for _ in 0..ROUNDS_MAX {
            let has_acted = self.run_operator();
            quiet = if self.run_nodes() || has_acted {
                0
            } else {
                quiet + 1
            };
            if quiet == QUIET_ROUNDS {
                return;
            }
        }
        panic!("seed {}: never rests in {:?}", self.seed, self.now);
    }

    /// Returns the moves that the declared or planned layout still needs.
    fn remaining(&self) -> Vec<Movement> {
        let cluster = &self.world.observed.cluster;
        let balance = cluster.status.as_ref().and_then(|status| status.balance.as_ref());
        let planned = balance.and_then(|balance| balance.plan.as_ref());
        let wanted = planned.map_or(&cluster.spec.partitioning.layout, |plan| &plan.layout);
        let mut steps = layout::steps(&self.map, wanted);
        steps.retain(Movement::moves_data);
        steps
    }

    /// Returns a part of the message for each cause that delays all moves.
    fn common_excuses(&self) -> Vec<String> {
        let status = self.world.observed.cluster.status.as_ref().unwrap();
        let balance = status.balance.as_ref();
        let needs_sample = balance.is_some_and(|balance| !balance.plan.iter().any(|plan| plan.started));
        let causes = [
            (self.now.has_no_leader, "leader"),
            (self.now.has_mixed_versions, "same version"),
            (self.is_window_closed(), "maintenance window"),
            (needs_sample && self.cannot_sample(), "sampling has failed"),
        ];
        let present = causes.into_iter().filter(|(is_present, _)| *is_present);
        present.map(|(_, words)| words.to_owned()).collect()
    }

    /// Returns the same for the causes in a move's own databases.
    fn own_excuses(&self, movement: &Movement) -> Vec<String> {
        let down = self.now.down.iter().filter(|name| movement.uses(name));
        let mut excuses: Vec<String> = down.map(|name| format!("database {name}")).collect();
        let now = self.world.observed.now;
        let has_failed_lately = self.world.observed.layout_steps.iter().any(|step| {
            let status = step.status.as_ref().unwrap();
            status.phase == Phase::Failed
                && status.ranges[0].target == movement.target
                && now.duration_since(status.completion_time.as_ref().unwrap().0) < BACKOFF_END
        });
        if has_failed_lately {
            excuses.push(format!("TIM-R132 database {} ran out of space", movement.target));
        }
        excuses
    }

    /// Checks the rule while nothing happens.
    fn check(&self) {
        let status = self.world.observed.cluster.status.as_ref().unwrap();
        let find = |type_: &str| {
            status
                .conditions
                .iter()
                .find(|found| found.type_ == type_)
                .unwrap()
        };
        let shown = find("LayoutDiffers");
        let context = format!("seed {}: {:?}\n{shown:?}\n{:?}", self.seed, self.now, self.map);
        assert!(
            !["Moving", "Halted"].contains(&shown.reason.as_str()),
            "{context}"
        );
        assert_ne!(find("Repartitioning").reason, "Moving", "{context}");

        let common = self.common_excuses();
        let mut excuses = common.clone();
        for Operation { movement, .. } in self.running() {
            let own = self.own_excuses(movement);
            assert!(
                !common.is_empty() || !own.is_empty(),
                "{movement} stands still; {context}"
            );
            excuses.extend(own);
        }
        let remaining = self.remaining();
        for movement in &remaining {
            let own = self.own_excuses(movement);
            // Without a sample, a database first gives away what it must, because it may need that room.
            let needs_room = self.cannot_sample()
                && status.balance.is_some()
                && remaining.iter().any(|other| other.source == movement.target);
            assert!(
                !common.is_empty() || !own.is_empty() || needs_room || self.is_queued(movement),
                "{movement} waits without a danger; {context}"
            );
            excuses.extend(own);
        }
        if !remaining.is_empty() {
            let is_named = excuses.iter().any(|excuse| shown.message.contains(excuse));
            assert!(is_named, "none of {excuses:?} is named; {context}");
        }
    }

    fn run(&mut self) {
        let mut random = StdRng::seed_from_u64(self.seed);
        for _ in 0..EPOCHS {
            self.now = Circumstances::random(&mut random);
            if random.random_bool(0.5) {
                self.run_until_quiet();
                self.check();
            } else {
                // The circumstances change in the middle of a step.
                for _ in 0..random.random_range(2..8) {
                    self.run_nodes();
                    self.run_operator();
                }
            }
            // The operator is down meanwhile.
            self.world.observed.now += SignedDuration::from_hours(random.random_range(0..10));
            for _ in 0..random.random_range(0..4) {
                self.run_nodes();
            }
        }

        // Once every cause has passed, the plan ends without a person.
        self.now = Circumstances::default();
        self.world.observed.now += BACKOFF_END;
        while self.is_window_closed() {
            self.world.observed.now += SignedDuration::from_hours(1);
        }
        self.run_until_quiet();
        let status = self.world.observed.cluster.status.as_ref().unwrap();
        let is_balanced = status
            .balance
            .iter()
            .all(|balance| balance.state == BalanceState::Balanced);
        let holders: BTreeSet<&String> = self.map.iter().map(|range| &range.database).collect();
        assert!(
            is_balanced && holders.len() == DATABASES && self.remaining().is_empty(),
            "seed {}: {status:?}",
            self.seed
        );
        assert!(self.world.condition("Stalled").starts_with("False"));
    }
}

#[test]
fn only_a_danger_to_a_move_delays_it_and_the_status_names_the_delay() {
    let seeds = std::env::var("TIM_TEST_BALANCE_SEEDS").map_or(24, |text| text.parse().unwrap());
    let mut seen = BTreeSet::new();
    for mut history in (0..seeds).map(History::new) {
        history.run();
        seen.append(&mut history.seen);
    }
    assert_eq!(seen.len(), 3, "{seen:?}");
}

#[test]
fn failed_step_is_retried_with_a_growing_backoff_and_asks_for_help_until_it_succeeds() {
    let mut history = History::new(0);
    history.now.full.insert("d4".into());
    history.run_until_quiet();
    let failures = |history: &History| {
        let all = history.operations.values();
        all.filter(|operation| operation.report.phase == Phase::Failed)
            .count()
    };
    // The other moves have gone ahead, and each has taken some seconds.
    assert!(history.remaining().iter().all(|step| step.target == "d4"));
    while failures(&history) < 2 {
        history.world.observed.now += SignedDuration::from_secs(30);
        history.run_until_quiet();
    }
    for (count, seconds) in (2..).zip([120, 480, 1_920, 3_600, 3_600, 3_600]) {
        let stalled = history.world.condition("Stalled");
        assert_eq!(
            stalled.starts_with("True TIM-R132 the move to d4"),
            count >= 3,
            "{stalled}"
        );
        let steps = history.world.observed.layout_steps.iter();
        let statuses = steps.filter_map(|step| step.status.as_ref());
        let failed = statuses.filter(|status| status.phase == Phase::Failed);
        let latest = failed.filter_map(|status| status.completion_time.clone()).max();
        history.world.observed.now = latest.unwrap().0 + SignedDuration::from_secs(seconds - 10);
        history.run_until_quiet();
        assert_eq!(failures(&history), count);
        history.world.observed.now += SignedDuration::from_secs(10);
        history.run_until_quiet();
        assert_eq!(failures(&history), count + 1);
        assert!(history.world.observed.layout_steps.len() <= 10);
    }

    // Deleting the step that the message names retries at once.
    history.now.full.clear();
    let failed = history.world.observed.layout_steps.pop().unwrap();
    let name = failed.metadata.name.unwrap();
    history.operations.remove(&name);
    let status = history.world.observed.cluster.status.clone().unwrap();
    assert!(
        status
            .balance
            .unwrap()
            .message
            .contains(&format!("{name} has failed"))
    );
    history.run_until_quiet();
    assert_eq!(history.remaining(), []);
    assert!(history.world.condition("Stalled").starts_with("False"));
}

#[test]
fn failure_that_puts_the_data_in_doubt_halts_the_plan_and_is_named() {
    for code in ["TIM-R104", "TIM-R127", "TIM-R128"] {
        let mut world = World::new(super::SHIFTED);
        world.settle();
        world.report(Phase::Failed);
        world.latest().status.as_mut().unwrap().phase_reason = Some(format!("{code} details"));
        world.observed.now += BACKOFF_END;
        assert_eq!(world.settle(), super::NOTHING);
        let stalled = world.condition("Stalled");
        assert!(
            stalled.starts_with("True TIM-R124") && stalled.ends_with(&format!("{code} details")),
            "{stalled}"
        );
    }
}
