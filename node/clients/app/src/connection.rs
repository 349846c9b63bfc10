//! Keeps one connection to the server.
//!
//! The client does not reconnect by itself. It would resend its messages before the store has seen a rewind,
//! and an edit could then change another message. Every connection starts from the store instead.

mod attendance;
mod blocks;
mod deliveries;
mod history;
mod jwt;
mod list_sync;
pub(crate) mod login;
mod outbox;
pub(crate) mod presence;
mod profiles;
pub(crate) mod server;
pub(crate) mod shown_room;
mod upload;

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tim_client::encryption::Encryption;
use tim_client::messenger::MessengerOptions;
use tim_client::wire::Encoding;
use tim_client::{Client, Credentials, Events, RequestError, Server};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use self::deliveries::Exchange;
use crate::state::attendance::Attendance;
use crate::state::{Live, Local, Shared, State};
use crate::{Config, ConversationId, Error, Event, Options, Result, Status};

pub(crate) const ENCODING: Encoding = Encoding::Thrift;
const BACKOFF_MIN: Duration = Duration::from_millis(200);
const BACKOFF_MAX: Duration = Duration::from_secs(10);
const REWIND_SETTLING: Duration = Duration::from_secs(10);
/// The most jobs at once. A job that waits for its retry does not count.
const JOBS_MAX: usize = 16;

/// One account's store and its way to the server.
pub(crate) struct Core {
    pub(crate) shared: Arc<Shared>,
    pub(crate) config: Config,
    pub(crate) options: Options,
    pub(crate) login_options: MessengerOptions,
    pub(crate) server: Server,
    pub(crate) status: watch::Sender<Status>,
    /// The password or token of this run. It is used while there is no valid device credential.
    pub(crate) secret: Mutex<Option<Credentials>>,
    pub(crate) link: Mutex<Option<Arc<Link>>>,
    /// Set while a suspended messenger fetches its messages, and during a logout.
    pub(crate) is_fetching: AtomicBool,
}

/// One connection.
pub(crate) struct Link {
    pub(crate) shared: Arc<Shared>,
    pub(crate) encryption: Encryption,
    /// The requests whose responses arrive as events, oldest first.
    exchanges: Mutex<VecDeque<Exchange>>,
    /// Held while such a request is sent.
    exchanging: tokio::sync::Mutex<()>,
    /// Held while a room may start to be watched. Its first deliveries can precede the response to `attend`,
    /// and must not be stored like a member's.
    attending: tokio::sync::Mutex<()>,
    /// Set after the first attempt to sync the list, and after the last missed message.
    is_listed: watch::Sender<bool>,
    is_caught_up: watch::Sender<bool>,
    /// Signals each batch of events.
    received: watch::Sender<()>,
    /// Signals that the blocked accounts may have changed.
    blocks_changed: Notify,
    /// Whether friends see the account as online.
    is_foreground: bool,
}

pub(crate) type Session = (Arc<Link>, Events);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Job {
    Send,
    Verify,
    Reload,
    MarkRead,
    Pins,
    Recount,
    Attend,
    LeaveAudience,
}

fn backoff(failures: u32) -> Duration {
    tim_client::backoff::delay(BACKOFF_MIN, BACKOFF_MAX, failures, rand::random())
}

impl Core {
    pub(crate) fn set_status(&self, status: Status) {
        if self.status.send_replace(status.clone()) != status {
            tracing::info!(?status, "the connection has changed");
            let _ = self.shared.events.send(Event::Status { status });
        }
    }

    pub(crate) fn link(&self) -> Result<Arc<Link>> {
        let link = self.link.lock().clone();
        link.ok_or_else(|| match *self.status.borrow() {
            Status::LoginRequired => Error::LoginRequired,
            _ => Error::unavailable("not connected"),
        })
    }

    /// Reconnects until a login is refused.
    pub(crate) async fn run(self: Arc<Self>, mut first: Option<Session>) {
        let mut failures = 0;
        let mut refusals = 0;
        for attempt in 0.. {
            let started = Instant::now();
            let session = match first.take() {
                Some(session) => Ok(session),
                None => self.reconnect(attempt).await,
            };
            if session.is_ok() {
                refusals = 0;
            }
            let error = match session {
                Ok(session) => self.serve(session).await,
                Err(error)
                    if matches!(error, Error::Rejected { .. })
                        || error == Error::invalid(login::OTHER_ACCOUNT) =>
                {
                    tracing::warn!(%error, "cannot log in");
                    Error::LoginRequired
                }
                Err(error) => error,
            };
            let reason = error.to_string();
            let requested = tim_client::backoff::after_refusal(&reason, &mut refusals, rand::random());
            match error {
                Error::LoginRequired | Error::Closed => return self.set_status(Status::LoginRequired),
                error if error.is_of_store() => self.set_status(Status::StoreFailed { reason }),
                _ => self.set_status(Status::Offline { reason }),
            }
            failures = if started.elapsed() > BACKOFF_MAX * 3 {
                0
            } else {
                failures + 1
            };
            sleep(requested.unwrap_or_else(|| backoff(failures))).await;
        }
    }

    /// Returns why the connection has ended.
    #[tim_macros::boxed]
    async fn serve(&self, (link, events): Session) -> Error {
        *self.link.lock() = Some(Arc::clone(&link));
        self.set_status(Status::Connecting);
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&link).receive(events));
        tasks.spawn(Arc::clone(&link).work());
        if link.is_guest() {
            // A guest has no list and no missed messages.
            link.is_listed.send_replace(true);
            link.is_caught_up.send_replace(true);
        } else {
            self.start_account_tasks(&link, &mut tasks);
        }
        let _ = self.shared.details.send(None);
        tasks.spawn(verify_after_rewind(Arc::clone(&self.shared)));
        let error = loop {
            let is_connecting = *self.status.borrow() == Status::Connecting;
            tokio::select! {
                () = link.caught_up(), if is_connecting => self.set_status(Status::Online),
                Some(ended) = tasks.join_next() => {
                    if let Err(error) = ended.unwrap_or_else(|error| Err(error.into())) {
                        break error;
                    }
                }
            }
        };
        tasks.shutdown().await;
        if error == Error::LoginRequired {
            // The password would undo the removal of this device.
            self.secret.lock().take();
        }
        self.disconnect().await;
        // Not `error`, because any task can be the first to notice the end of the connection.
        if link.client().was_removed() {
            return self.erase_removed().await.err().unwrap_or(Error::LoginRequired);
        }
        error
    }

    fn start_account_tasks(&self, link: &Arc<Link>, tasks: &mut JoinSet<Result<()>>) {
        tasks.spawn(Arc::clone(link).keep_list_synced());
        tasks.spawn(Arc::clone(link).follow_blocks());
        tasks.spawn(Arc::clone(link).follow_shown_room());
        tasks.spawn(Arc::clone(link).renew());
        tasks.spawn(Arc::clone(link).announce_presence());
        if link.is_foreground {
            tasks.spawn(Arc::clone(link).refresh_titles());
        }
        if self.fails_over() {
            tasks.spawn(Arc::clone(link).store_data_centers(self.server.clone()));
        }
    }

    pub(crate) async fn disconnect(&self) {
        let link = self.link.lock().take();
        if let Some(link) = link {
            link.client().clone().close().await;
            link.exchanges.lock().clear();
        }
        let distrust = |state: &mut State| {
            state.distrust_all();
            Ok(())
        };
        let _ = self.shared.with(distrust).await;
    }
}

/// The nodes notice a rewind one by one, so lost entries can still be delivered after its announcement.
async fn verify_after_rewind(shared: Arc<Shared>) -> Result<()> {
    if !shared.with(|state| Ok(state.account.is_rewind_recent)).await? {
        return Ok(());
    }
    sleep(REWIND_SETTLING).await;
    shared.write(State::finish_rewind).await
}

/// Calls `attempt` until it ends with anything but [`Error::Unavailable`].
async fn retry<T, F: Future<Output = Result<T>>>(mut attempt: impl FnMut() -> F) -> Result<T> {
    let mut failures = 0;
    loop {
        match attempt().await {
            Err(Error::Unavailable { .. }) => sleep(backoff(failures)).await,
            outcome => return outcome,
        }
        failures = failures.saturating_add(1);
    }
}

impl Link {
    fn new(shared: Arc<Shared>, encryption: Encryption, is_foreground: bool) -> Self {
        Self {
            shared,
            encryption,
            exchanges: Mutex::default(),
            exchanging: tokio::sync::Mutex::default(),
            attending: tokio::sync::Mutex::default(),
            is_listed: watch::Sender::default(),
            is_caught_up: watch::Sender::default(),
            received: watch::Sender::default(),
            blocks_changed: Notify::new(),
            is_foreground,
        }
    }

    pub(crate) fn client(&self) -> &Client {
        self.encryption.client()
    }

    fn is_guest(&self) -> bool {
        self.client().node().is_empty()
    }

    /// Returns whether anything arrives in time after a request. A socket can stay open long after its
    /// network has gone.
    pub(crate) async fn responds(&self, limit: Duration) -> bool {
        let received = self.received.subscribe();
        match timeout(limit, self.client().limits()).await {
            Ok(response) => matches!(response, Ok(_) | Err(RequestError::Rejected(_))),
            // The response may be waiting behind deliveries.
            Err(_) => received.has_changed().unwrap_or(false),
        }
    }

    /// Ends the connection without waiting for the server.
    pub(crate) fn abandon(&self) {
        tokio::spawn(self.client().clone().close());
        self.exchanges.lock().clear();
    }

    /// Waits until all messages that the server has now are stored.
    pub(crate) async fn catch_up_again(&self) -> Result<()> {
        if self.is_guest() {
            return Ok(());
        }
        // The end of an earlier request would count for this one.
        self.caught_up().await;
        self.is_caught_up.send_replace(false);
        self.client().request_offline().await?;
        self.caught_up().await;
        Ok(())
    }

    /// The route is needed when its server is down, so it is stored.
    async fn store_data_centers(self: Arc<Self>, server: Server) -> Result<()> {
        let route = || async { Ok(tim_client::route(&server, self.client().node()).await?) };
        let Ok(found) = retry(route).await else {
            return Ok(());
        };
        let store = move |state: &mut State| {
            state.account.data_centers = found.iter().map(|found| found.address.to_string()).collect();
            Ok(())
        };
        self.shared.write(store).await
    }

    async fn caught_up(&self) {
        let _ = self.is_listed.subscribe().wait_for(|is_set| *is_set).await;
        let _ = self.is_caught_up.subscribe().wait_for(|is_set| *is_set).await;
    }

    /// Exchanges pins with the account's other devices, and restores the keys that a rewind has lost.
    #[tim_macros::boxed]
    pub(crate) async fn sync_keys(&self) -> Result<()> {
        let mut device = self.encryption.device().await;
        if device.fingerprint().is_some() {
            device.sync().await?;
        }
        Ok(())
    }

    /// Repeats what the server expects after each login.
    async fn renew(self: Arc<Self>) -> Result<()> {
        let push = self.shared.with(|state| Ok(state.account.push.clone())).await?;
        let push = push.filter(|_| !self.shared.is_logging_out.load(Ordering::Relaxed));
        let register = || async {
            if let Some((provider, address)) = &push {
                self.client().register_push(provider, address).await?;
            }
            Ok(())
        };
        if let Err(error) = tokio::try_join!(retry(register), async {
            Ok(retry(|| self.sync_keys()).await.ok())
        }) {
            tracing::warn!(%error, "cannot renew the push registration");
        }
        Ok(())
    }

    /// Runs one job of each kind per conversation, and retries failed ones. Only a store error ends it.
    async fn work(self: Arc<Self>) -> Result<()> {
        let mut running = JoinSet::new();
        let mut waiting = JoinSet::new();
        let mut busy = HashSet::new();
        let mut failures = HashMap::<_, u32>::new();
        loop {
            for key in self.shared.with(jobs).await? {
                if running.len() < JOBS_MAX && busy.insert(key.clone()) {
                    let link = Arc::clone(&self);
                    running.spawn(async move { (link.run_job(&key.0, key.1).await, key) });
                }
            }
            tokio::select! {
                () = self.shared.work.notified() => {}
                Some(key) = waiting.join_next() => drop(busy.remove(&key?)),
                Some(ended) = running.join_next() => match ended? {
                    (Ok(()), key) => drop((busy.remove(&key), failures.remove(&key))),
                    (Err(error), _) if error.is_of_store() => return Err(error),
                    (Err(error), key) => {
                        tracing::debug!(%error, job = ?key.1, "retrying");
                        let count = failures.entry(key.clone()).or_default();
                        let delay = backoff(std::mem::replace(count, count.saturating_add(1)));
                        waiting.spawn(async move {
                            sleep(delay).await;
                            key
                        });
                    }
                },
            }
        }
    }

    #[tim_macros::boxed]
    async fn run_job(&self, id: &ConversationId, job: Job) -> Result<()> {
        match job {
            Job::Send => self.send_next(id).await,
            Job::Verify => self.verify(id).await,
            Job::Reload => self.reload(id).await,
            Job::MarkRead => self.mark_read(id).await,
            Job::Pins => self.load_pins(id).await,
            Job::Recount => self.recount(id).await,
            Job::Attend => self.attend_again(id).await,
            Job::LeaveAudience => self.leave_audience(id).await,
        }
    }
}

/// Returns the peers of the direct conversations.
fn accounts(ids: Vec<ConversationId>) -> Vec<String> {
    let peers = ids.into_iter().filter_map(|id| match id {
        ConversationId::Direct { account } => Some(account),
        _ => None,
    });
    peers.collect()
}

fn jobs(state: &mut State) -> Result<Vec<(ConversationId, Job)>> {
    let mut jobs = Vec::new();
    let is_open = |live: &Live| live.spans().next().is_some();
    state.opened.retain(|id| state.live.get(id).is_some_and(is_open));
    for (id, attendance) in &state.attendances {
        // Its queued messages need the attendance.
        if attendance.is_abandoned() && !state.local.get(id).is_some_and(Local::is_sending) {
            jobs.push((id.clone(), Job::LeaveAudience));
        } else if attendance.is_pending() {
            jobs.push((id.clone(), Job::Attend));
        }
    }
    for id in state.opened.iter().filter(|id| !state.is_unreadable(id)) {
        let live = state.live.get(id);
        if live.is_some_and(|live| live.are_pins_stale && live.pins.is_some()) {
            jobs.push((id.clone(), Job::Pins));
        }
        let local = state.local.get(id);
        if local.is_some_and(|local| !local.timeline.outdated_counts.is_empty()) {
            jobs.push((id.clone(), Job::Recount));
        }
        if state.shown_gap(id)?.is_some() {
            jobs.push((id.clone(), Job::Verify));
        }
    }
    for id in state.busy.current(&state.local) {
        let Some(local) = state.local.get(&id) else {
            continue;
        };
        let listed = local.listed.as_ref();
        let awaits_attendance = state.attendances.get(&id).is_some_and(Attendance::is_pending);
        if local.is_sending() && !awaits_attendance {
            jobs.push((id.clone(), Job::Send));
        }
        if listed.is_some_and(|listed| listed.unsent_read_mid.is_some()) {
            jobs.push((id.clone(), Job::MarkRead));
        }
        if listed.is_some_and(|listed| listed.must_reload) {
            jobs.push((id, Job::Reload));
        }
    }
    Ok(jobs)
}

#[cfg(test)]
mod tests;
