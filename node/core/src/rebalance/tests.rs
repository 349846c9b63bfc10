//! Runs the rebalancer against models of load balancers.

use super::*;
use crate::fixture::node;

const MINUTE_MS: u64 = 60_000;
/// What a node closes per round at the default `drain.connections_per_second`.
const CLOSES_MAX: u64 = 2_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Balancer {
    Random,
    RoundRobin,
    LeastConnections,
    /// The SDKs, given every node's URL.
    NextUrl,
    Sticky,
    /// Random, but it does not know the last node.
    WithoutLast,
}
use Balancer::{LeastConnections, NextUrl, Random, RoundRobin, Sticky, WithoutLast};

struct World {
    machine: Rebalancer,
    loads: Vec<Load>,
    balancer: Balancer,
    closes_max: u64,
    /// For each recent round, its time and the arrivals at each node.
    arrivals: Vec<(Moment, Vec<u64>)>,
    now: Moment,
    seed: u64,
    turn: usize,
}

impl World {
    fn new(balancer: Balancer, counts: &[u64], seed: u64) -> Self {
        let load = |(index, sessions): (usize, &u64)| Load {
            node: node(&format!("n{index}")),
            sessions: *sessions,
            obstacle: None,
        };
        Self {
            machine: Rebalancer::new(Config {
                automatic: true,
                percent_per_minute: 30,
            }),
            loads: counts.iter().enumerate().map(load).collect(),
            balancer,
            closes_max: CLOSES_MAX,
            arrivals: Vec::new(),
            now: Moment(0),
            seed,
            turn: 0,
        }
    }

    fn random(&mut self, below: usize) -> usize {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.seed >> 33) as usize % below
    }

    /// Large numbers of clients travel in groups, which is faster and only adds noise.
    fn reconnect(&mut self, from: usize, mut clients: u64) {
        let nodes = self.loads.len();
        let mut groups = 32;
        while clients > 0 {
            self.turn += 1;
            let serving =
                (0..nodes).filter(|index| self.loads[*index].obstacle != Some(Obstacle::NotServing));
            let to = match self.balancer {
                LeastConnections => serving.min_by_key(|index| self.loads[*index].sessions).unwrap(),
                Random => self.random(nodes),
                RoundRobin => self.turn % nodes,
                NextUrl => (from + 1) % nodes,
                Sticky => from,
                WithoutLast => self.random(nodes - 1),
            };
            if self.loads[to].obstacle != Some(Obstacle::NotServing) {
                let group = clients.div_ceil(groups);
                self.loads[to].sessions += group;
                if let Some((_, arrived)) = self.arrivals.last_mut() {
                    arrived[to] += group;
                }
                clients -= group;
                groups -= 1;
            }
        }
    }

    /// Returns the sessions that were closed.
    fn run(&mut self, duration_ms: u64) -> u64 {
        let end = self.now.plus_ms(duration_ms);
        let mut moves = 0;
        while self.now < end {
            if self.machine.needs_survey(self.now) {
                moves += self.round();
            }
            // A round is longer if a session is slow to confirm its deliveries.
            let delay_ms = self.random(2_000) as u64;
            self.now = self.now.plus_ms(ROUND_MS + delay_ms);
        }
        moves
    }

    fn round(&mut self) -> u64 {
        let mut plan = self.machine.plan(self.now, &self.loads);
        let total: u64 = self.loads.iter().map(|load| load.sessions).sum();
        assert!(plan.iter().sum::<u64>() <= total / 40 + 2 * self.loads.len() as u64);
        self.arrivals
            .retain(|(at, _)| self.now < at.plus_ms(SESSION_AGE_MIN_MS));
        self.arrivals.push((self.now, vec![0; self.loads.len()]));
        for (from, count) in plan.iter_mut().enumerate() {
            let young = self.arrivals.iter().map(|(_, arrived)| arrived[from]).sum();
            let movable = self.loads[from].sessions.saturating_sub(young);
            *count = movable.min(self.closes_max).min(*count);
            self.loads[from].sessions -= *count;
            self.reconnect(from, *count);
        }
        let closed = plan.iter().sum();
        if !plan.is_empty() {
            self.machine.closed(closed);
        }
        closed
    }

    fn restart_each_node(&mut self) {
        for index in (0..self.loads.len()).rev() {
            self.loads[index].obstacle = Some(Obstacle::NotServing);
            let clients = std::mem::take(&mut self.loads[index].sessions);
            self.reconnect(index, clients);
            let during = self.run(ROUND_MS);
            self.loads[index].obstacle = None;
            assert_eq!(during + self.run(2 * ROUND_MS), 0, "moves during a rollout");
        }
    }

    fn stall(&self) -> Option<Stall> {
        match self.machine.state() {
            State::Stalled { cause, .. } => Some(*cause),
            _ => None,
        }
    }
}

/// Scales from `before` to `nodes`, or restarts all if the two are equal.
fn check_convergence(balancer: Balancer, (before, nodes, total): (u64, u64, u64), seed: u64) {
    let share = |index| {
        if index < before {
            (total + index) / before
        } else {
            0
        }
    };
    let mut world = World::new(balancer, &Vec::from_iter((0..nodes).map(share)), seed);
    if before == nodes {
        world.restart_each_node();
    }
    let counts = |world: &World| Vec::from_iter(world.loads.iter().map(|load| load.sessions));
    let surplus = |count: &u64| count.saturating_sub(total / nodes);
    let needed: u64 = counts(&world).iter().map(surplus).sum();
    // The node may notice the change 15 s late.
    let mut moves = world.run(5 * MINUTE_MS - 15_000);
    let case = format!(
        "{balancer:?}, {before} to {nodes}, seed {seed}: {:?}",
        counts(&world)
    );
    let is_close = |count: &u64| (count * nodes).abs_diff(total) * 4 <= total;
    assert!(counts(&world).iter().all(is_close), "{case}");
    moves += world.run(2 * MINUTE_MS);
    let bound = match balancer {
        LeastConnections => needed + total / 40 + 2 * nodes,
        _ => total + total / 4 + 32 * nodes,
    };
    assert!(moves <= bound, "{moves} moves; {case}");
    assert_eq!(world.run(MINUTE_MS), 0, "{case}");
    assert_eq!(world.machine.state(), &State::Balanced, "{case}");
}

#[test]
fn sessions_spread_within_five_minutes_and_then_stay() {
    for seed in 0..3 {
        for balancer in [Random, RoundRobin, LeastConnections] {
            for case in [
                (1, 2, 15),
                (2, 4, 15),
                (3, 3, 16),
                (3, 4, 200),
                (2, 2, 5_000),
                (2, 4, 100_000),
                (8, 8, 1_000),
                (16, 17, 1_000_000),
                (16, 64, 1_000_000),
                (63, 64, 640),
                (63, 64, 1_000_000),
                (64, 64, 50_000),
            ] {
                check_convergence(balancer, case, seed);
            }
        }
        for case in [(2, 4, 15), (3, 3, 16), (3, 4, 10_000), (2, 4, 10_000)] {
            check_convergence(NextUrl, case, seed);
        }
    }
}

#[test]
fn balancer_that_avoids_a_node_stalls_the_run_with_growing_backoff() {
    for (balancer, each) in [(Sticky, 8), (Sticky, 50_000), (WithoutLast, 1_000)] {
        let mut world = World::new(balancer, &[each, each, 0], 1);
        let attempt = world.run(5 * MINUTE_MS);
        assert!((1..=each / 5 + 54).contains(&attempt), "{attempt}");
        assert_eq!(world.stall(), Some(Stall::NoArrivals));
        // After 10, 20 and 40 minutes.
        assert_eq!((world.run(120 * MINUTE_MS) + attempt / 2) / attempt, 3);
        world.balancer = Random;
        world.machine.request(world.now);
        world.run(5 * MINUTE_MS);
        assert_eq!(world.machine.state(), &State::Balanced);
    }
}

#[test]
fn unmovable_sessions_stall_the_run() {
    let mut world = World::new(Random, &[100, 0], 1);
    world.closes_max = 0;
    world.run(2 * MINUTE_MS);
    assert_eq!(world.stall(), Some(Stall::Unmovable));
}

#[test]
fn obstacle_pauses_a_run_unless_it_is_a_full_node_above_the_mean() {
    use Obstacle::{Full, NotServing, RefusesLogins, Unreachable};
    for obstacle in [NotServing, Unreachable, RefusesLogins, Full] {
        for index in [0, 1] {
            let mut world = World::new(Random, &[1_000, 0], 1);
            assert!(world.run(MINUTE_MS) > 0);
            world.loads[index].obstacle = Some(obstacle);
            let waits = (obstacle, index) != (Full, 0);
            assert_eq!(world.run(MINUTE_MS) == 0, waits, "{obstacle:?} on {index}");
            let waiting = State::Waiting(world.loads[index].node.clone(), obstacle);
            assert_eq!(*world.machine.state() == waiting, waits);
        }
    }
}

#[test]
fn small_differences_move_nothing() {
    for counts in [&[120, 80][..], &[8, 0, 0], &[5, 4, 3], &[1_000], &[]] {
        assert_eq!(World::new(Random, counts, 1).run(MINUTE_MS), 0, "{counts:?}");
    }
}

#[test]
fn request_runs_once_and_expires() {
    let mut world = World::new(Random, &[118, 82], 1);
    world.machine.config.automatic = false;
    world.machine.request(world.now);
    assert!(world.run(MINUTE_MS) > 0);
    assert_eq!(world.machine.state(), &State::Balanced);
    world.loads[1].sessions = 0;
    assert_eq!(world.run(MINUTE_MS), 0);

    world.loads[1].obstacle = Some(Obstacle::Full);
    world.machine.request(world.now);
    world.run(REQUEST_MS);
    world.loads[1].obstacle = None;
    assert_eq!(world.run(MINUTE_MS), 0);
    assert_eq!(world.machine.state(), &State::Off);
}
