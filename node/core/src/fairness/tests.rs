//! A seeded model: tenants send to a node that commits in batches, one at a time.

use super::limit::{LEASE_MAX_US, PROBE_INTERVAL_MAX_US, WINDOW_IDLE};
use super::*;

const STEP_US: u64 = 250;
/// A commit takes this long, give or take a quarter, and longer for each message.
const COMMIT_US: u64 = 3_000;
const MESSAGE_US: u64 = 500;
const BATCH_MAX: usize = 512;
/// Each of the flood's sessions has one request that waits for its turn.
const FLOOD_SESSIONS: usize = 16;
/// Time for the next probe, and a few more.
const SETTLE_SECONDS: u64 = PROBE_INTERVAL_MAX_US / SECOND_US + 5;
const TURN_FRAMES: u64 = 64;
const FLOOD_IN_FLIGHT_MAX: usize = 1_024;

#[derive(Clone, Copy)]
struct Message {
    grant: Option<Grant>,
    is_quiet: bool,
    sent_us: u64,
    submitted_us: u64,
}

struct Model {
    /// `None` admits everything.
    fairness: Option<Fairness<Message>>,
    /// The flooding tenant and the quiet one.
    tenants: [Tenant; 2],
    seed: u64,
    now_us: u64,
    commit_us: u64,
    flood_waiting: usize,
    queue: VecDeque<Message>,
    batch: Vec<Message>,
    batch_ends_us: u64,
}

/// The quiet tenant's latencies, and the flood's throughput.
#[derive(Debug)]
struct Measured {
    p50_us: u64,
    p99_us: u64,
    flood_per_second: u64,
}

impl Model {
    fn new(seed: u64) -> Self {
        Self {
            fairness: Some(Fairness::new(200)),
            tenants: ["flood", "quiet"].map(Tenant::new),
            seed: seed << 32,
            now_us: 0,
            commit_us: COMMIT_US,
            flood_waiting: 0,
            queue: VecDeque::new(),
            batch: Vec::new(),
            batch_ends_us: 0,
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.seed += 1;
        crate::placement::hash(&self.seed.to_le_bytes()) % bound
    }

    fn send(&mut self, is_quiet: bool) {
        let now_us = self.now_us;
        let tenant = &self.tenants[usize::from(is_quiet)];
        let message = Message {
            grant: None,
            is_quiet,
            sent_us: now_us,
            submitted_us: now_us,
        };
        let Some(fairness) = &mut self.fairness else {
            return self.queue.push_back(message);
        };
        let wanted = if is_quiet { 1 } else { TURN_FRAMES };
        match fairness.request(now_us, tenant, wanted, message) {
            Some((message, grant)) => self.submit(message, grant),
            None => self.flood_waiting += usize::from(!is_quiet),
        }
    }

    fn submit(&mut self, mut message: Message, grant: Grant) {
        message.grant = Some(Grant { places: 1, ..grant });
        message.submitted_us = self.now_us;
        self.queue
            .extend(std::iter::repeat_n(message, grant.places as usize));
    }

    /// Returns the messages that this step has committed.
    fn step(&mut self) -> Vec<Message> {
        self.now_us += STEP_US;
        let is_free = self.now_us >= self.batch_ends_us;
        let done = if is_free {
            std::mem::take(&mut self.batch)
        } else {
            Vec::new()
        };
        let mut resumed = Vec::new();
        let mut resume = |message: Message, grant: Grant| {
            resumed.push((message, grant));
            true
        };
        if let Some(fairness) = &mut self.fairness {
            for message in &done {
                fairness.committed(self.now_us, self.now_us - message.submitted_us);
                fairness.release(self.now_us, message.grant.unwrap(), &mut resume);
            }
            if is_free {
                fairness.tick(self.now_us, &mut resume);
            }
        }
        if is_free && !self.queue.is_empty() {
            self.batch = self.queue.drain(..self.queue.len().min(BATCH_MAX)).collect();
            let commit_us = self.commit_us * 3 / 4 + self.below(self.commit_us / 2);
            self.batch_ends_us = self.now_us + commit_us + MESSAGE_US * self.batch.len() as u64;
        }
        // A home starts its next commit before the senders have their outcomes.
        for (message, grant) in resumed {
            self.flood_waiting -= usize::from(!message.is_quiet);
            self.submit(message, grant);
        }
        done
    }

    fn run(&mut self, seconds: u64, quiet_per_second: u64, floods: bool) -> Measured {
        let mut latencies = Vec::new();
        let mut flooded = 0;
        for _ in 0..seconds * SECOND_US / STEP_US {
            if self.below(SECOND_US / STEP_US) < quiet_per_second {
                self.send(true);
            }
            while floods && self.flood_waiting < FLOOD_SESSIONS && self.queue.len() < FLOOD_IN_FLIGHT_MAX {
                self.send(false);
            }
            for message in self.step() {
                if message.is_quiet {
                    latencies.push(self.now_us - message.sent_us);
                } else {
                    flooded += 1;
                }
            }
        }
        latencies.sort_unstable();
        let percentile = |percent: usize| latencies.get(latencies.len() * percent / 100).copied();
        Measured {
            p50_us: percentile(50).unwrap_or(0),
            p99_us: percentile(99).unwrap_or(0),
            flood_per_second: flooded / seconds,
        }
    }
}

fn is_within_thrice(beside: &Measured, alone: &Measured) -> bool {
    beside.p50_us <= 3 * alone.p50_us && beside.p99_us <= 3 * alone.p99_us
}

#[test]
fn flood_keeps_half_its_rate_and_at_most_triples_the_latency_of_another_tenant() {
    let capacity = Model::new(0).run(3, 0, true).flood_per_second;
    for seed in 0..4 {
        let mut model = Model::new(seed);
        let alone = model.run(20, 20, false);
        let beside = model.run(20, 20, true);
        assert!(is_within_thrice(&beside, &alone), "{seed}: {beside:?}, {alone:?}");
        assert!(
            beside.flood_per_second >= capacity / 2,
            "{seed}: {beside:?}, {capacity}"
        );
    }
    let mut model = Model::new(0);
    model.fairness = None;
    let alone = model.run(5, 20, false);
    assert!(model.run(5, 20, true).p50_us > 20 * alone.p50_us);
}

#[test]
fn flood_is_not_throttled_below_a_latency_that_others_hardly_notice() {
    let mut limit = Limit::new(200);
    for (second, in_flight, latency_us) in [(1, 1, 500), (2, WINDOW_IDLE, 4_000)] {
        limit.observe(in_flight);
        limit.sample(second * SECOND_US, latency_us);
        limit.adjust(second * SECOND_US, false);
    }
    assert_eq!(limit.window(), WINDOW_IDLE);
}

#[test]
fn tenant_is_limited_only_while_another_is_active() {
    let mut model = Model::new(0);
    let mut unlimited = Model::new(0);
    unlimited.fairness = None;
    let capacity = unlimited.run(3, 0, true).flood_per_second;
    assert_eq!(model.run(3, 0, true).flood_per_second, capacity);
    // The node has never seen the latency without a flood.
    model.run(SETTLE_SECONDS, 20, true);
    let beside = model.run(20, 20, true);
    let alone = Model::new(0).run(20, 20, false);
    assert!(is_within_thrice(&beside, &alone), "{beside:?}, {alone:?}");
    model.run(ACTIVE_US / SECOND_US + 1, 0, true);
    assert!(model.run(3, 0, true).flood_per_second >= capacity * 9 / 10);
}

#[test]
fn baseline_follows_the_speed_of_the_database() {
    let mut model = Model::new(0);
    model.commit_us = COMMIT_US / 4;
    model.run(5, 20, false);
    model.commit_us = COMMIT_US / 2;
    model.run(5, 20, true);
    let slower = model.run(10, 20, true);
    assert!(
        slower.flood_per_second > SECOND_US / MESSAGE_US * 2 / 5,
        "{slower:?}"
    );

    let mut model = Model::new(0);
    let alone = model.run(20, 20, false);
    model.commit_us = 20 * COMMIT_US;
    model.run(10, 20, true);
    model.commit_us = COMMIT_US;
    model.run(SETTLE_SECONDS, 20, true);
    let faster = model.run(20, 20, true);
    assert!(is_within_thrice(&faster, &alone), "{faster:?}, {alone:?}");
}

#[test]
fn requests_wait_in_order_and_abandoned_ones_cost_nothing() {
    let mut fairness = Fairness::new(200);
    let [flood, quiet] = ["flood", "quiet"].map(Tenant::new);
    fairness.logged_in(0, &flood);
    fairness.logged_in(0, &quiet);
    let (_, all) = fairness.request(0, &flood, 100, 0).unwrap();
    assert_eq!(all.places, WINDOW_IDLE);
    for number in 1..=4 {
        assert_eq!(fairness.request(0, &flood, 1, number), None);
    }
    assert!(fairness.request(0, &quiet, 1, 0).is_some());
    let mut resumed = Vec::new();
    fairness.release(0, Grant { places: 1, ..all }, |number, _| {
        resumed.push(number);
        number == 3
    });
    assert_eq!(resumed, [1, 2, 3]);
    // Requests that never finish do not block their tenant.
    assert!(fairness.tick(LEASE_MAX_US - 1, |_, _| true));
    assert!(!fairness.tick(LEASE_MAX_US, |_, _| true));
}

#[test]
fn state_is_bounded_for_any_number_of_tenants() {
    let mut fairness = Fairness::<()>::new(200);
    for number in 0..2 * TENANTS_MAX {
        fairness.logged_in(0, &Tenant::new(&number.to_string()));
    }
    assert_eq!(fairness.shares.len(), TENANTS_MAX + 1);
    fairness.committed(ACTIVE_US, 0);
    assert!(fairness.shares.is_empty());
}
