//! Drives this node's [`Monitor`], and publishes the cutoffs of all nodes to its view, status and metrics.

mod peers;
mod probes;

pub(crate) use peers::{ReportStream, stream_reports};
pub(crate) use probes::witness;

use crate::layers::Layers;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use peers::{Subscriptions, Update};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_core::duty::Needs;
use tim_core::reachability::{Dependency, Event, Kind, Monitor, Reports};
use tim_node_runtime::clock;
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::periodic::Periodic;
use tim_telemetry::{attribute, names, observe_u64};
use tokio::sync::watch;
use tokio::time::sleep;

/// How often the databases' health and the peers' links are checked.
const CHECK_INTERVAL_MS: u64 = 500;
/// The pause before a leader that is cut off tries to hand over again.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(1);
/// The most dependencies that a status names.
const NAMED_MAX: usize = 5;

/// What only this node does not reach.
#[derive(Debug, Default, PartialEq)]
struct Unreachable {
    dependencies: Vec<Dependency>,
    peers: Vec<String>,
}

struct Driver<'a> {
    node: &'a Layers,
    monitor: Monitor,
    reports: Reports,
    subscriptions: Subscriptions,
    /// The monitor has at most one effect in flight for each dependency.
    effects: FuturesUnordered<BoxFuture<'a, Event>>,
    unreachable: watch::Sender<Unreachable>,
}

/// Runs until the process ends.
#[tim_macros::boxed]
pub(crate) async fn run(node: Arc<Layers>) {
    let driver = Driver {
        node: &node,
        monitor: Monitor::default(),
        reports: Reports::default(),
        subscriptions: Subscriptions::new(&node),
        effects: FuturesUnordered::new(),
        unreachable: watch::Sender::default(),
    };
    export(driver.unreachable.subscribe());
    driver.run().await;
}

impl Driver<'_> {
    async fn run(mut self) {
        let mut members = self.node.members.clone();
        members.mark_changed();
        loop {
            let wait_ms = self
                .monitor
                .deadline()
                .map_or(u64::MAX, |due| due.since_ms(clock::now()));
            tokio::select! {
                Ok(()) = members.changed() => {
                    let members = members.borrow().clone();
                    self.subscriptions.follow(&members);
                    self.reports.retain(|peer| members.get(peer).is_some());
                }
                suspected = self.node.suspicions.take() => for dependency in suspected {
                    self.handle(Event::Suspected(dependency));
                },
                Some(event) = self.effects.next() => self.handle(event),
                Some((peer, update)) = self.subscriptions.next() => match update {
                    Update::Reports(reports) => self.reports.receive(peer, reports),
                    Update::Disconnected => {}
                },
                () = sleep(Duration::from_millis(wait_ms.min(CHECK_INTERVAL_MS))) => self.handle(Event::Timer),
            }
            for database in self.node.databases.unusable() {
                self.handle(Event::Suspected(Dependency::database(&database)));
            }
            self.publish_cutoffs();
            self.publish_status();
        }
    }

    fn handle(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.monitor.handle(clock::now(), event, &mut effects);
        for effect in effects {
            self.effects.push(probes::perform(self.node, effect));
        }
    }

    fn publish_cutoffs(&mut self) {
        let node = self.node;
        let members = node.members.borrow().clone();
        self.reports
            .set_own(&node.name, self.monitor.standings(), members.view());
        replace(&node.cutoff_reports, self.reports.outgoing());
        if replace(&node.cutoffs, self.reports.cutoffs(members.view())) {
            let cutoffs = node.cutoffs.borrow();
            tracing::info!(nodes = ?cutoffs.keys(), "duties avoid the nodes that are cut off or recovering");
            // A whole zone may be cut off, and a duty should not have to fail on each of its nodes in turn.
            for (dependency, _) in cutoffs.values().flatten() {
                node.suspicions.raise(dependency.clone());
            }
        }
    }

    fn publish_status(&mut self) {
        let unreachable = Unreachable {
            dependencies: self.monitor.reached_by_others().cloned().collect(),
            peers: self.subscriptions.broken(&self.node.view.load()),
        };
        if !replace(&self.unreachable, unreachable) {
            return;
        }
        let unreachable = self.unreachable.borrow();
        let cut_off = list(&unreachable.dependencies).map(|list| {
            Report::new(
                &causes::CUT_OFF,
                format!("cut off from {list}, which another node reaches"),
            )
        });
        self.node
            .health
            .observe(Component::Reachability, Effect::Told, cut_off);
        let broken = list(&unreachable.peers).map(|list| {
            Report::new(
                &causes::LINK_BROKEN,
                format!("no link from {} to {list}", self.node.name),
            )
        });
        self.node.health.observe(Component::Links, Effect::Told, broken);
    }
}

/// Stores a value. Notifies the receivers and returns true if it differs.
fn replace<T: PartialEq>(sender: &watch::Sender<T>, value: T) -> bool {
    sender.send_if_modified(|held| std::mem::replace(held, value) != *held)
}

fn list(items: &[impl ToString]) -> Option<String> {
    let named = Vec::from_iter(items.iter().take(NAMED_MAX).map(ToString::to_string)).join(", ");
    match items.len() {
        0 => None,
        1..=NAMED_MAX => Some(named),
        count => Some(format!("{named} and {} more", count - NAMED_MAX)),
    }
}

fn export(unreachable: watch::Receiver<Unreachable>) {
    observe_u64(&names::UNREACHABLE_COUNT, move || {
        let Unreachable { dependencies, peers } = &*unreachable.borrow();
        let count = |kind: Kind| {
            (
                kind.name(),
                dependencies.iter().filter(|one| one.kind == kind).count(),
            )
        };
        let counts = Kind::ALL.map(count).into_iter().chain([("peer", peers.len())]);
        counts
            .map(|(kind, count)| (count as u64, vec![attribute(&names::DEPENDENCY_KIND, kind)]))
            .collect()
    });
}

/// Moves the control group's leadership, and with it the coordinators, away from a node that is cut off.
/// Never returns.
#[tim_macros::boxed]
pub(crate) async fn hand_over_leadership(node: &Layers) {
    let step = || async {
        let view = node.view.load_full();
        if Needs::LEADER.excludes(&node.name, &view) && node.control.status().borrow().is_leader {
            let candidates = Needs::LEADER.candidates(&view);
            let names: Vec<_> = candidates.iter().map(|other| other.name.clone()).collect();
            node.control.hand_over_to(&names).await;
        }
        Ok(())
    };
    Periodic::new(&node.health, "leader handover", HANDOVER_INTERVAL)
        .run(step)
        .await;
}
