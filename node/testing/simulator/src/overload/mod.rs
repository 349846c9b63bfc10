//! Presence on busy nodes: the cluster doubles, or all nodes slow down, while clients keep logging in.
//!
//! No session ends, so no account may be reported offline. The repair must end soon after its cause, and must
//! not register many more sessions than have moved.

#![allow(clippy::unwrap_used, reason = "the names and the map are made here")]

mod cluster;

use std::sync::Arc;

use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tim_core::engine::{self, Input};
use tim_core::id::{AccountId, DeviceClass, Generation, NodeName, SessionId};
use tim_core::placement;
use tim_core::presence::{Lookup, Registration, SessionEntry};
use tim_core::time::Moment;
use tim_core::view::View;

use crate::checker::Violation;
use crate::options::{MILLISECOND, Options, SECOND};
use crate::scale::view;
use cluster::Cluster;

/// The longest time between two joins, and the longest that gossip takes to announce one.
const JOIN_INTERVAL_MAX: u64 = 600 * MILLISECOND;
const SLOW_FACTOR: u64 = 5;
const SLOW_FOR: u64 = 30 * SECOND;
/// The time from the end of the disturbance until presence must be repaired.
const SETTLED_WITHIN: u64 = 30 * SECOND;
/// The interval between logins, and between lookups of [`SAMPLE`] accounts.
const STEP: u64 = 250 * MILLISECOND;
const SAMPLE: usize = 32;

/// A cluster and what happens to it.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    pub nodes: usize,
    pub sessions: usize,
    /// Presence gets one part in this many of a core.
    pub slowdown: u64,
    /// Whether as many nodes again join.
    pub doubles: bool,
    /// Whether all nodes run five times slower for 30 s.
    pub slows: bool,
}

impl Scenario {
    /// Each node has a core that is 90 % busy.
    pub const LARGE: Self = Self {
        nodes: 16,
        sessions: 100_000,
        slowdown: 10,
        doubles: true,
        slows: true,
    };
    /// Fewer and slower nodes, whose repair takes about as long.
    pub const SMALL: Self = Self {
        nodes: 4,
        sessions: 4_400,
        slowdown: 100,
        ..Self::LARGE
    };
}

/// The result of a run.
#[derive(Debug, Default)]
pub struct Report {
    /// The estimated bytes between nodes in ten seconds before the disturbance.
    pub idle_bytes: usize,
    pub registrations: usize,
    /// One for each login and each session that has another primary in the end, unless that is its own node.
    pub necessary: usize,
    /// The time from the end of the disturbance until every primary had all its sessions.
    pub settled_ms: Option<u64>,
    pub slowest_login_ms: u64,
    pub violations: Vec<Violation>,
}

struct World {
    scenario: Scenario,
    random: ChaCha8Rng,
    names: Vec<NodeName>,
    cluster: Cluster,
    /// The view after each join, beginning with that before the first.
    views: Vec<Arc<View>>,
    sessions: Vec<Registration>,
    report: Report,
}

/// Runs a scenario and checks it.
#[must_use]
pub fn run(options: &Options, scenario: Scenario) -> Report {
    let mut world = World::new(options, scenario);
    world.start();
    let end = world.disturb();
    world.observe(end);
    world.report
}

impl World {
    fn new(options: &Options, scenario: Scenario) -> Self {
        let n_nodes = scenario.nodes * (1 + usize::from(scenario.doubles));
        let names = Vec::from_iter((0..n_nodes).map(|n| NodeName::new(format!("n{n:03}")).unwrap()));
        let views = Vec::from_iter((scenario.nodes..=n_nodes).map(|n| view(&names[..n])));
        let first_views = (1..=n_nodes).map(|n| Arc::clone(&views[n.saturating_sub(scenario.nodes)]));
        let mut config = engine::Config::default();
        config.presence.mutations = options.core_mutations();
        Self {
            cluster: Cluster::new(&config, names.clone(), &Vec::from_iter(first_views)),
            random: ChaCha8Rng::seed_from_u64(options.seed),
            sessions: Vec::new(),
            report: Report::default(),
            scenario,
            names,
            views,
        }
    }

    fn new_session(&mut self, node: usize) -> Registration {
        let entry = SessionEntry {
            session: SessionId(self.random.random()),
            node: self.names[node].clone(),
            class: DeviceClass(1),
            generation: Generation(1),
            logged_in_ms: 0,
            sessions_max: 0,
            foreign: None,
        };
        let account = AccountId::new(format!("a{}", self.sessions.len())).unwrap();
        let registration = Registration { account, entry };
        self.sessions.push(registration.clone());
        registration
    }

    /// Registers the sessions, and measures the traffic of the settled cluster.
    fn start(&mut self) {
        let Scenario { nodes, sessions, .. } = self.scenario;
        for node in 0..nodes {
            let opened = Vec::from_iter((0..sessions / nodes).map(|_| self.new_session(node)));
            let at = self.random.random_range(0..SECOND);
            self.cluster.post(at, node, Input::Imported(opened, Vec::new()));
        }
        self.cluster.run(7 * SECOND);
        self.cluster.slowdown = self.scenario.slowdown;
        self.cluster.counts.bytes = 0;
        self.cluster.run(10 * SECOND);
        self.report.idle_bytes = self.cluster.counts.bytes;
        self.cluster.counts.registrations = 0;
        let moved = self.sessions.iter().filter(|held| {
            let before = placement::shard_owners_of(&held.account, &self.views[0]).primary;
            let after = self.primary(held);
            before != Some(after) && *after != held.entry.node
        });
        self.report.necessary = moved.count();
    }

    /// Returns a session's primary in the last view.
    fn primary(&self, held: &Registration) -> &NodeName {
        let view = self.views.last().unwrap();
        placement::shard_owners_of(&held.account, view).primary.unwrap()
    }

    /// Schedules the joins and slows the nodes down. Returns when that ends.
    fn disturb(&mut self) -> u64 {
        let mut joined_at = self.cluster.now;
        let mut seen_at = vec![joined_at; self.names.len()];
        for view in &self.views[1..] {
            joined_at += self.random.random_range(0..JOIN_INTERVAL_MAX);
            let n_nodes = view.nodes().len();
            self.cluster
                .post(joined_at, n_nodes - 1, Input::View(Arc::clone(view)));
            seen_at[n_nodes - 1] = joined_at;
            for (node, at) in seen_at[..n_nodes - 1].iter_mut().enumerate() {
                *at = (joined_at + self.random.random_range(0..JOIN_INTERVAL_MAX)).max(*at);
                self.cluster.post(*at, node, Input::View(Arc::clone(view)));
            }
        }
        if self.scenario.slows {
            self.cluster.slowdown *= SLOW_FACTOR;
            seen_at.push(self.cluster.now + SLOW_FOR);
        }
        seen_at.into_iter().max().unwrap()
    }

    fn observe(&mut self, end: u64) {
        let n_old = self.sessions.len();
        while self.report.violations.is_empty() && self.report.settled_ms.is_none() {
            if self.cluster.now < end {
                self.log_in();
            } else {
                self.cluster.slowdown = self.scenario.slowdown;
            }
            self.cluster.run(STEP);
            let now = self.cluster.now;
            let sample = Vec::from_iter((0..SAMPLE).map(|_| self.random.random_range(0..n_old)));
            let is_offline = |index: &usize| self.look_up(&self.sessions[*index]) == Lookup::Nobody;
            if self.cluster.counts.offline > 0 || sample.iter().any(is_offline) {
                self.violate("I5", "a live session is reported offline".to_owned());
            }
            let registrations = self.cluster.counts.registrations;
            let necessary = self.report.necessary;
            // A login can be repeated before the next ones are necessary.
            if registrations > 2 * necessary && (self.scenario.doubles || now >= end) {
                self.violate(
                    "overload",
                    format!("{registrations} registrations for {necessary} sessions"),
                );
            }
            if now >= end && self.is_settled() {
                self.report.settled_ms = Some((now - end) / MILLISECOND);
            } else if now > end + SETTLED_WITHIN {
                self.violate("overload", "presence has not settled".to_owned());
            }
        }
        self.report.registrations = self.cluster.counts.registrations;
        self.report.slowest_login_ms = self.cluster.counts.slowest_login / MILLISECOND;
    }

    fn log_in(&mut self) {
        let node = self.random.random_range(0..self.scenario.nodes);
        let registration = self.new_session(node);
        let now = self.cluster.now;
        self.report.necessary += usize::from(*self.primary(&registration) != registration.entry.node);
        self.cluster.logins.insert(registration.entry.session, now);
        self.cluster.post(now, node, Input::SessionOpened(registration));
    }

    fn look_up(&self, held: &Registration) -> Lookup {
        let owner = self.cluster.shard(self.primary(held)).owner();
        owner.lookup(Moment(self.cluster.now / MILLISECOND), &held.account)
    }

    fn is_settled(&self) -> bool {
        let mut shards = self.names.iter().map(|name| self.cluster.shard(name));
        shards.all(|shard| shard.usage().unregistered == 0)
            && self
                .sessions
                .iter()
                .all(|held| matches!(self.look_up(held), Lookup::Found(_)))
    }

    fn violate(&mut self, invariant: &'static str, what: String) {
        let at = self.cluster.now;
        self.report.violations.push(Violation { invariant, at, what });
    }
}
