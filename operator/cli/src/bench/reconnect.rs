//! The reconnect workload: the node with all sessions fails, and they all log in again at the other nodes.
//!
//! The tool kills a local cluster's node itself. For other servers it prompts the user and waits. Clients use
//! the normal reconnect policy: a short jittered delay, the next address, then backoff.

use super::Bench;
use super::accounts::LoggedIn;
use super::measured::{Live, Times};
use super::report::{Checks, Figures, Reconnects};
use super::server_load::{ProcessMemory, Sample, ServerLoad};
use super::sessions;
use crate::failure::{Failure, Outcome};
use crate::quantity::count;
use futures::stream::{self, StreamExt as _};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tim_catalogue::command_line;
use tim_checker::Findings;
use tim_client::messenger::ConversationList;
use tim_client::{Client, Event, Events, ReconnectPolicy, RequestError};

/// How long to wait for the user to stop a server.
const STOP_MAX: Duration = Duration::from_secs(600);
/// Time limit for all sessions to reconnect. Any that have not by then count as lost.
const BACK_MAX: Duration = Duration::from_secs(120);
/// The run ends once all sessions have reconnected and nothing has changed for this long.
const QUIET: Duration = Duration::from_secs(2);
/// Poll interval.
const INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of lists that load concurrently before the failure.
const LOADING_MAX: usize = 64;
/// Delays before the attempts at a sync, in seconds, as in the TypeScript SDK.
const SYNC_DELAYS: [u64; 5] = [0, 5, 10, 20, 40];

/// Counters shared by all sessions.
#[derive(Default)]
struct Tally {
    broken: AtomicU64,
    failed_logins: AtomicU64,
    gave_up: AtomicU64,
    first_break: Mutex<Option<Instant>>,
    back: Mutex<Vec<Instant>>,
}

pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let nodes = bench.addresses.len();
    if nodes < 2 {
        return Err(Failure::usage(
            "reconnect needs at least two nodes for failover: repeat --url, or add nodes with tim scale",
        ));
    }
    let clients = sessions::log_in(bench, Some(ReconnectPolicy::default())).await?;
    let tally = Arc::new(Tally::default());
    let mut kept: Vec<Client> = Vec::with_capacity(clients.len());
    let start = |login| start_watching(bench, login, &tally);
    let mut starting = stream::iter(clients).map(start).buffer_unordered(LOADING_MAX);
    while let Some(client) = starting.next().await {
        kept.push(client?);
    }
    let before = server.look();
    let begun = end_a_node(bench, &tally, kept.len()).await?;
    let peak = until_back(&tally, server, begun).await;
    let taken = server.since(&before);
    let figures = tally.figures(begun, server.memory(&before, &peak));
    let lost = figures.sessions.saturating_sub(figures.back);
    let checks = Checks {
        lost,
        ..Checks::of(Findings::default(), &bench.live)
    };
    // Close the sessions only after the checks are taken, so that closing does not affect them.
    drop(kept);
    Ok(Figures {
        seconds: figures.last_seconds,
        operations: figures.back,
        checks,
        server: taken,
        reconnects: Some(figures),
        ..Figures::default()
    })
}

/// Stops the node at the first address, and returns when it stopped.
async fn end_a_node(bench: &Bench<'_>, tally: &Tally, expected: usize) -> Outcome<Instant> {
    let first = bench.addresses.first();
    let node = bench.nodes.iter().find(|node| Some(&node.address) == first);
    if let Some(node) = node {
        let name = &node.name;
        let sessions = count(expected as u64);
        bench
            .terminal
            .message(format!("  killing {name} with its {sessions} sessions"));
        let begun = Instant::now();
        if !node.process.signal(Signal::SIGKILL) {
            return Err(Failure::usage(format!(
                "{name} is no longer running; rerun the benchmark"
            )));
        }
        return Ok(begun);
    }
    let minutes = STOP_MAX.as_secs() / 60;
    let address = first.map(ToString::to_string).unwrap_or_default();
    bench.terminal.message(format!(
        "  all sessions are logged in at {address}: stop that server now (waiting {minutes} minutes)"
    ));
    let deadline = Instant::now() + STOP_MAX;
    loop {
        if let Some(begun) = *tally.first_break.lock() {
            return Ok(begun);
        }
        if Instant::now() >= deadline {
            return Err(Failure::usage(
                "no connection was lost, so the server was not stopped in time",
            ));
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Waits until all sessions have reconnected, and returns each process's peak memory meanwhile.
async fn until_back(tally: &Tally, server: &ServerLoad, begun: Instant) -> Sample {
    let mut peak = server.look();
    let mut last = (tally.state(), Instant::now());
    while begun.elapsed() < BACK_MAX {
        tokio::time::sleep(INTERVAL).await;
        peak.raise_to(&server.look());
        let now = tally.state();
        if now != last.0 {
            last = (now, Instant::now());
        }
        let (broken, back, gave_up) = now;
        if broken > 0 && back + gave_up >= broken && last.1.elapsed() >= QUIET {
            break;
        }
    }
    peak
}

/// A session's conversation list.
struct List {
    client: Client,
    conversations: ConversationList,
}

impl List {
    /// Requests the offline messages and syncs, as an app does after a login. Discards the events meanwhile.
    async fn catch_up(&mut self, events: &mut Events) -> Result<(), RequestError> {
        let sync = async {
            self.client.request_offline().await.ok();
            let mut outcome = Ok(());
            for seconds in SYNC_DELAYS {
                tokio::time::sleep(Duration::from_secs(seconds)).await;
                outcome = self.client.sync_conversations(&mut self.conversations).await;
                if outcome.is_ok() {
                    break;
                }
            }
            outcome
        };
        let discard = async { while events.next().await.is_some() {} };
        tokio::select! {
            // Otherwise every idle client's task would have room for it.
            outcome = Box::pin(sync) => outcome,
            () = discard => Err(RequestError::Closed),
        }
    }
}

async fn start_watching(bench: &Bench<'_>, login: LoggedIn, tally: &Arc<Tally>) -> Outcome<Client> {
    let LoggedIn {
        client, mut events, ..
    } = login;
    let mut list = bench.arguments.sync_lists.then(|| List {
        client: client.clone(),
        conversations: ConversationList::default(),
    });
    if let Some(list) = &mut list
        && let Err(error) = list.catch_up(&mut events).await
    {
        let observed = format!("syncing a conversation list: {error}");
        return Err(Failure::new(&command_line::SERVER_UNREACHABLE, observed));
    }
    tokio::spawn(watch(events, list, Arc::clone(tally), Arc::clone(&bench.live)));
    Ok(client)
}

/// Records one session's disconnects and reconnects.
async fn watch(mut events: Events, mut list: Option<List>, tally: Arc<Tally>, live: Arc<Live>) {
    let mut attempts = 0;
    while let Some(event) = events.next().await {
        match event {
            Event::Reconnecting { attempt, reason, .. } => {
                if attempts == 0 {
                    tally.first_break.lock().get_or_insert_with(Instant::now);
                    tally.broken.fetch_add(1, Ordering::Relaxed);
                } else {
                    *live.last_refusal.lock() = Some(reason);
                }
                attempts = attempts.max(attempt);
            }
            Event::Connected { .. } if attempts > 0 => {
                if let Some(list) = &mut list
                    && let Err(error) = list.catch_up(&mut events).await
                {
                    *live.last_refusal.lock() = Some(error.to_string());
                    tally.gave_up.fetch_add(1, Ordering::Relaxed);
                    return;
                }
                tally.back.lock().push(Instant::now());
                let failed = u64::from(attempts.saturating_sub(1));
                tally.failed_logins.fetch_add(failed, Ordering::Relaxed);
                Live::raise(&live.reconnects);
                attempts = 0;
            }
            Event::Closed(reason) => {
                *live.last_refusal.lock() = Some(reason.to_string());
                if attempts == 0 {
                    tally.broken.fetch_add(1, Ordering::Relaxed);
                }
                tally.gave_up.fetch_add(1, Ordering::Relaxed);
            }
            _ => {}
        }
    }
}

impl Tally {
    /// Returns the numbers of disconnected, reconnected and abandoned sessions.
    fn state(&self) -> (u64, u64, u64) {
        (
            self.broken.load(Ordering::Relaxed),
            self.back.lock().len() as u64,
            self.gave_up.load(Ordering::Relaxed),
        )
    }

    fn figures(&self, begun: Instant, memory: Vec<ProcessMemory>) -> Reconnects {
        let (sessions, back, _) = self.state();
        let mut times = Times::new();
        let mut last = Duration::ZERO;
        for moment in self.back.lock().iter() {
            let time = moment.saturating_duration_since(begun);
            times.record(time);
            last = last.max(time);
        }
        Reconnects {
            sessions,
            back,
            failed_logins: self.failed_logins.load(Ordering::Relaxed),
            last_seconds: last.as_secs_f64(),
            times: times.percentiles(),
            memory,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconnect_times_count_from_node_exit() {
        let begun = Instant::now();
        let tally = Tally::default();
        tally.broken.store(3, Ordering::Relaxed);
        tally
            .back
            .lock()
            .extend([1, 4].map(|seconds| begun + Duration::from_secs(seconds)));
        let figures = tally.figures(begun, Vec::new());
        assert_eq!((figures.sessions, figures.back), (3, 2));
        assert!((figures.last_seconds - 4.0).abs() < f64::EPSILON);
        assert_eq!(figures.times.unwrap().count, 2);
    }
}
