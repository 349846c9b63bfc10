//! Withdraws the offline notices of accounts that were only unreachable.

use super::{PresenceNotifier, RESPONSE_TIMEOUT};
use futures::StreamExt as _;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::{AccountId, DataCenterNumber};
use tim_core::presence::{Departure, SessionEntry};
use tokio::sync::Notify;

/// Most accounts that are watched. The notices of further ones are not withdrawn.
const WATCHED_MAX: usize = 500_000;
/// Accounts per presence lookup.
const LOOKUP_MAX: usize = 1_000;
/// Accounts whose friends are read concurrently.
const NOTICES_AT_ONCE: usize = 4;
const INTERVAL: Duration = Duration::from_secs(1);
/// Lookups after which an account counts as really offline. A peer's sessions arrive a moment after its link.
const ATTEMPTS_MAX: u32 = 30;

/// Accounts that were reported offline and may have a session.
#[derive(Debug, Default)]
pub(super) struct Watched {
    accounts: Mutex<HashMap<AccountId, Watch>>,
    added: Notify,
}

#[derive(Debug)]
struct Watch {
    /// The data centre that has to be reachable first.
    cut_off: Option<DataCenterNumber>,
    attempts: u32,
}

impl Watched {
    pub(super) fn add(&self, account: AccountId, cut_off: Option<DataCenterNumber>) {
        let mut accounts = self.accounts.lock();
        if accounts.len() < WATCHED_MAX {
            accounts.insert(account, Watch { cut_off, attempts: 0 });
            self.added.notify_one();
            if accounts.len() == WATCHED_MAX {
                tracing::warn!(
                    "{WATCHED_MAX} accounts are unreachable; further ones will appear offline until they log in again"
                );
            }
        }
    }
}

/// Watches an account whose data centre is unreachable. Presence owners recognise only the same session, and
/// only for minutes.
pub(super) fn watch_if_cut_off(notifier: &PresenceNotifier, departure: &Departure) {
    let Some(data_centers) = &notifier.runtime.data_centers else {
        return;
    };
    let foreign = departure
        .sessions
        .iter()
        .filter_map(|entry| entry.foreign.as_ref());
    let cut_off = foreign
        .map(|session| session.data_center)
        .find(|peer| !data_centers.is_reachable(*peer));
    if cut_off.is_some() {
        notifier.watched.add(departure.account.clone(), cut_off);
    }
}

pub(super) async fn run(notifier: Arc<PresenceNotifier>) {
    let watched = &notifier.watched;
    loop {
        let is_empty = watched.accounts.lock().is_empty();
        if is_empty {
            watched.added.notified().await;
        }
        for accounts in due(&notifier).chunks(LOOKUP_MAX) {
            let lookup = notifier.runtime.look_up_all(accounts.to_vec());
            let found = tokio::time::timeout(RESPONSE_TIMEOUT, lookup)
                .await
                .unwrap_or_default();
            let withdraw = |(account, sessions)| withdraw(&notifier, account, sessions);
            Box::pin(futures::stream::iter(found).for_each_concurrent(NOTICES_AT_ONCE, withdraw)).await;
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns the accounts to look up now, and drops those that have used their attempts or whose data centre is
/// retired.
fn due(notifier: &PresenceNotifier) -> Vec<AccountId> {
    let data_centers = notifier.runtime.data_centers.as_deref();
    let peers = data_centers.iter().flat_map(|all| {
        let peers = all.peers().into_iter();
        peers.map(|peer| (peer.number, all.is_reachable(peer.number)))
    });
    let is_reachable: HashMap<DataCenterNumber, bool> = peers.collect();
    let mut due = Vec::new();
    notifier.watched.accounts.lock().retain(|account, watch| {
        match watch.cut_off.map_or(Some(&true), |peer| is_reachable.get(&peer)) {
            Some(true) if watch.attempts < ATTEMPTS_MAX => due.push(account.clone()),
            Some(false) => return true,
            Some(true) | None => return false,
        }
        watch.attempts += 1;
        true
    });
    due
}

async fn withdraw(notifier: &PresenceNotifier, account: AccountId, mut sessions: Vec<SessionEntry>) {
    let watched = &notifier.watched.accounts;
    let was_cut_off = watched
        .lock()
        .get(&account)
        .is_some_and(|watch| watch.cut_off.is_some());
    // A client that has failed over to this data centre has announced itself.
    sessions.retain(|entry| !(was_cut_off && entry.is_local()));
    let Some(class) = sessions.last().map(|entry| entry.class) else {
        return;
    };
    let is_silent = !notifier.runtime.config.sessions.offline_notices;
    if is_silent
        || notifier
            .service
            .presence
            .send_notice(&account, Some(class), true)
            .await
    {
        watched.lock().remove(&account);
        if was_cut_off {
            notifier.report_online_elsewhere(&account, None);
        }
    }
}
