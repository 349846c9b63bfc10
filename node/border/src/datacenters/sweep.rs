//! Runs the sweep (anti-entropy) against every peer. See [`tim_core::border::sweep`].

mod compare;
mod convert;
mod job;
mod registers;
mod server;

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::backoff::Backoff;
use tim_core::border::sweep::{Kind, PeerProgress, Range, Step, Sweep, is_synced};
use tim_core::id::{DataCenterNumber, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::{DataCenters, Link, Member};
use tim_telemetry::{attribute, counter, names};
use tokio::time::{Instant, sleep};
use tracing::Instrument;

pub(crate) use job::run;
pub(crate) use server::service;

/// The pause per compared item while this data centre is syncing: at most 100,000 items per second.
const PACE_SYNCING: Duration = Duration::from_micros(10);
/// The pause per item in a node's first pass, which may follow a restore: 20,000 per second.
const PACE_FIRST: Duration = Duration::from_micros(50);

const POLL: Duration = Duration::from_millis(100);
const RETRY: Backoff = Backoff::from_millis(100, 5_000);
/// Consecutive failures before an error shows in the peer's status. A cutover causes fewer.
const FAILURES_BEFORE_REPORT: u32 = 3;
/// A connected peer counts as unreachable after this long without progress, for example if only one direction
/// works.
const STALLED_AFTER: Duration = Duration::from_secs(30);
const ERROR_SOURCE: &str = "sweep";

/// Marks every account that a peer lacks as owed to it. Returns false if the peers change first.
#[crate::boxed]
pub(crate) async fn mark_accounts(runtime: &Runtime, data_centers: &DataCenters) -> bool {
    let peers = data_centers.peers();
    for peer in &peers {
        let mut pass = Pass::new(runtime, data_centers, peer, Sweep::marking());
        while pass.sweep.remaining().0 == Kind::Accounts {
            if data_centers.peers() != peers {
                return false;
            }
            pass.advance(PACE_FIRST).await;
        }
    }
    true
}

/// A syncing data centre's progress with one peer.
#[derive(Debug, Clone, Copy)]
enum Outcome {
    ProgressedAt(Instant),
    Clean(PeerProgress),
}

type Outcomes = Mutex<BTreeMap<DataCenterNumber, Outcome>>;

/// Returns when this data centre has caught up with its peers; see [`is_synced`]. Cancel-safe.
#[crate::boxed]
pub(crate) async fn until_clean(runtime: Arc<Runtime>) {
    let Some(data_centers) = runtime.data_centers.as_deref() else {
        return;
    };
    let outcomes = Outcomes::default();
    let has_caught_up = || {
        let progress = |peer: &Member| {
            let outcome = outcomes.lock().get(&peer.number).copied();
            progress_of(outcome, &data_centers.link(peer.number))
        };
        is_synced(&data_centers.peers().iter().map(progress).collect::<Vec<_>>())
    };
    let caught_up = async {
        while !has_caught_up() {
            sleep(POLL / 4).await;
        }
    };
    let catch_up = |peer| catch_up(&runtime, data_centers, peer, &outcomes);
    tokio::select! {
        () = data_centers.for_each_peer(catch_up) => {}
        () = caught_up => {}
    }
}

fn progress_of(outcome: Option<Outcome>, link: &Link) -> PeerProgress {
    match (outcome, link) {
        (Some(Outcome::Clean(progress)), _) => progress,
        (_, Link::Down(_)) => PeerProgress::Unreachable,
        // It has no data of its own.
        (_, Link::Up(peer)) if !peer.phase.replicates() => PeerProgress::CleanWithInactive,
        (Some(Outcome::ProgressedAt(at)), _) if at.elapsed() > STALLED_AFTER => PeerProgress::Unreachable,
        _ => PeerProgress::Comparing,
    }
}

#[crate::boxed]
async fn catch_up(runtime: &Runtime, data_centers: &DataCenters, peer: Member, outcomes: &Outcomes) {
    let record = |outcome| {
        outcomes.lock().insert(peer.number, outcome);
    };
    loop {
        let mut pass = Pass::new(runtime, data_centers, &peer, Sweep::until_clean());
        record(Outcome::ProgressedAt(Instant::now()));
        while !pass.is_done() {
            if pass.advance(PACE_SYNCING).await {
                record(Outcome::ProgressedAt(Instant::now()));
            }
        }
        tracing::info!(
            data_center = peer.name,
            differences = pass.n_differences,
            "the sweep is clean"
        );
        if pass.peer_was_active {
            return record(Outcome::Clean(PeerProgress::CleanWithActive));
        }
        record(Outcome::Clean(PeerProgress::CleanWithInactive));
        sleep(POLL).await;
        while !data_centers.is_reachable(peer.number) {
            sleep(POLL).await;
        }
    }
}

/// Drives one [`Sweep`].
struct Pass<'a> {
    runtime: &'a Runtime,
    data_centers: &'a DataCenters,
    peer: &'a Member,
    sweep: Sweep,
    peer_was_active: bool,
    n_differences: u64,
    failures: u32,
    /// The error of a slot that the job has skipped. The peer's status shows it until a pass skips none.
    skipped: Option<Report>,
}

impl Drop for Pass<'_> {
    fn drop(&mut self) {
        self.data_centers
            .report_error(self.peer.number, ERROR_SOURCE, None);
    }
}

impl<'a> Pass<'a> {
    fn new(runtime: &'a Runtime, data_centers: &'a DataCenters, peer: &'a Member, sweep: Sweep) -> Self {
        Self {
            runtime,
            data_centers,
            peer,
            sweep,
            peer_was_active: true,
            n_differences: 0,
            failures: 0,
            skipped: None,
        }
    }

    fn is_done(&self) -> bool {
        self.sweep.step() == Step::Done
    }

    /// Takes one step and pauses. Returns whether the pass made progress. It never skips a slot, because its
    /// callers need all of them compared.
    async fn advance(&mut self, pace: Duration) -> bool {
        let number = self.peer.number;
        // The link reports this itself.
        if self.data_centers.channel(number).is_none() {
            sleep(POLL).await;
            return false;
        }
        let before = self.sweep.remaining();
        let pause = self.try_step(pace, SLOT_COUNT).await;
        sleep(pause.unwrap_or_else(|_| RETRY.delay(self.failures))).await;
        self.sweep.remaining() != before
    }

    /// Takes one step, and shows a lasting error in the peer's status.
    async fn try_step(&mut self, pace: Duration, slots_max: u32) -> Result<Duration, Report> {
        let span = tracing::debug_span!("sweep", data_center = self.peer.name);
        let result = self.step(pace, slots_max).instrument(span).await;
        self.failures = if result.is_ok() {
            0
        } else {
            self.failures.saturating_add(1)
        };
        let error = result
            .as_ref()
            .err()
            .filter(|_| self.failures >= FAILURES_BEFORE_REPORT);
        let error = error.or(self.skipped.as_ref()).cloned();
        self.data_centers
            .report_error(self.peer.number, ERROR_SOURCE, error);
        result
    }

    /// Returns the pause that follows.
    #[crate::boxed]
    async fn step(&mut self, pace: Duration, slots_max: u32) -> Result<Duration, Report> {
        let peer = [attribute(&names::BORDER_PEER, self.peer.name.clone())];
        let pause = match self.sweep.step() {
            Step::Compare(range) => {
                let until = range.until.min(Slot(range.from.0 + slots_max));
                let found = compare::compare(self.runtime, self.peer, Range { until, ..range }).await?;
                counter(&names::BORDER_SWEEP_DIFFERENCES).add(found.n_differences, &peer);
                self.n_differences += found.n_differences;
                self.peer_was_active &= found.peer_is_active;
                self.sweep.compared(found.until, found.of_peer);
                pace * u32::try_from(found.n_items).unwrap_or(u32::MAX)
            }
            Step::Await(kind, awaited) => {
                let count = self.runtime.databases.count_arrived(kind, awaited).await?;
                self.sweep.arrived(count);
                if count == 0 { POLL } else { Duration::ZERO }
            }
            Step::Done => return Ok(Duration::ZERO),
        };
        counter(&names::BORDER_SWEEP_PASSES).add(self.is_done().into(), &peer);
        Ok(pause)
    }
}
