//! Seeded histories of edits, growth and noisy measurements. `TIM_TEST_BALANCE_SEEDS` sets their number.

use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

use super::*;
use crate::{
    layout::steps_in_order,
    repartition::{Kind, Movement},
};

const BUCKETS: usize = 4_096;
/// The planner's limit, plus the error in measuring a database with few buckets.
const FILL_MAX: f64 = USABLE + 0.02;
const DEFAULT_SEEDS: u64 = 16;

struct World {
    seed: u64,
    random: StdRng,
    /// The true load, which the planner never sees.
    load: Vec<u64>,
    weights: Weights,
    /// In the unit of the load, which also stands for the bytes.
    capacities: Capacities,
    map: Vec<Range>,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = StdRng::seed_from_u64(seed);
        let count = [1, 2, 3, 5, 8, 16, 32, 64][seed as usize % 8];
        let skew: f64 = random.random_range(0.0..2.0);
        let load = (0..BUCKETS).map(|bucket| {
            let slope = 1.0 + skew * bucket as f64 / BUCKETS as f64;
            (1e6 * slope * random.random_range(0.5..1.5)) as u64
        });
        let range = |index| Range {
            from: SLOT_COUNT / count * index,
            database: format!("d{index}"),
        };
        let map: Vec<Range> = (0..count).map(range).collect();
        Self {
            seed,
            load: load.collect(),
            random,
            weights: map.iter().map(|range| (range.database.clone(), 2)).collect(),
            capacities: Capacities::new(),
            map,
        }
    }

    /// Adds, empties or reweights a database, or lets a part of the data grow.
    fn edit(&mut self) {
        let index = self.random.random_range(0..(self.weights.len() + 2).min(64));
        let name = format!("d{index}");
        match self.random.random_range(0..4) {
            0 if self.weights.len() > 1 => drop(self.weights.remove(&name)),
            1 => {
                let from = self.random.random_range(0..BUCKETS);
                self.load
                    .iter_mut()
                    .skip(from)
                    .take(BUCKETS / 4)
                    .for_each(|load| *load += *load / 4);
            }
            _ => drop(self.weights.insert(name, self.random.random_range(2..5))),
        }
    }

    /// Measures each bucket with an error of up to 5 %, or 1 % if it is large and so has many samples.
    fn measure(&mut self) -> Vec<u64> {
        let noisy = self.load.iter().map(|load| {
            let error: f64 = if *load > 20_000_000 { 0.01 } else { 0.05 };
            (*load as f64 * (1.0 + self.random.random_range(-error..error))) as u64
        });
        noisy.collect()
    }

    fn plan(&mut self) -> (Verdict, Vec<Movement>) {
        let measured = self.measure();
        let space = Space {
            bytes: Histogram(&measured),
            capacities: &self.capacities,
        };
        let verdict = assess(&self.map, &self.weights, Histogram(&measured), space);
        let Verdict::Better(layout) = &verdict else {
            return (verdict, Vec::new());
        };
        let steps = steps_in_order(&self.map, layout, &space.order(&self.map, layout).unwrap());
        (verdict, steps)
    }

    fn assess(&mut self) -> Verdict {
        self.plan().0
    }

    /// Runs at most `limit` steps of a plan, and returns the load that they have copied.
    fn run(&mut self, limit: usize) -> f64 {
        let (_, planned) = self.plan();
        planned.iter().take(limit).map(|step| self.apply(step)).sum()
    }

    /// Returns the fraction of its capacity that a database uses.
    fn fill(&self, name: &str) -> f64 {
        let capacity = self.capacities.get(name).copied().unwrap_or(f64::INFINITY);
        Histogram(&self.load).of(&self.map, name) / capacity
    }

    /// Returns whether the databases fit into 87 % of their capacities if, largest first, each bucket of one
    /// that does not fit moves to the database with the most room.
    fn greedy_fits(&self) -> bool {
        let load = Histogram(&self.load);
        let limit = |name: &String| {
            let capacity = self.capacities.get(name).copied().unwrap_or(f64::INFINITY);
            self.weights.get(name).map_or(0.0, |_| 0.87 * capacity)
        };
        let names = self
            .weights
            .keys()
            .chain(self.map.iter().map(|range| &range.database));
        let mut room: BTreeMap<&String, f64> = names
            .map(|name| (name, limit(name) - load.of(&self.map, name)))
            .collect();
        let donors: Vec<&String> = room.keys().copied().filter(|name| room[name] < 0.0).collect();
        let mut buckets: Vec<usize> = (0..BUCKETS).collect();
        buckets.sort_by_key(|bucket| u64::MAX - self.load[*bucket]);
        for bucket in buckets {
            let slot = bucket as u32 * load.width();
            let owner = &self
                .map
                .iter()
                .rfind(|range| range.from <= slot)
                .unwrap()
                .database;
            let bytes = self.load[bucket] as f64;
            let receivers = room.keys().copied().filter(|name| !donors.contains(name));
            let receiver = receivers.max_by(|left, right| room[left].total_cmp(&room[right]));
            if let Some(receiver) = receiver.filter(|name| room[owner] < -0.5 && room[name] >= bytes) {
                room.entry(owner).and_modify(|room| *room += bytes);
                room.entry(receiver).and_modify(|room| *room -= bytes);
            }
        }
        room.values().all(|room| *room >= -0.5)
    }

    fn apply(&mut self, step: &Movement) -> f64 {
        self.map.retain(|range| range.from != step.from);
        if step.kind != Kind::Merge {
            let from = step.from;
            let database = step.target.clone();
            self.map.push(Range { from, database });
            self.map.sort_by_key(|range| range.from);
        }
        if step.source == step.target {
            return 0.0;
        }
        let fill = self.fill(&step.target);
        assert!(fill <= FILL_MAX, "seed {}: {step} fills it to {fill}", self.seed);
        Histogram(&self.load).between(step.from, step.until)
    }

    /// Returns the load and the target of each database that has a weight.
    fn shares(&self) -> Vec<(f64, f64)> {
        let load = Histogram(&self.load);
        let unit = load.total() / f64::from(self.weights.values().sum::<u32>());
        let weights = self.weights.iter();
        weights
            .map(|(name, weight)| (load.of(&self.map, name), unit * f64::from(*weight)))
            .collect()
    }

    /// Noise may lift a database that was just below the trigger above it, but only once.
    fn assert_comes_to_rest(&mut self) {
        let plans = (0..6).filter(|_| self.run(usize::MAX) > 0.0).count();
        assert!(plans <= 1, "seed {}: {plans} further plans", self.seed);
    }

    fn assert_even(&self) {
        let seed = self.seed;
        for (held, target) in self.shares() {
            assert!(
                (held / target - 1.0).abs() <= 0.1,
                "seed {seed}: {held} of {target}"
            );
        }
        assert!(
            self.map
                .iter()
                .all(|range| self.weights.contains_key(&range.database)),
            "seed {seed}"
        );
    }

    /// Adds a room with this multiple of a database's share.
    fn add_room(&mut self, shares: f64) {
        let share = Histogram(&self.load).total() / self.weights.len() as f64;
        self.load[self.random.random_range(0..BUCKETS)] += (shares * share) as u64;
    }
}

fn worlds() -> impl Iterator<Item = World> {
    let seeds = std::env::var("TIM_TEST_BALANCE_SEEDS").map_or(DEFAULT_SEEDS, |text| text.parse().unwrap());
    (0..seeds).map(World::new)
}

#[test]
fn edits_at_any_step_end_even_with_few_bytes_and_ranges() {
    for mut world in worlds() {
        let seed = world.seed;
        for _ in 0..6 {
            world.edit();
            let interrupted_after = world.random.random_range(0..4);
            world.run(interrupted_after);
            world.edit();
            let fewest: f64 = world
                .shares()
                .iter()
                .map(|(held, target)| (target - held).max(0.0))
                .sum();
            let moved = world.run(usize::MAX);
            assert!(moved <= 1.25 * fewest, "seed {seed}: moved {moved} for {fewest}");
            world.assert_even();
            if moved > 0.0 {
                assert_eq!(world.assess(), Verdict::Even, "seed {seed}");
            }
        }
        world.assert_comes_to_rest();
        let ranges = world.map.len();
        assert!(
            ranges <= 5 * world.weights.len() + 8,
            "seed {seed}: {ranges} ranges"
        );
    }
}

#[test]
fn rooms_that_fit_a_share_are_balanced() {
    for mut world in worlds() {
        for _ in 0..world.weights.len().min(8) {
            let shares = world.random.random_range(0.1..0.6);
            world.add_room(shares);
        }
        world.weights.insert("new".into(), 2);
        world.run(usize::MAX);
        world.assert_even();
        world.assert_comes_to_rest();
    }
}

#[test]
fn room_beyond_any_share_gets_a_database_and_the_others_share_the_rest() {
    for mut world in worlds().filter(|world| world.weights.len() > 1) {
        world.add_room(4.0);
        world.run(usize::MAX);
        world.assert_comes_to_rest();
        assert_eq!(world.assess(), Verdict::Uneven, "seed {}", world.seed);
        let mut held: Vec<f64> = world.shares().iter().map(|(held, _)| *held).collect();
        held.sort_by(f64::total_cmp);
        let room = *world.load.iter().max().unwrap() as f64;
        assert!(held.pop().unwrap() <= 1.1 * room, "seed {}", world.seed);
        assert!(
            held[held.len() - 1] / held[0] <= 1.1 / 0.9,
            "seed {}: {held:?}",
            world.seed
        );
    }
}

#[test]
fn no_step_overfills_a_database_and_the_data_fits_whenever_a_greedy_layout_does() {
    let mut relieved = 0;
    // Unoptimised, a large cluster takes seconds.
    for mut world in worlds().filter(|world| world.weights.len() <= 8 || world.seed >= DEFAULT_SEEDS) {
        let seed = world.seed;
        for round in 0..4 {
            world.weights.insert(format!("new{round}"), 2);
            world.edit();
            let shares = world.random.random_range(0.0..0.8);
            world.add_room(shares);
            let mean = Histogram(&world.load).total() / world.weights.len() as f64;
            world.capacities.clear();
            for name in world.weights.keys() {
                let factor = match world.random.random_range(0..12) {
                    0 if round % 2 == 0 => continue,
                    1 => 1e-4,
                    _ => world.random.random_range(0.5..2.3),
                };
                world.capacities.insert(name.clone(), factor * mean);
            }
            let interrupted_after = world.random.random_range(0..3);
            world.run(interrupted_after);
            let fits = |world: &World| {
                let mut holders = world.map.iter().map(|range| &range.database);
                holders.all(|name| world.weights.contains_key(name) && world.fill(name) <= FILL_MAX)
            };
            let must_fit = world.greedy_fits();
            relieved += usize::from(must_fit && !fits(&world));
            world.run(usize::MAX);
            assert!(!must_fit || fits(&world), "seed {seed}, round {round}");
            let plans = (0..8).filter(|_| world.run(usize::MAX) > 0.0).count();
            assert!(plans <= 3, "seed {seed}, round {round}: {plans} further plans");
        }
        let ranges = world.map.len();
        assert!(
            ranges <= 10 * world.weights.len() + 16,
            "seed {seed}: {ranges} ranges"
        );
    }
    assert!(relieved >= 8, "{relieved}");
}
