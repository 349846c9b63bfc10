//! Reports accounts that go offline.

use super::{PresenceNotifier, RESPONSE_TIMEOUT, cut_off, record};
use futures::StreamExt as _;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use tim_core::id::{AccountId, NodeName, SessionId};
use tim_core::presence::{Departure, OwnerEvent};
use tim_node_runtime::engine::Input;
use tokio::sync::mpsc;

/// Maximum departures per batch.
const AT_ONCE: usize = 200;
/// Accounts whose friends are read concurrently. It is low so that a mass disconnect does not delay messages.
const FRIENDS_AT_ONCE: usize = 4;
/// Maximum accounts tracked as [`PartlyReported`]. Watchers get duplicate events for further ones.
const PARTLY_REPORTED_MAX: usize = 100_000;
/// Attempts to notify the friends, about ten seconds apart. A friend that is missed sees the state at its
/// next login.
const FRIENDS_ATTEMPTS_MAX: u32 = 30;

/// A departure that has been reported to webhooks and watchers, but not yet to friends.
struct PartlyReported {
    /// The session that ended last, which identifies the departure.
    last: Option<SessionId>,
    attempts: u32,
}

pub(super) async fn run(notifier: Arc<PresenceNotifier>, mut departures: mpsc::UnboundedReceiver<Departure>) {
    let mut batch = Vec::with_capacity(AT_ONCE);
    let mut partly_reported: HashMap<AccountId, PartlyReported> = HashMap::new();
    while departures.recv_many(&mut batch, AT_ONCE).await > 0 {
        let taken: Vec<AccountId> = batch.iter().map(|departure| departure.account.clone()).collect();
        let mut gone = confirm_departures(&notifier, std::mem::take(&mut batch)).await;
        let accounts = gone.iter().map(|departure| departure.account.clone()).collect();
        // The shard owners repeat the departures that fail here.
        let failed: HashSet<AccountId> = record(&notifier, accounts, false).await.into_iter().collect();
        gone.retain(|departure| !failed.contains(&departure.account));
        for departure in &gone {
            let last = last_of(departure);
            let known = partly_reported.get(&departure.account);
            if known.is_none_or(|known| known.last != last) {
                partly_reported.remove(&departure.account);
                notifier.service.presence.feed.publish(&departure.account, false);
            }
        }
        let mut notified = notify_friends(&notifier, &gone).await;
        for departure in gone {
            let account = &departure.account;
            let last = last_of(&departure);
            let known = partly_reported.remove(account);
            let attempts = known.map_or(0, |known| known.attempts) + 1;
            if notified.contains(account) {
                cut_off::watch_if_cut_off(&notifier, &departure);
                continue;
            }
            if attempts >= FRIENDS_ATTEMPTS_MAX {
                notified.push(departure.account);
            } else if partly_reported.len() < PARTLY_REPORTED_MAX {
                partly_reported.insert(departure.account, PartlyReported { last, attempts });
            }
        }
        notifier
            .runtime
            .engine
            .post(Input::Owner(OwnerEvent::Told(notified)));
        let mut waiting = notifier.waiting.lock();
        for account in taken {
            waiting.remove(&account);
        }
    }
}

fn last_of(departure: &Departure) -> Option<SessionId> {
    departure.sessions.last().map(|entry| entry.session)
}

/// Notifies the friends. Returns the accounts for which that succeeded.
async fn notify_friends(notifier: &PresenceNotifier, gone: &[Departure]) -> Vec<AccountId> {
    let gone = gone.iter().map(|departure| {
        let class = departure.sessions.last().map(|entry| entry.class);
        (departure.account.clone(), class)
    });
    if !notifier.runtime.config.sessions.offline_notices {
        return gone.map(|(account, _)| account).collect();
    }
    let gone: Vec<_> = gone.collect();
    let notified = futures::stream::iter(gone).map(|(account, class)| async move {
        let notified = notifier
            .service
            .presence
            .send_notice(&account, class, false)
            .await;
        notified.then_some(account)
    });
    let notified = notified.buffer_unordered(FRIENDS_AT_ONCE).collect::<Vec<_>>();
    Box::pin(notified).await.into_iter().flatten().collect()
}

/// Keeps the departures whose sessions have really ended, according to their nodes.
///
/// An expired session may be alive on a node that was unreachable for a while. A node that has left the
/// cluster has no sessions. If a node does not respond, its departures are postponed.
async fn confirm_departures(notifier: &PresenceNotifier, mut departures: Vec<Departure>) -> Vec<Departure> {
    let mut by_node: BTreeMap<&NodeName, Vec<SessionId>> = BTreeMap::new();
    let entries = departures.iter().flat_map(|departure| &departure.sessions);
    for entry in entries.filter(|entry| entry.is_local()) {
        by_node.entry(&entry.node).or_default().push(entry.session);
    }
    let queries = by_node.into_iter().map(|(name, mut sessions)| async move {
        if *name == notifier.runtime.name {
            sessions.retain(|session| notifier.runtime.sessions.contains(*session));
            return sessions;
        }
        if notifier.runtime.members.borrow().get(name).is_none() {
            return Vec::new();
        }
        let gone = tokio::time::timeout(
            RESPONSE_TIMEOUT,
            notifier.runtime.peers.gone_sessions(name, &sessions, 0),
        )
        .await;
        if let Ok(Some(gone)) = gone {
            sessions.retain(|session| !gone.contains(session));
        }
        sessions
    });
    let living = futures::future::join_all(queries).await.concat();
    let living: HashSet<SessionId> = living.into_iter().collect();
    departures.retain(|departure| {
        let mut sessions = departure.sessions.iter();
        !sessions.any(|entry| living.contains(&entry.session))
    });
    departures
}
