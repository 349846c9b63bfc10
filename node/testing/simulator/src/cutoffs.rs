//! Cuts between nodes and databases, the shell of each node's [`Monitor`], and the checks of I18.
//!
//! In a storm, cuts mix with all other faults. Between storms, a *drill* makes one cut alone, so that time
//! limits apply.

use std::collections::{BTreeMap, BTreeSet};

use rand::Rng;
use tim_core::id::MessageKey;
use tim_core::reachability::{self, Dependency, Effect, Monitor, PROBE_TIMEOUT_MS, Probe, Reports};

use crate::event::{DatabaseIndex, Event, NodeIndex};
use crate::faults::AFTERMATH;
use crate::node::Status;
use crate::options::{MILLISECOND, Mutation, SECOND};
use crate::world::World;

/// How long a node's health check takes at most to notice dropped packets.
const NOTICED_AFTER: u64 = 4 * SECOND;
/// The faults of a storm have ended by this time after it.
pub(crate) const DRILL_AFTER: u64 = 20 * SECOND;
/// The time that a drill adds to a quiet period.
pub(crate) const DRILL_PERIOD: u64 = 60 * SECOND;
const DRILL_LENGTH: u64 = 25 * SECOND;
/// The time within which homes must have moved.
const FAILOVER_LIMIT: u64 = 10 * SECOND;

#[derive(Debug, Clone)]
pub(crate) enum CutEvent {
    Monitor {
        node: NodeIndex,
        boot: u64,
        event: reachability::Event,
    },
    BeginDrill,
    /// [`FAILOVER_LIMIT`] has passed.
    CheckDrill,
    EndDrill,
}

/// One node's part.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    monitor: Monitor,
    pub(crate) reports: Reports,
}

#[derive(Debug, Default)]
pub(crate) struct Cuts {
    /// The start and the end of the last cut of each route.
    periods: BTreeMap<(NodeIndex, DatabaseIndex), (u64, u64)>,
    drill: Option<Drill>,
    /// The completed drills in which a node still reached the database.
    pub(crate) failovers: u64,
}

#[derive(Debug)]
struct Drill {
    database: DatabaseIndex,
    nodes: BTreeSet<NodeIndex>,
    /// The submissions that were in flight on the other nodes at [`CutEvent::CheckDrill`].
    in_flight: Vec<(NodeIndex, MessageKey)>,
}

impl World {
    /// Returns whether a node's requests to a database fail.
    pub(crate) fn is_unreachable(&self, node: NodeIndex, database: DatabaseIndex) -> bool {
        self.databases[database].down || self.cut_since(node, database).is_some()
    }

    fn cut_since(&self, node: NodeIndex, database: DatabaseIndex) -> Option<u64> {
        let (from, until) = *self.cuts.periods.get(&(node, database))?;
        (self.now < until).then_some(from)
    }

    /// Cuts a node off from a random database during a storm.
    pub(crate) fn cut_off(&mut self, node: NodeIndex) {
        let database = self.random.random_range(0..self.databases.len());
        let length = self.between(SECOND, 15 * SECOND);
        self.cut_route(node, database, length);
    }

    fn cut_route(&mut self, node: NodeIndex, database: DatabaseIndex, length: u64) {
        self.trace
            .line(self.now, || format!("n{node} loses d{database} for {length} µs"));
        self.cuts
            .periods
            .insert((node, database), (self.now, self.now + length));
        self.checker.record_fault(self.now, self.now + length + AFTERMATH);
    }

    pub(crate) fn cut_event(&mut self, event: CutEvent) {
        match event {
            CutEvent::Monitor {
                node,
                boot,
                event: ref input,
            } => {
                if self.is_awake(node, boot, || Event::Cut(event.clone())) {
                    self.monitor(node, input.clone());
                }
            }
            CutEvent::BeginDrill => self.begin_drill(),
            CutEvent::CheckDrill => self.check_drill(),
            CutEvent::EndDrill => self.end_drill(),
        }
    }

    /// Runs a node's health checks, and takes the reports of the peers that it has a link to.
    pub(crate) fn reachability_tick(&mut self, node: NodeIndex) {
        for database in 0..self.databases.len() {
            let is_noticed = self
                .cut_since(node, database)
                .is_some_and(|since| self.now >= since + NOTICED_AFTER);
            if is_noticed || self.databases[database].down {
                let dependency = Dependency::database(&self.databases[database].name);
                self.monitor(node, reachability::Event::Suspected(dependency));
            }
        }
        self.monitor(node, reachability::Event::Timer);
        for peer in self.linked_peers(node) {
            let reports = self.nodes[peer].reachability.reports.outgoing();
            self.nodes[node]
                .reachability
                .reports
                .receive(self.names[peer].clone(), reports);
        }
        let own = &mut self.nodes[node];
        let Reachability { monitor, reports } = &mut own.reachability;
        reports.set_own(&self.names[node], monitor.standings(), &own.view);
        if reports.cutoffs(&own.view) != *own.view.cutoffs() {
            // As after any view change, deliveries wait while the presence shards move.
            self.checker.record_fault(self.now, self.now + AFTERMATH);
            self.views.changed_at = self.now;
            let view = self.view_of(node);
            self.view_changed(node, view);
        }
    }

    fn linked_peers(&self, node: NodeIndex) -> Vec<NodeIndex> {
        (0..self.nodes.len())
            .filter(|peer| {
                *peer != node && self.nodes[*peer].status == Status::Up && !self.network.is_cut(node, *peer)
            })
            .collect()
    }

    fn monitor(&mut self, node: NodeIndex, event: reachability::Event) {
        let now = self.moment();
        let mut effects = Vec::new();
        self.nodes[node]
            .reachability
            .monitor
            .handle(now, event, &mut effects);
        for effect in effects {
            let (is_reached, event) = match effect {
                Effect::Probe(dependency) => {
                    let is_reached = self.reaches(node, &dependency);
                    (
                        is_reached,
                        reachability::Event::Probed(dependency, Probe::of(is_reached)),
                    )
                }
                Effect::FindWitness(dependency, _) => {
                    let is_believed = self.options.mutation == Some(Mutation::WitnessWithoutProbe);
                    let witness = self
                        .linked_peers(node)
                        .into_iter()
                        .find(|peer| is_believed || self.reaches(*peer, &dependency));
                    let witness = witness.map(|peer| self.names[peer].clone());
                    (
                        witness.is_some(),
                        reachability::Event::Witnessed(dependency, witness),
                    )
                }
            };
            let after_ms = if is_reached {
                self.between(1, 100)
            } else {
                PROBE_TIMEOUT_MS
            };
            let boot = self.nodes[node].boot;
            self.later(
                after_ms * MILLISECOND,
                Event::Cut(CutEvent::Monitor { node, boot, event }),
            );
        }
    }

    fn reaches(&self, node: NodeIndex, dependency: &Dependency) -> bool {
        let database = self
            .databases
            .iter()
            .position(|database| database.name.as_str() == dependency.name);
        database.is_some_and(|database| !self.is_unreachable(node, database))
    }

    /// Cuts one node, several or all of them off from a database that is in use.
    fn begin_drill(&mut self) {
        if self.now + DRILL_LENGTH > self.options.calm() {
            return;
        }
        let id = self.random.random::<[u8; 8]>();
        let all = self.nodes.len();
        let first = self.random.random_range(0..all);
        let count = self.random.random_range(1..=all);
        let nodes: BTreeSet<NodeIndex> = (first..first + count).map(|node| node % all).collect();
        let database = self.database_of(&id);
        for node in &nodes {
            self.cut_route(*node, database, DRILL_LENGTH);
        }
        self.cuts.drill = Some(Drill {
            database,
            nodes,
            in_flight: Vec::new(),
        });
        self.later(FAILOVER_LIMIT, Event::Cut(CutEvent::CheckDrill));
        self.later(DRILL_LENGTH - SECOND, Event::Cut(CutEvent::EndDrill));
    }

    /// Every node must know exactly the nodes that are cut off, and none in an outage.
    fn check_drill(&mut self) {
        let Some(drill) = &mut self.cuts.drill else { return };
        let dependency = Dependency::database(&self.databases[drill.database].name);
        let is_outage = drill.nodes.len() == self.nodes.len();
        for (index, node) in self.nodes.iter().enumerate() {
            for (subject, name) in self.names.iter().enumerate() {
                let standing = node
                    .view
                    .cutoffs()
                    .get(name)
                    .and_then(|standings| standings.get(&dependency));
                if (standing == Some(&reachability::Standing::CutOff))
                    != (drill.nodes.contains(&subject) && !is_outage)
                {
                    let what = format!(
                        "n{index} sees {name} as {standing:?} while {:?} lack {dependency}",
                        drill.nodes
                    );
                    self.checker.violate("I18", self.now, what);
                }
            }
            if !drill.nodes.contains(&index) {
                drill.in_flight.extend(node.tags.keys().map(|key| (index, *key)));
            }
        }
    }

    /// The submissions of the other nodes must not wait for the cut to end.
    fn end_drill(&mut self) {
        let Some(drill) = self.cuts.drill.take() else {
            return;
        };
        self.cuts.failovers += u64::from(drill.nodes.len() < self.nodes.len());
        for (index, key) in drill.in_flight {
            let node = &self.nodes[index];
            // A closed session gets no outcome.
            if let Some((tag, _)) = node
                .tags
                .get(&key)
                .filter(|(_, session)| node.sessions.contains_key(session))
            {
                let what = format!(
                    "message {tag} waits on n{index} while only {:?} lack d{}",
                    drill.nodes, drill.database
                );
                self.checker.violate("I18", self.now, what);
            }
        }
    }
}
