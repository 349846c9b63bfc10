//! Accounts that come and go: told to others outside, to administrators who watch, and to friends.
//!
//! That an account comes is noticed by the node where it logs in. That it has gone is noticed by the owners of its
//! presence shard, whichever node dies: they have everybody told until that is done. Where they die as well, whom the
//! outboxes still hold for online is looked for ([`forgotten`]).
//!
//! Sessions in other data centres count as online, so every data centre detects the end of an account's last session and notifies
//! only its own clients. Webhooks hear of local logins only, and an offline event follows only an online event.

mod back;
mod came;
mod forgotten;
mod gone;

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

/// How long it may take to find out where accounts are.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// Smallest limit of the login queue.
const LOGINS_MIN: usize = 10_000;
/// Watchers are not notified of older imported sessions: a new gateway imports all of them again.
const IMPORTED_LOGIN_AGE_MAX_MS: u64 = 30_000;

/// An account has a session.
#[derive(Debug)]
struct Came {
    account: AccountId,
    /// When the session logged in, and which it is: of several that came together the first is news. Nothing where it is news
    /// whoever else is there: the account was told to be gone.
    login: Option<(u64, SessionId)>,
    /// False for a session in another data centre, which is reported to watchers only.
    is_local: bool,
}

/// Takes what others notice.
#[derive(Debug)]
pub struct Comings {
    runtime: Arc<Runtime>,
    service: Arc<Service>,
    webhooks: Arc<Webhooks>,
    logins: came::Logins,
    watched: back::Watched,
    gone: mpsc::UnboundedSender<Departure>,
    /// Accounts that wait to be told as gone: the owners say it again.
    waiting: Mutex<HashSet<AccountId>>,
}

/// The receiving end, until it is started. It holds at most one departure per account.
#[derive(Debug)]
pub struct Inputs {
    gone: mpsc::UnboundedReceiver<Departure>,
}

/// Both ends.
pub fn channel(service: &Arc<Service>, webhooks: &Arc<Webhooks>) -> (Arc<Comings>, Inputs) {
    let limits = &service.runtime.config.limits;
    let (gone, going) = mpsc::unbounded_channel();
    // The login of every open session fits, even after a quarter of the queue was freed.
    let logins = came::Logins {
        queue: Mutex::new(Backlog::new(
            (2 * limits.connections_max as usize).max(LOGINS_MIN),
        )),
        added: Notify::new(),
    };
    let comings = Comings {
        runtime: Arc::clone(&service.runtime),
        service: Arc::clone(service),
        webhooks: Arc::clone(webhooks),
        logins,
        watched: back::Watched::default(),
        gone,
        waiting: Mutex::default(),
    };
    (Arc::new(comings), Inputs { gone: going })
}

/// Tells, until the process ends.
#[crate::boxed]
pub async fn run(comings: Arc<Comings>, inputs: Inputs) {
    tokio::join!(
        came::tell(Arc::clone(&comings)),
        gone::tell(Arc::clone(&comings), inputs.gone),
        back::run(Arc::clone(&comings)),
        forgotten::look(comings),
    );
}

impl Comings {
    /// A session has logged in.
    pub fn logged_in(&self, account: &AccountId, login: (u64, SessionId)) {
        if self.webhooks.tells_presence() || self.service.online_news.is_watched() {
            let is_open = |came: &Came| {
                came.login
                    .is_none_or(|(_, session)| self.runtime.sessions.contains(session))
            };
            let came = Came {
                account: account.clone(),
                login: Some(login),
                is_local: true,
            };
            self.enqueue(came, is_open);
        }
    }

    fn has_come(&self, account: AccountId) {
        let came = Came {
            account,
            login: None,
            is_local: true,
        };
        self.enqueue(came, |_| true);
    }

    fn has_come_elsewhere(&self, account: &AccountId, login: Option<(u64, SessionId)>) {
        if self.service.online_news.is_watched() {
            let came = Came {
                account: account.clone(),
                login,
                is_local: false,
            };
            self.enqueue(came, |came| came.is_local);
        }
    }

    fn enqueue(&self, came: Came, is_current: impl Fn(&Came) -> bool) {
        let dropped = self.logins.queue.lock().push(came, is_current);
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

impl Departures for Comings {
    fn back(&self, sessions: Vec<Registration>) {
        for session in sessions {
            self.watched.add(session.account.clone(), None);
            if session.entry.is_local() {
                self.has_come(session.account);
            } else {
                self.has_come_elsewhere(&session.account, None);
            }
        }
    }

    fn imported(&self, sessions: &[Registration]) {
        let now_ms = u64::try_from(clock::wall_ms()).unwrap_or(0);
        for Registration { account, entry } in sessions {
            if now_ms.saturating_sub(entry.logged_in_ms) < IMPORTED_LOGIN_AGE_MAX_MS {
                self.has_come_elsewhere(account, Some((entry.logged_in_ms, entry.session)));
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

/// Leaves an event for each account of which others outside do not know it yet; those for which that failed.
async fn record(comings: &Comings, accounts: Vec<AccountId>, online: bool) -> Vec<AccountId> {
    if !comings.webhooks.tells_presence() {
        return Vec::new();
    }
    let to: &[Recipient] = &comings.webhooks.told_of_presence(online);
    let at_ns = clock::wall_ns();
    // A database that does not answer keeps nobody of another one waiting.
    let parts = comings.runtime.databases.by_database(accounts).into_iter();
    let parts = parts.map(|accounts| async move {
        let put = comings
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
