//! Telling who has gone.

use super::{ANSWER_LIMIT, Comings, back, record};
use futures::StreamExt as _;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use tim_core::id::{AccountId, NodeName, SessionId};
use tim_core::presence::{Departure, OwnerEvent};
use tim_node_runtime::engine::Input;
use tokio::sync::mpsc;

/// Most departures that are told together.
const AT_ONCE: usize = 200;
/// Of those, whose friends are looked up at once: many ends together must not keep the databases from messages.
const FRIENDS_AT_ONCE: usize = 4;
/// Accounts of which it is remembered that only their friends are still to be told; of more, watchers hear twice.
const PARTLY_TOLD_MAX: usize = 100_000;
/// So often it is tried to tell the friends, about every ten seconds: whoever has not heard by then sees it when it comes next.
const FRIENDS_ATTEMPTS_MAX: u32 = 30;

/// Of whom only the friends are still to be told.
struct PartlyTold {
    /// Which departure it was, by the session that ended last.
    last: Option<SessionId>,
    attempts: u32,
}

pub(super) async fn tell(comings: Arc<Comings>, mut departures: mpsc::UnboundedReceiver<Departure>) {
    let mut batch = Vec::with_capacity(AT_ONCE);
    let mut partly_told: HashMap<AccountId, PartlyTold> = HashMap::new();
    while departures.recv_many(&mut batch, AT_ONCE).await > 0 {
        let taken: Vec<AccountId> = batch.iter().map(|departure| departure.account.clone()).collect();
        let mut gone = who_has_gone(&comings, std::mem::take(&mut batch)).await;
        let accounts = gone.iter().map(|departure| departure.account.clone()).collect();
        // Those are told when the owners ask again.
        let failed: HashSet<AccountId> = record(&comings, accounts, false).await.into_iter().collect();
        gone.retain(|departure| !failed.contains(&departure.account));
        for departure in &gone {
            let last = last_of(departure);
            let known = partly_told.get(&departure.account);
            if known.is_none_or(|known| known.last != last) {
                partly_told.remove(&departure.account);
                comings.service.online_news.tell(&departure.account, false);
            }
        }
        let mut told = tell_friends(&comings, &gone).await;
        for departure in gone {
            let (account, last) = (&departure.account, last_of(&departure));
            let known = partly_told.remove(account);
            let attempts = known.map_or(0, |known| known.attempts) + 1;
            if told.contains(account) {
                back::watch_if_cut_off(&comings, &departure);
                continue;
            }
            if attempts >= FRIENDS_ATTEMPTS_MAX {
                told.push(departure.account);
            } else if partly_told.len() < PARTLY_TOLD_MAX {
                partly_told.insert(departure.account, PartlyTold { last, attempts });
            }
        }
        comings.runtime.engine.post(Input::Owner(OwnerEvent::Told(told)));
        let mut waiting = comings.waiting.lock();
        for account in taken {
            waiting.remove(&account);
        }
    }
}

fn last_of(departure: &Departure) -> Option<SessionId> {
    departure.sessions.last().map(|entry| entry.session)
}

/// Those whose friends know it.
async fn tell_friends(comings: &Comings, gone: &[Departure]) -> Vec<AccountId> {
    let gone = gone.iter().map(|departure| {
        let class = departure.sessions.last().map(|entry| entry.class);
        (departure.account.clone(), class)
    });
    if !comings.runtime.config.sessions.offline_notices {
        return gone.map(|(account, _)| account).collect();
    }
    let gone: Vec<_> = gone.collect();
    let told = futures::stream::iter(gone).map(|(account, class)| async move {
        let told = comings.service.send_notice(&account, class, false).await;
        told.then_some(account)
    });
    let told = told.buffer_unordered(FRIENDS_AT_ONCE).collect::<Vec<_>>();
    Box::pin(told).await.into_iter().flatten().collect()
}

/// Sessions that were given up may live, on a node that was not heard of for a while, or that is being drained where the owner
/// is of the version before. Their nodes know; one that is no member any more has none, and of one that does not answer nothing
/// is said yet.
async fn who_has_gone(comings: &Comings, mut departures: Vec<Departure>) -> Vec<Departure> {
    let mut by_node: BTreeMap<&NodeName, Vec<SessionId>> = BTreeMap::new();
    let entries = departures.iter().flat_map(|departure| &departure.sessions);
    for entry in entries.filter(|entry| entry.is_local()) {
        by_node.entry(&entry.node).or_default().push(entry.session);
    }
    let asked = by_node.into_iter().map(|(name, mut sessions)| async move {
        if *name == comings.runtime.name {
            sessions.retain(|session| comings.runtime.sessions.contains(*session));
            return sessions;
        }
        if comings.runtime.members.borrow().get(name).is_none() {
            return Vec::new();
        }
        let gone = tokio::time::timeout(
            ANSWER_LIMIT,
            comings.runtime.peers.gone_sessions(name, &sessions, 0),
        )
        .await;
        if let Ok(Some(gone)) = gone {
            sessions.retain(|session| !gone.contains(session));
        }
        sessions
    });
    let living = futures::future::join_all(asked).await.concat();
    let living: HashSet<SessionId> = living.into_iter().collect();
    departures.retain(|departure| {
        let mut sessions = departure.sessions.iter();
        !sessions.any(|entry| living.contains(&entry.session))
    });
    departures
}
