//! Reports accounts that come online.

use super::{Arrival, PresenceNotifier, RESPONSE_TIMEOUT, record};
use parking_lot::Mutex;
use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;
use tim_core::backlog::Backlog;
use tim_core::backoff::Backoff;
use tim_core::id::AccountId;
use tim_node_runtime::random;
use tokio::sync::Notify;

/// Maximum logins per transaction.
const AT_ONCE: usize = 200;
/// The wait after a database has failed to store events.
const BACKOFF: Backoff = Backoff::from_millis(200, 30_000);

/// Logins that have not been reported yet.
#[derive(Debug)]
pub(super) struct Logins {
    pub(super) queue: Mutex<Backlog<Arrival>>,
    pub(super) added: Notify,
}

/// Accounts whose event a database did not store. Only those with a session on this node are kept.
#[derive(Default)]
struct Unrecorded {
    accounts: Mutex<HashSet<AccountId>>,
    added: Notify,
}

pub(super) async fn run(notifier: Arc<PresenceNotifier>) {
    let unrecorded = Unrecorded::default();
    tokio::join!(
        report(&notifier, &unrecorded),
        record_later(&notifier, &unrecorded)
    );
}

async fn report(notifier: &PresenceNotifier, unrecorded: &Unrecorded) {
    let logins = &notifier.logins;
    loop {
        let batch = logins.queue.lock().take(AT_ONCE);
        if batch.is_empty() {
            logins.added.notified().await;
            continue;
        }
        if notifier.service.presence.feed.is_watched() {
            notify_watchers(notifier, &batch).await;
        }
        let local = batch.into_iter().filter(|arrival| arrival.is_local);
        let mut accounts: Vec<AccountId> = local.map(|arrival| arrival.account).collect();
        accounts.sort_unstable();
        accounts.dedup();
        unrecorded.add(notifier, record(notifier, accounts, true).await);
        // Nothing above waits if only watchers are notified.
        tokio::task::yield_now().await;
    }
}

impl Unrecorded {
    fn add(&self, notifier: &PresenceNotifier, failed: Vec<AccountId>) {
        if failed.is_empty() {
            return;
        }
        let mut accounts = self.accounts.lock();
        accounts.extend(failed);
        if accounts.len() > 2 * notifier.runtime.sessions.count() + AT_ONCE {
            accounts.retain(|account| has_session(notifier, account));
        }
        self.added.notify_one();
    }
}

fn has_session(notifier: &PresenceNotifier, account: &AccountId) -> bool {
    !notifier.runtime.local_accounts.sessions_of(account).is_empty()
}

/// Retries as long as an account is online: afterwards there is nothing to report.
async fn record_later(notifier: &PresenceNotifier, unrecorded: &Unrecorded) {
    let mut failures = 0;
    loop {
        let is_empty = unrecorded.accounts.lock().is_empty();
        if is_empty {
            failures = 0;
            unrecorded.added.notified().await;
        }
        let millis = BACKOFF.delay_ms(failures);
        tokio::time::sleep(Duration::from_millis(random::jittered_ms(millis))).await;
        failures = failures.saturating_add(1);
        let accounts = Vec::from_iter(std::mem::take(&mut *unrecorded.accounts.lock()));
        for chunk in accounts.chunks(AT_ONCE) {
            let online = chunk.iter().filter(|account| has_session(notifier, account));
            let online: Vec<AccountId> = online.cloned().collect();
            unrecorded.add(notifier, record(notifier, online, true).await);
        }
    }
}

/// Notifies watchers of the accounts that had no earlier session.
async fn notify_watchers(notifier: &PresenceNotifier, batch: &[Arrival]) {
    let accounts = batch.iter().map(|arrival| arrival.account.clone()).collect();
    let found = tokio::time::timeout(RESPONSE_TIMEOUT, notifier.runtime.look_up_all(accounts)).await;
    // If the lookup times out, all are reported: a duplicate is better than a lost event.
    let found = found.unwrap_or_default();
    for arrival in batch {
        let sessions = found.iter().filter(|(account, _)| *account == arrival.account);
        let mut sessions = sessions.flat_map(|(_, sessions)| sessions);
        let was_online = arrival
            .login
            .is_some_and(|own| sessions.any(|entry| (entry.logged_in_ms, entry.session) < own));
        if !was_online {
            notifier.service.presence.feed.publish(&arrival.account, true);
        }
    }
}
