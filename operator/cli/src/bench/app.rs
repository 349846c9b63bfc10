//! The app workload: online accounts that write to their room and their friends, and send an app's other
//! requests.
//!
//! ```text
//!   setup ──▶ schedule ──▶ one session per account (behaviour) ──▶ last sync ──▶ checker
//! ```
//!
//! The load runs through a warm-up and the measurement. The checks cover both; all other results only the
//! measurement.

mod behaviour;
mod checker;
mod directory;
mod options;
mod samples;
mod schedule;
mod session;
mod setup;
mod topology;

pub(super) use options::{AppOptions, MESSAGES_PER_SECOND};

use super::Bench;
use super::arriving;
use super::report::{AppFigures, Checks, Figures};
use super::sending::sleep_until;
use super::server_load::{ServerFigures, ServerLoad};
use crate::arguments::BenchPhase;
use crate::failure::{Failure, Outcome};
use behaviour::Behaviour;
use checker::Record;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use schedule::{Schedule, WARM_UP};
use session::{Session, Shared};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Poll interval of the wait for the last acknowledgements.
const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Margin beyond the response timeout for a client to fail a request.
const TIMEOUT_MARGIN: Duration = Duration::from_secs(1);
/// `--stop-above` applies after this many slow phases in a row, because one stalled flush can slow a single
/// one.
const SLOW_PHASES_MAX: u32 = 2;

pub(super) async fn run(bench: &Bench<'_>, server: &ServerLoad) -> Outcome<Figures> {
    let options = AppOptions::of(bench.arguments);
    let (accounts, directory) = setup::prepare(bench, options.topology).await?;
    let shared = Arc::new(Shared::new(bench, Schedule::random(&options), directory));
    let mut stops = Vec::new();
    let mut tasks = Vec::new();
    for (account, numbers) in accounts.into_iter().zip(shared.schedule.by_sender()) {
        let first_sync = behaviour::first_sync(account.number);
        let show_offset = behaviour::show_offset(account.number);
        let behaviour = Behaviour::new(options.clients, first_sync, show_offset);
        let (stop, stopped) = oneshot::channel::<()>();
        stops.push(stop);
        let mut session = Session::new(Arc::clone(&shared), account, behaviour, numbers);
        if let Some(burst) = bench.arguments.sync_burst {
            session.join_burst(burst, WARM_UP + bench.arguments.duration / 4);
        }
        tasks.push(tokio::spawn(session.run(stopped)));
    }
    let (elapsed, usage, n_phases) = measure(bench, server, &shared, &options.phases).await;
    let delivered = || bench.live.delivered.load(Ordering::Relaxed);
    let expected = || shared.n_expected_deliveries.load(Ordering::Relaxed);
    arriving::await_all(delivered, || delivered() >= expected()).await;
    drop(stops);
    // All reads must have ended before the first list is synced, because a list shows the peers' read
    // positions.
    let ended = futures::future::try_join_all(tasks).await;
    let ended = ended.map_err(|error| Failure::unexpected(&error))?;
    let records: Vec<Record> = stream::iter(ended)
        .map(|session| session.finish())
        .buffered(setup::CONCURRENCY_MAX)
        .try_collect()
        .await?;
    let pending = shared.n_pending();
    bench.live.unanswered.fetch_add(pending, Ordering::Relaxed);

    let verdict = checker::check(&shared.schedule, &records);
    let samples = shared.samples.lock();
    let echo = samples.echo.percentiles();
    let messages = echo.map_or(0, |echo| echo.count);
    let phases = shared.phases.iter().zip(&options.phases).take(n_phases);
    let phases = phases
        .map(|(samples, phase)| samples.lock().figures(*phase))
        .collect();
    Ok(Figures {
        seconds: elapsed.as_secs_f64(),
        operations: messages,
        echo,
        delivery: samples.delivery.percentiles(),
        checks: Checks {
            wrong_conversations: Some(verdict.wrong_conversations),
            wrong_read_positions: Some(verdict.wrong_read_positions),
            first_mismatch: verdict.first_mismatch,
            ..Checks::of(verdict.findings, &bench.live)
        },
        server: usage,
        app: Some(AppFigures {
            requests: samples.requests(messages),
            phases,
        }),
        ..Figures::default()
    })
}

/// Waits from the end of the warm-up until every message has an outcome. Returns that time, the server's
/// usage and the number of phases that have run. `e2e/benchmarks` takes its own samples when it reads the
/// lines that this prints.
async fn measure(
    bench: &Bench<'_>,
    server: &ServerLoad,
    shared: &Shared,
    phases: &[BenchPhase],
) -> (Duration, Option<ServerFigures>, usize) {
    let start = shared.origin + WARM_UP;
    sleep_until(Some(start)).await;
    let before = server.look();
    bench.terminal.message("measurement started");
    let mut end = start;
    let mut n_phases = 0;
    let mut n_slow = 0;
    for (phase, samples) in phases.iter().zip(&shared.phases) {
        end += phase.duration;
        sleep_until(Some(end)).await;
        bench.terminal.message("phase ended");
        n_phases += 1;
        let is_slow = bench.arguments.stop_above.is_some_and(|limit| {
            let delivery = samples.lock().delivery.percentiles();
            delivery.map_or(phase.rate > 0, |times| {
                times.p99_milliseconds > limit.as_secs_f64() * 1e3
            })
        });
        n_slow = if is_slow { n_slow + 1 } else { 0 };
        if n_slow == SLOW_PHASES_MAX {
            shared.is_stopped.store(true, Ordering::Relaxed);
            break;
        }
    }
    let deadline = end + shared.timeout;
    while shared.n_pending() > 0 && Instant::now() < deadline {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    shared.has_ended.store(true, Ordering::Relaxed);
    let measured = (start.elapsed(), server.since(&before), n_phases);
    bench.terminal.message("measurement ended");
    measured
}
