//! Seeded histories of a balanced cluster with concurrent moves, capacities, spares, windows and edits. The
//! steps end in random order. `TIM_TEST_BALANCE_SEEDS` sets their number.

#![allow(clippy::panic, reason = "tests")]

use jiff::SignedDuration;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use tim_crds::{
    TimRepartitionStatus, Time,
    cluster::{BalanceState, Database},
    repartition::{CutoverStatus, RangeProgress},
};
use tim_plan::{
    Action,
    balance::{Histogram, USABLE},
    layout,
    observed::{RepartitionSummary, ReportedRange},
    plan,
    repartition::{Kind, Movement, describe},
};

use super::{Phase, World};

const GIB: u64 = 1 << 30;
const ROUNDS_MAX: usize = 3_000;
/// The rounds in which the spec is edited.
const EDITED_ROUNDS: usize = 60;

impl World {
    /// Declares the databases `d0`, `d1` and so on, which the nodes have opened.
    pub(super) fn set_databases(&mut self, count: usize) {
        let names: Vec<String> = (0..count).map(|number| format!("d{number}")).collect();
        let database = |name: &String| -> Database {
            serde_json::from_value(json!({"name": name, "dsnSecretRef": {"name": name}})).unwrap()
        };
        self.observed.cluster.spec.databases = names.iter().map(database).collect();
        let dsn = self.observed.databases["d0"].clone();
        self.observed.databases = names.iter().map(|name| (name.clone(), dsn.clone())).collect();
        for report in self.observed.nodes.iter_mut().flat_map(|node| &mut node.report) {
            report.open_databases.clone_from(&names);
        }
    }

    fn ranges(&self) -> Vec<ReportedRange> {
        self.observed.nodes[0].report.as_ref().unwrap().ranges.clone()
    }

    /// Panics unless the step at this index fits the map.
    fn movement(&self, index: usize) -> Movement {
        describe(&self.observed.layout_steps[index].spec.operation, &self.ranges()).unwrap()
    }

    fn set_phase(&mut self, index: usize, phase: Phase) -> &mut TimRepartitionStatus {
        let status = self.observed.layout_steps[index].status.get_or_insert_default();
        status.phase = phase;
        status.completion_time = phase.is_final().then_some(Time(self.observed.now));
        status
    }

    fn begin(&mut self, index: usize) {
        let Movement {
            from, source, target, ..
        } = self.movement(index);
        let status = self.set_phase(index, Phase::Copying);
        status.operation_id = Some("id".into());
        status.ranges = vec![RangeProgress {
            from,
            source,
            target,
            ..RangeProgress::default()
        }];
    }

    pub(super) fn cut_over(&mut self, index: usize) {
        self.begin(index);
        let movement = self.movement(index);
        let mut map = layout::of(&self.ranges());
        map.retain(|range| range.from != movement.from);
        let mut map: Vec<(u32, &str)> = map.iter().map(|range| (range.from, &*range.database)).collect();
        map.extend((movement.kind != Kind::Merge).then_some((movement.from, &*movement.target)));
        map.sort_unstable();
        self.publish(&map);
        let switched_at = Some(Time(self.observed.now));
        let status = self.set_phase(index, Phase::Switched);
        status.point_of_no_return = true;
        status.cutover = Some(CutoverStatus {
            switched_at,
            ..CutoverStatus::default()
        });
    }

    /// Plays the nodes for one phase of a step.
    pub(super) fn advance(&mut self, index: usize) {
        let step = &self.observed.layout_steps[index];
        match step.status.as_ref().map(|status| status.phase) {
            Some(Phase::Switched) => drop(self.set_phase(index, Phase::Completed)),
            Some(phase) if phase.is_final() => {}
            _ if step.spec.cancel => drop(self.set_phase(index, Phase::Canceled)),
            None => self.begin(index),
            Some(_) => self.cut_over(index),
        }
    }
}

struct History {
    seed: u64,
    random: StdRng,
    world: World,
    limit: usize,
    /// The unfinished steps, by name. Each has rows in both of its databases.
    running: Vec<(String, Movement)>,
    /// The most that have copied data at once.
    concurrent_max: usize,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let window = json!({"maintenanceWindows": [{"start": "00:00", "durationMinutes": 720}]});
        let mut world = World::balanced(1, if seed.is_multiple_of(2) { window } else { json!({}) });
        let count = random.random_range(4..=8);
        world.set_databases(count);
        world.publish(&[(0, "d0"), (85 * 4_096, "d1"), (170 * 4_096, "d2")]);
        world
            .usage()
            .bytes
            .fill_with(|| random.random_range(GIB / 2..GIB * 3 / 2));
        world.usage().bytes[random.random_range(0..256)] = random.random_range(1..30) * GIB;
        for index in 0..count {
            let database = world.database(index);
            database.capacity = Some(format!("{}Gi", random.random_range(60..130)));
            database.spare = index > 3 && random.random_bool(0.3);
        }
        let limit = seed as usize % 4 + 1;
        world.observed.cluster.spec.partitioning.concurrent_moves = Some(limit as u32);
        Self {
            seed,
            random,
            world,
            limit,
            running: Vec::new(),
            concurrent_max: 0,
        }
    }

    /// Reconciles once. The operator may be killed before it writes the status.
    fn reconcile(&mut self) -> Option<BalanceState> {
        let observed = &mut self.world.observed;
        observed.repartitions = observed
            .layout_steps
            .iter()
            .filter_map(RepartitionSummary::of)
            .collect();
        self.running
            .retain(|(name, _)| observed.repartitions.iter().any(|other| other.name == *name));
        let plan = plan(observed);
        for action in plan.actions {
            let is_creation = matches!(action, Action::CreateRepartition(_));
            self.world.carry_out(action);
            if is_creation {
                self.check_new_step();
            }
        }
        let state = plan.status.balance.as_ref().map(|balance| balance.state);
        if self.random.random_bool(0.8) {
            self.world.observed.cluster.status = Some(plan.status);
        }
        state
    }

    fn check_new_step(&mut self) {
        let seed = self.seed;
        let step = self.world.movement(self.world.observed.layout_steps.len() - 1);
        let shares = self.running.iter().any(|(_, other)| other.shares_database(&step));
        let copying = self
            .world
            .observed
            .repartitions
            .iter()
            .filter(|other| other.awaits.is_none());
        let count = if self.limit == 1 {
            self.running.len()
        } else {
            copying.count()
        };
        assert!(
            !shares && count < self.limit,
            "seed {seed}: {step} beside {:?}",
            self.running
        );
        let hour = self.world.observed.now.as_second() / 3_600 % 24;
        assert!(
            seed % 2 == 1 || hour < 12,
            "seed {seed}: {step} outside its window"
        );
        // No other step has rows in the target, so the map accounts for all of them.
        let map = layout::of(&self.world.ranges());
        let bytes = self.world.usage().bytes.clone();
        let size =
            Histogram(&bytes).of(&map, &step.target) + Histogram(&bytes).between(step.from, step.until);
        let capacity = self
            .world
            .database(step.target[1..].parse().unwrap())
            .capacity
            .clone();
        let capacity: f64 = capacity.unwrap().trim_end_matches("Gi").parse().unwrap();
        let fill = size / GIB as f64 / capacity;
        assert!(
            !step.moves_data() || fill <= USABLE,
            "seed {seed}: {step} fills it to {fill}"
        );
        let name = self.world.latest().metadata.name.clone().unwrap();
        self.running.push((name, step));
        let moving = self.running.iter().filter(|(_, step)| step.moves_data());
        self.concurrent_max = self.concurrent_max.max(moving.count());
    }

    /// Runs until the balancer rests.
    fn run(&mut self) {
        for round in 0..ROUNDS_MAX {
            let state = self.reconcile();
            let rests = matches!(
                state,
                Some(BalanceState::Balanced | BalanceState::Uneven | BalanceState::Halted)
            );
            if round > EDITED_ROUNDS && rests && self.running.is_empty() {
                let stalled = self.world.condition("Stalled");
                assert!(!stalled.contains("TIM-R124"), "seed {}: {stalled}", self.seed);
                return;
            }
            self.world.observed.now += SignedDuration::from_mins(self.random.random_range(0..40));
            for index in 0..self.world.observed.layout_steps.len() {
                if self.random.random_bool(0.4) {
                    self.world.advance(index);
                }
            }
            if round < EDITED_ROUNDS && self.random.random_bool(0.06) {
                let index = self
                    .random
                    .random_range(1..self.world.observed.cluster.spec.databases.len());
                self.world.database(index).weight = Some(self.random.random_range(0..4));
            }
        }
        panic!("seed {}: {:?}", self.seed, self.world.observed.cluster.status);
    }
}

#[test]
fn steps_share_no_database_overfill_none_keep_their_window_and_end() {
    let seeds = std::env::var("TIM_TEST_BALANCE_SEEDS").map_or(8, |text| text.parse().unwrap());
    let mut concurrent_max = 0;
    for mut history in (0..seeds).map(History::new) {
        history.run();
        concurrent_max = concurrent_max.max(history.concurrent_max);
    }
    assert!(concurrent_max >= 3, "{concurrent_max}");
}
