//! Reports accounts going online and offline to webhook endpoints, watching administrators and friends.
//!
//! The node that accepts a login reports the account as online. The owners of its presence shard detect that
//! it is offline, even if its node fails, and repeat the departure until it has been reported. If the owners
//! fail too, `stale` finds the accounts that the outboxes still record as online.
//!
//! Sessions in other data centres count as online, so every data centre detects the end of an account's last
//! session and notifies only its own clients. Webhooks receive local logins only, and an offline event
//! follows only an online event.

mod arrivals;
mod cut_off;
mod departures;
mod stale;

use crate::service::Service;
use crate::webhooks::Webhooks;
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tim_core::backlog::Backlog;
use tim_core::id::{AccountId, SessionId};
use tim_core::presence::{Departure, Registration};
use tim_node_runtime::engine_task::Departures;
use tim_node_runtime::{Runtime, clock};
use tim_store::Recipient;
use tokio::sync::{Notify, mpsc};

/// Timeout for a presence lookup.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Smallest limit of the login queue.
const LOGINS_MIN: usize = 10_000;
/// Watchers are not notified of older imported sessions: a new gateway imports all of them again.
const IMPORTED_LOGIN_AGE_MAX_MS: u64 = 30_000;

/// A login that has yet to be reported.
#[derive(Debug)]
struct Arrival {
    account: AccountId,
    /// The login time and session; of concurrent logins, only the first is reported. `None` reports the
    /// account regardless of other sessions, because it was reported offline.
    login: Option<(u64, SessionId)>,
    /// False for a session in another data centre, which is reported to watchers only.
    is_local: bool,
}

/// Receives logins and departures, and queues them for reporting.
#[derive(Debug)]
pub struct PresenceNotifier {
    runtime: Arc<Runtime>,
    service: Arc<Service>,
    webhooks: Arc<Webhooks>,
    logins: arrivals::Logins,
    watched: cut_off::Watched,
    gone: mpsc::UnboundedSender<Departure>,
    /// Accounts with a queued departure, to deduplicate the shard owners' repeats.
    waiting: Mutex<HashSet<AccountId>>,
}

/// The receiving end of the departure queue, for [`run`]. It holds at most one departure per account.
#[derive(Debug)]
pub struct Inputs {
    gone: mpsc::UnboundedReceiver<Departure>,
}

/// Creates the notifier and the receiving end of its queue.
pub fn channel(service: &Arc<Service>, webhooks: &Arc<Webhooks>) -> (Arc<PresenceNotifier>, Inputs) {
    let limits = &service.runtime.config.limits;
    let (gone, going) = mpsc::unbounded_channel();
    // The login of every open session fits, even after a quarter of the queue was freed.
    let logins = arrivals::Logins {
        queue: Mutex::new(Backlog::new(
            (2 * limits.connections_max as usize).max(LOGINS_MIN),
        )),
        added: Notify::new(),
    };
    let notifier = PresenceNotifier {
        runtime: Arc::clone(&service.runtime),
        service: Arc::clone(service),
        webhooks: Arc::clone(webhooks),
        logins,
        watched: cut_off::Watched::default(),
        gone,
        waiting: Mutex::default(),
    };
    (Arc::new(notifier), Inputs { gone: going })
}

/// Reports presence changes until the process ends.
#[crate::boxed]
pub async fn run(notifier: Arc<PresenceNotifier>, inputs: Inputs) {
    tokio::join!(
        arrivals::run(Arc::clone(&notifier)),
        departures::run(Arc::clone(&notifier), inputs.gone),
        cut_off::run(Arc::clone(&notifier)),
        stale::run(notifier),
    );
}

impl PresenceNotifier {
    /// Queues a session's login for reporting.
    pub fn logged_in(&self, account: &AccountId, login: (u64, SessionId)) {
        if self.webhooks.wants_presence() || self.service.presence.feed.is_watched() {
            let is_open = |arrival: &Arrival| {
                arrival
                    .login
                    .is_none_or(|(_, session)| self.runtime.sessions.contains(session))
            };
            let arrival = Arrival {
                account: account.clone(),
                login: Some(login),
                is_local: true,
            };
            self.enqueue(arrival, is_open);
        }
    }

    fn report_online(&self, account: AccountId) {
        let arrival = Arrival {
            account,
            login: None,
            is_local: true,
        };
        self.enqueue(arrival, |_| true);
    }

    fn report_online_elsewhere(&self, account: &AccountId, login: Option<(u64, SessionId)>) {
        if self.service.presence.feed.is_watched() {
            let arrival = Arrival {
                account: account.clone(),
                login,
                is_local: false,
            };
            self.enqueue(arrival, |arrival| arrival.is_local);
        }
    }

    fn enqueue(&self, arrival: Arrival, is_current: impl Fn(&Arrival) -> bool) {
        let dropped = self.logins.queue.lock().push(arrival, is_current);
        self.logins.added.notify_one();
        if dropped > 0 {
            tracing::warn!(
                dropped,
                "the login event queue is full; events were dropped, first those of closed sessions"
            );
        }
    }

    /// Returns the length and the limit of the login queue.
    pub fn login_queue(&self) -> (u64, u64) {
        let (length, limit) = self.logins.queue.lock().usage();
        (length as u64, limit as u64)
    }
}

impl Departures for PresenceNotifier {
    fn back(&self, sessions: Vec<Registration>) {
        for session in sessions {
            self.watched.add(session.account.clone(), None);
            if session.entry.is_local() {
                self.report_online(session.account);
            } else {
                self.report_online_elsewhere(&session.account, None);
            }
        }
    }

    fn imported(&self, sessions: &[Registration]) {
        let now_ms = u64::try_from(clock::wall_ms()).unwrap_or(0);
        for Registration { account, entry } in sessions {
            if now_ms.saturating_sub(entry.logged_in_ms) < IMPORTED_LOGIN_AGE_MAX_MS {
                self.report_online_elsewhere(account, Some((entry.logged_in_ms, entry.session)));
            }
        }
    }

    fn gone(&self, departures: Vec<Departure>) {
        let mut waiting = self.waiting.lock();
        for departure in departures {
            if waiting.insert(departure.account.clone()) {
                let _ = self.gone.send(departure);
            }
        }
    }
}

/// Writes an outbox event for each account whose recorded presence differs. Returns the accounts for which
/// that failed.
#[crate::boxed]
async fn record(notifier: &PresenceNotifier, accounts: Vec<AccountId>, online: bool) -> Vec<AccountId> {
    if !notifier.webhooks.wants_presence() {
        return Vec::new();
    }
    let to: &[Recipient] = &notifier.webhooks.presence_recipients(online);
    let at_ns = clock::wall_ns();
    // Per database, so that an unresponsive one does not hold up the writes to the others.
    let parts = notifier.runtime.databases.by_database(accounts).into_iter();
    let parts = parts.map(|accounts| async move {
        let put = notifier
            .runtime
            .databases
            .put_presence_events(&accounts, online, to, at_ns);
        match put.await {
            Ok(_) => Vec::new(),
            Err(_) => accounts,
        }
    });
    futures::future::join_all(parts).await.concat()
}
