//! Background tasks that watch the membership, the partition map, the clock and the certificate.

mod slow_commits;

use crate::layers::Layers;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_cluster::control::OutageDetector;
use tim_cluster::links::Handshaker;
use tim_cluster::membership::{MemberState, Members, MembershipEvent};
use tim_core::journal::Update;
use tim_core::slots::Slots;
use tim_node_runtime::clock;
use tim_node_runtime::clock::JumpDetector;
use tim_node_runtime::engine::Input;
use tim_node_runtime::health::{Component, Effect};
use tim_node_runtime::periodic::Periodic;
use tokio::sync::mpsc;

/// How often the clock, the certificate and the control group are checked.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a clock jump is reported.
const CLOCK_SHOWN: Duration = Duration::from_secs(60);
/// Interval between confirmations of the recorded time. Jitter staggers the nodes.
const TIME_INTERVAL: Duration = Duration::from_mins(5);
/// How long gossip with an unknown key is reported after it was last seen. Nodes announce themselves more
/// often than that.
const FOREIGN_KEY_SHOWN_MS: u64 = 35_000;

/// Propagates every change of the serving nodes and their cutoffs, until membership ends.
#[tim_macros::boxed]
pub(crate) async fn members(node: Arc<Layers>) {
    let mut members = node.members.clone();
    let mut cutoffs = node.cutoffs.subscribe();
    loop {
        let present = members.borrow_and_update().clone();
        view_of(&node, &present);
        tokio::select! {
            changed = members.changed() => if changed.is_err() {
                return;
            },
            Ok(()) = cutoffs.changed() => {}
        }
    }
}

fn view_of(node: &Layers, members: &Members) {
    let known = members.clone();
    node.peers.keep_only(|name| known.get(name).is_some());
    node.streams.keep_only(|name| known.get(name).is_some());
    let before = node.view.load_full();
    let connections = node.config.storage.connections_per_node(members.nodes().len());
    node.databases.limit_connections(connections);
    let view = members.view().clone().with_cutoffs(node.cutoffs.borrow().clone());
    let view = Arc::new(view);
    if before == view {
        return;
    }
    node.view.store(Arc::clone(&view));
    node.engine.post(Input::View(Arc::clone(&view)));
    if before.hash() == view.hash() {
        // The presence shards have not moved, so no session has to register again.
        return node.streams.view_adjusted(view);
    }
    node.streams.view_changed(view);
}

/// Passes the journals' updates to the repair of lost deliveries.
pub(crate) fn journals(node: &Layers) {
    let sessions = Arc::clone(&node.sessions);
    let databases = Arc::clone(&node.databases);
    node.journal.listen(move |database, update| {
        let mut dispatcher = sessions.dispatcher.lock();
        match update {
            Update::Changed(record) => dispatcher.changed(record),
            Update::Reset => dispatcher.reset(&Slots::of_database(&databases.map(), database)),
        }
    });
}

/// Releases this node's ownerships and rejoins when peers have marked it as failed or the process was
/// suspended.
pub(crate) async fn membership_events(
    node: Arc<Layers>,
    handshaker: Handshaker,
    mut events: mpsc::Receiver<MembershipEvent>,
) {
    while let Some(event) = events.recv().await {
        if event == MembershipEvent::UnknownKey {
            let now = clock::now().0.max(1);
            node.foreign_key_at_ms.store(now, Ordering::Relaxed);
            continue;
        }
        node.engine.post(Input::GiveUp);
        let observed = match &event {
            MembershipEvent::UnknownKey => continue,
            MembershipEvent::DeclaredDead => "peers marked this node as failed".to_owned(),
            MembershipEvent::LateTick(late) => format!("stalled for {} ms", late.as_millis()),
        };
        let report = Report::new(&causes::DECLARED_DEAD, observed);
        node.health.raise(Component::Peers, Effect::Told, report);
        match node.membership.rejoin().await {
            Ok(generation) => handshaker.set_generation(generation),
            Err(error) => {
                tracing::warn!(%error, "the membership service stopped");
                return;
            }
        }
        let draining = node.drain.progress().is_active();
        let state = if draining {
            MemberState::Draining
        } else {
            MemberState::Serving
        };
        let _ = node.membership.set_state(state).await;
        node.health.clear(&Component::Peers);
    }
}

/// Applies each newer partition map that the control group publishes.
#[tim_macros::boxed]
pub(crate) async fn control(node: Arc<Layers>) {
    let mut view = node.control.view();
    loop {
        let seen = Arc::clone(&view.borrow_and_update());
        node.databases
            .set_row_copies(crate::repartition::row_copies(&seen.state));
        let map = seen.state.map.clone();
        if let Some(map) = map.and_then(|map| node.databases.adopt(map)) {
            node.engine.post(Input::Map(map));
        }
        if view.changed().await.is_err() {
            return;
        }
    }
}

/// Periodically checks the clock, the certificate, the commit latency, the outcomes of requests and the
/// control group.
#[tim_macros::boxed]
pub(crate) async fn environment(node: &Layers) {
    let checks = Checks {
        jumps: JumpDetector::start(),
        jumped_at: None,
        apart: false,
        slow: slow_commits::SlowCommits::default(),
        outages: OutageDetector::default(),
    };
    Periodic::new(&node.health, "health checks", LOOK_INTERVAL)
        .fixed_rate()
        .run_with(checks, |checks, _| checks.step(node))
        .await;
}

struct Checks {
    jumps: JumpDetector,
    jumped_at: Option<tokio::time::Instant>,
    /// Whether a wrong cluster secret isolates the node.
    apart: bool,
    slow: slow_commits::SlowCommits,
    outages: OutageDetector,
}

impl Checks {
    #[tim_macros::boxed]
    async fn step(&mut self, node: &Layers) -> Result<(), Report> {
        let now = tokio::time::Instant::now();
        let guard = node.databases.clock_guard();
        guard.review();
        // The hour after which it follows a jump must also pass on an idle node.
        node.databases.event_clock.now_ns();
        let jump = self.jumps.look(clock::wall_ns(), clock::monotonic_ns());
        if let Some(ahead_ms) = guard.ignored_ms() {
            let direction = if ahead_ms > 0 { "ahead" } else { "behind" };
            let hours = ahead_ms.unsigned_abs().saturating_add(1_800_000) / 3_600_000;
            let observed =
                format!("the system clock is about {hours} h {direction}, and the node ignores it");
            let report = Report::new(&causes::CLOCK_JUMP, observed);
            node.health.raise(Component::Clock, Effect::Told, report);
            self.jumped_at = Some(now);
        } else if let Some(jump) = jump {
            let direction = if jump > 0 { "forward" } else { "back" };
            let seconds = jump.unsigned_abs() / 1_000_000_000;
            let report = Report::new(
                &causes::CLOCK_JUMP,
                format!("the clock jumped {direction} by {seconds} s"),
            );
            node.health.raise(Component::Clock, Effect::Told, report);
            self.jumped_at = Some(now);
        } else if self
            .jumped_at
            .is_some_and(|at| now.duration_since(at) > CLOCK_SHOWN)
        {
            node.health.clear(&Component::Clock);
            self.jumped_at = None;
        }
        node.health.observe(Component::Trust, Effect::Told, expired(node));
        let databases = node.databases.declared().into_iter();
        let medians = databases.map(|name| (name.to_string(), node.metrics.commits(&name, now).median));
        self.slow.observe(&node.health, medians, now);
        node.health.review_requests();
        let control = node.control.status().borrow().clone();
        node.health.observe(
            Component::Control,
            Effect::Told,
            self.outages.observe(&control, now),
        );
        self.apart = cluster_secret(node, self.apart, control.leader.is_some()).await;
        Ok(())
    }
}

/// Detects a wrong cluster secret, and returns whether the node is isolated because of it.
///
/// A node that is alone and has no control group leader, while gossip arrives under another key, most likely
/// has the wrong secret. It serves no clients until that is fixed. A node that has peers or leads its own
/// group only reports the problem, so that unauthenticated datagrams cannot stop it.
async fn cluster_secret(node: &Layers, apart: bool, led: bool) -> bool {
    let last = node.foreign_key_at_ms.load(Ordering::Relaxed);
    let recent = last != 0 && clock::now().0.saturating_sub(last) < FOREIGN_KEY_SHOWN_MS;
    let alone = node.members.borrow().nodes().len() <= 1;
    let wrong = recent && alone && !led;
    if recent {
        let (effect, observed) = if wrong {
            (
                Effect::NotReady,
                "all received gossip is encrypted with a key that is not in this node's key ring",
            )
        } else {
            (
                Effect::Told,
                "received gossip encrypted with a key that is not in this cluster's key ring",
            )
        };
        let report = Report::new(&causes::WRONG_CLUSTER_SECRET, observed);
        node.health.raise(Component::Secret, effect, report);
    } else {
        node.health.clear(&Component::Secret);
    }
    let starting = !apart && !node.takes_logins();
    if wrong != apart && !starting && !node.drain.progress().is_active() {
        node.takes_logins.store(!wrong, Ordering::Relaxed);
        let state = if wrong {
            MemberState::Joining
        } else {
            MemberState::Serving
        };
        let _ = node.membership.set_state(state).await;
        return wrong;
    }
    apart
}

fn expired(node: &Layers) -> Option<Report> {
    let status = node.trust.status();
    status.expired.then(|| {
        let observed = format!(
            "the certificate of {} has expired; existing peer connections stay open, new ones fail",
            status.identity
        );
        Report::new(&causes::CERTIFICATE_EXPIRED, observed)
    })
}

/// Confirms each database's recorded time. Every node does so, so that a wrong clock on the node that deletes
/// expired rows is never believed.
#[tim_macros::boxed]
pub(crate) async fn confirm_time(node: &Layers) {
    let step = || async {
        let mut result = Ok(());
        for name in node.databases.migrated() {
            if node.databases.error_at(&name).is_none() {
                result = result.and(node.databases.expiry_ms(&name).await.map(drop));
            }
        }
        result
    };
    Periodic::new(&node.health, "recorded time", TIME_INTERVAL)
        .delayed()
        .jittered()
        .run(step)
        .await;
}
