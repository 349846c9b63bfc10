//! The direct workload: one-to-one messages that are stored, acknowledged, delivered and confirmed.

use super::Bench;
use super::arriving::{self, Inbox};
use super::measured::{Live, Times};
use super::pairs::{self, Pair};
use super::payload;
use super::report::{Checks, Figures};
use super::sending::{Echoes, Period, Sender};
use super::server_load::{Sample, ServerLoad};
use crate::failure::{Failure, Outcome};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tim_checker::{Findings, Stream};
use tim_client::wire::TimMessage;
use tim_client::wire::structs::operation;
use tim_local::directory::ClusterDirectory;
use tim_local::load::LoadRecord;
use tim_local::process::ProcessId;
use tokio::task::JoinHandle;

/// State shared by the sender and receiver of a pair.
pub(super) struct Shared {
    pub(super) lane: Mutex<Stream>,
    pub(super) delivery: Mutex<Times>,
    pub(super) live: Arc<Live>,
    pub(super) start: Instant,
}

pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let pairs = pairs::ready(bench).await?;
    let (figures, echoes) = measure(bench, server, pairs, Period::of(bench)).await?;
    Ok(Figures {
        echo: echoes.before.percentiles(),
        ..figures
    })
}

/// Sends for the requested duration and checks the deliveries.
pub(super) async fn measure(
    bench: &Bench<'_>,
    server: &ServerLoad,
    pairs: Vec<Pair>,
    period: Period,
) -> Outcome<(Figures, Echoes)> {
    let before = server.look();
    collect(bench, (server, &before), period, begin(bench, pairs, period)).await
}

/// Waits for the senders and their deliveries.
pub(super) async fn collect(
    bench: &Bench<'_>,
    (server, before): (&ServerLoad, &Sample),
    period: Period,
    (sending, shared): (Sending, Vec<Arc<Shared>>),
) -> Outcome<(Figures, Echoes)> {
    let counting = bench
        .folder
        .clone()
        .map(|folder| tokio::spawn(tell_supervisor(folder, shared.clone())));
    let mut echoes = Echoes::new();
    for task in sending {
        echoes.add(&task.await.map_err(|error| Failure::unexpected(&error))?);
    }
    let elapsed = period.start.elapsed();
    let taken = server.since(before);
    let n_delivered = |both: &Arc<Shared>| both.lane.lock().found().delivered;
    arriving::await_all(
        || shared.iter().map(n_delivered).sum(),
        || shared.iter().all(|both| both.lane.lock().is_complete()),
    )
    .await;
    if let (Some(counting), Some(folder)) = (counting, &bench.folder) {
        counting.abort();
        // If this fails, the record is ignored once this process has exited.
        LoadRecord::remove(folder).ok();
    }
    let mut found = Findings::default();
    let mut delivery = Times::new();
    for both in &shared {
        found.add(both.lane.lock().found());
        delivery.add(&both.delivery.lock());
    }
    let figures = Figures {
        seconds: elapsed.as_secs_f64(),
        operations: found.stored,
        delivery: delivery.percentiles(),
        checks: Checks::of(found, &bench.live),
        server: taken,
        ..Figures::default()
    };
    Ok((figures, echoes))
}

type Sending = Vec<JoinHandle<Echoes>>;

fn begin(bench: &Bench<'_>, pairs: Vec<Pair>, period: Period) -> (Sending, Vec<Arc<Shared>>) {
    let senders = pairs.len();
    let mut sending = Vec::new();
    let mut shared = Vec::new();
    for (number, pair) in pairs.into_iter().enumerate() {
        let both = Arc::new(Shared::new(&bench.live, period.start));
        let live = || Arc::clone(&bench.live);
        tokio::spawn(arriving::receive(pair.receiver, live(), Arc::clone(&both)));
        let lane = Arc::clone(&both);
        let sender = Sender {
            client: pair.sender,
            message: TimMessage::direct(&pair.receiver_node, operation::NORMAL),
            pace: bench.pace(number, senders, period.start),
            period,
            live: live(),
            payload_bytes: bench.payload_bytes(),
            answer_max: bench.arguments.answer_timeout,
            stored: move |sequence, mid, _| lane.lane.lock().stored(sequence, mid),
        };
        sending.push(tokio::spawn(sender.run()));
        shared.push(both);
    }
    (sending, shared)
}

/// Publishes the counters for a local cluster's supervisor, which reports losses after a crash. Recently
/// acknowledged messages count as in flight, not as missing.
async fn tell_supervisor(folder: ClusterDirectory, shared: Vec<Arc<Shared>>) {
    const INTERVAL: Duration = Duration::from_secs(1);
    let Some(process) = ProcessId::own() else {
        return;
    };
    let mut before: Vec<Option<u64>> = vec![None; shared.len()];
    loop {
        let mut found = Findings::default();
        let mut outstanding = 0;
        for (both, before) in shared.iter().zip(&mut before) {
            let lane = both.lane.lock();
            found.add(lane.found());
            outstanding += before.map_or(0, |sequence| lane.n_missing_up_to(sequence));
            *before = lane.highest_stored();
        }
        let record = LoadRecord {
            process,
            stored: found.stored,
            outstanding: u64::try_from(outstanding).unwrap_or(u64::MAX),
            duplicated: found.duplicated,
            reordered: found.reordered,
        };
        // A failure affects only the supervisor's report, not the measurement.
        record.save(&folder).ok();
        tokio::time::sleep(INTERVAL).await;
    }
}

impl Shared {
    pub(super) fn new(live: &Arc<Live>, start: Instant) -> Self {
        Self {
            lane: Mutex::new(Stream::new(1)),
            delivery: Mutex::new(Times::new()),
            live: Arc::clone(live),
            start,
        }
    }

    /// Counts a delivery, unless its text is not a payload of this run.
    pub(super) fn delivered(&self, text: Option<&str>, mid: Option<i64>) {
        let elapsed = self.start.elapsed();
        let Some((sequence, sent)) = text.and_then(payload::read) else {
            return;
        };
        if self.lane.lock().delivered(0, sequence, mid) {
            Live::raise(&self.live.delivered);
            self.delivery.lock().record(elapsed.saturating_sub(sent));
        }
    }
}

impl Inbox for Arc<Shared> {
    fn arrived(&self, message: &TimMessage) {
        self.delivered(message.data_string.as_deref(), message.mid);
    }

    fn reconnected(&self) {
        self.lane.lock().reconnected(0);
    }
}
