//! Reports this node's load, and closes some of its sessions as a drain does. Unlike a drain, it never forces
//! one.

use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_core::id::SessionId;
use tim_node_runtime::listener::Admission;
use tim_node_runtime::session::Input;
use tim_node_runtime::{Runtime, random};
use tim_proto::peer::v1::SessionLoadReply;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep_until, timeout};

/// The closes of one round are spread over this time.
const PACE: Duration = Duration::from_secs(4);
/// Timeout of a session's task.
const SESSION_TIMEOUT: Duration = Duration::from_millis(500);
/// The most sessions that are examined for each one to close.
const CANDIDATES_PER_MOVE: usize = 32;
/// How long a login that failed with a server error keeps clients away.
const FAILURE_HOLD: Duration = Duration::from_secs(10);

pub(crate) struct Shedder {
    runtime: Arc<Runtime>,
    admission: Arc<Admission>,
    /// The count of failed logins, and when it was last seen to rise.
    failed_logins: Mutex<(u64, Option<Instant>)>,
    /// Held during a round, so that two coordinators cannot double the rate.
    round: tokio::sync::Mutex<()>,
    /// Sessions closed since the start.
    pub(crate) closed: Arc<AtomicU64>,
}

impl Shedder {
    pub(super) fn new(runtime: Arc<Runtime>, admission: Arc<Admission>) -> Self {
        Self {
            runtime,
            admission,
            failed_logins: Mutex::default(),
            round: tokio::sync::Mutex::default(),
            closed: Arc::default(),
        }
    }

    pub(crate) fn load(&self) -> SessionLoadReply {
        let mut seen = self.failed_logins.lock();
        let failed = self.runtime.metrics.logins.failed();
        if failed != seen.0 {
            *seen = (failed, Some(Instant::now()));
        }
        let (limit, _) = self.admission.limit();
        SessionLoadReply {
            n_sessions: self.runtime.sessions.count() as u64,
            serving: self.runtime.takes_logins() && self.runtime.health.is_ready(),
            refuses_logins: seen.1.is_some_and(|at| at.elapsed() < FAILURE_HOLD),
            full: self.admission.taken() >= limit - limit / 10,
        }
    }

    /// Returns the longest that [`Self::shed`] takes.
    pub(super) fn duration_max(&self) -> Duration {
        PACE + confirmation_wait(&self.runtime) + 2 * SESSION_TIMEOUT
    }

    /// Closes up to `count` sessions, and returns their number.
    pub(crate) async fn shed(&self, count: u64) -> u64 {
        let Ok(_round) = self.round.try_lock() else {
            return 0;
        };
        let runtime = &self.runtime;
        let count =
            count.min(u64::from(runtime.config.drain.connections_per_second) * PACE.as_secs()) as usize;
        let mut candidates = runtime.sessions.ids();
        // Otherwise the unmovable sessions would gather at the front.
        let first = random::number() as usize % candidates.len().max(1);
        candidates.rotate_left(first);
        candidates.truncate(count * CANDIDATES_PER_MOVE);
        let began = Instant::now();
        let mut moves = Vec::new();
        for session in candidates {
            if moves.len() == count || began.elapsed() >= PACE {
                break;
            }
            let due = began + PACE.mul_f64(moves.len() as f64 / count as f64);
            if due > Instant::now() {
                sleep_until(due).await;
            }
            if agrees(runtime, session, Input::MayMove).await && runtime.takes_logins() {
                // A task, so that a cancelled call leaves no session paused.
                moves.push(tokio::spawn(close(
                    Arc::clone(runtime),
                    session,
                    Arc::clone(&self.closed),
                )));
            }
        }
        join_all(moves).await.into_iter().flatten().map(u64::from).sum()
    }
}

fn confirmation_wait(runtime: &Runtime) -> Duration {
    Duration::from_millis(runtime.config.drain.confirmation_wait_millis).max(SESSION_TIMEOUT)
}

/// Posts a request. The receiver fails if the session refuses or has ended.
fn request(
    runtime: &Runtime,
    session: SessionId,
    input: fn(oneshot::Sender<()>) -> Input,
) -> oneshot::Receiver<()> {
    let (sender, receiver) = oneshot::channel();
    let _ = runtime.sessions.post(session, input(sender));
    receiver
}

async fn agrees(runtime: &Runtime, session: SessionId, input: fn(oneshot::Sender<()>) -> Input) -> bool {
    matches!(
        timeout(SESSION_TIMEOUT, request(runtime, session, input)).await,
        Ok(Ok(()))
    )
}

/// Closes a session once its deliveries are confirmed durably, or lets it continue.
async fn close(runtime: Arc<Runtime>, session: SessionId, closed: Arc<AtomicU64>) -> bool {
    let settled = timeout(
        confirmation_wait(&runtime),
        request(&runtime, session, Input::Settle),
    )
    .await;
    if matches!(settled, Ok(Err(_))) {
        // The session has ended, or a drain has taken it over.
        return false;
    }
    if settled.is_ok() && agrees(&runtime, session, Input::Move).await {
        closed.fetch_add(1, Ordering::Relaxed);
        return true;
    }
    let _ = runtime.sessions.post(session, Input::Resume);
    false
}
