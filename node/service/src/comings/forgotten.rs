//! Finds accounts that webhook endpoints still consider online although no node has their sessions.
//!
//! That happens when every node that knew of them has failed, or the whole cluster was stopped. One node per database
//! scans for them periodically.

use super::{Comings, record};
use crate::outbox::is_our_turn;
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::membership::MemberState;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::presence::SessionEntry;
use tim_node_runtime::random::jittered_ms;
use tim_store::{Event, Happened};

/// Mean interval between scans. The first scan waits as long, so that clients can reconnect.
const LOOK_INTERVAL_MS: u64 = 20_000;
/// Accounts per lookup.
const PAGE: u32 = 1_000;
/// Pause between pages, so that a scan does not delay other work.
const PAUSE: Duration = Duration::from_millis(100);
/// An account must be absent in two lookups this far apart, so that a reconnecting one is not reported offline.
const ABSENCE: Duration = Duration::from_secs(10);

pub(super) async fn look(comings: Arc<Comings>) {
    loop {
        tokio::time::sleep(Duration::from_millis(jittered_ms(LOOK_INTERVAL_MS))).await;
        // Shard owners of the previous release do not know the sessions of a draining node.
        if !comings.webhooks.tells_presence() || is_any_drained(&comings) {
            continue;
        }
        for database in comings.runtime.databases.migrated() {
            if is_our_turn(&comings.runtime, &database)
                && comings.runtime.databases.trouble_at(&database).is_none()
            {
                Box::pin(walk(&comings, &database)).await;
            }
        }
    }
}

fn is_any_drained(comings: &Comings) -> bool {
    let members = comings.runtime.members.borrow();
    let mut members = members.nodes().values();
    members.any(|member| member.state == MemberState::Draining)
}

async fn walk(comings: &Comings, name: &DatabaseName) {
    let Ok(database) = comings.runtime.databases.store().database(name) else {
        return;
    };
    let mut last: Option<Event> = None;
    loop {
        let Ok(page) = database.held_for_online(last.as_ref(), PAGE).await else {
            // The next scan starts from the beginning.
            return;
        };
        let accounts = page.iter().filter_map(|event| match &event.happened {
            Some(Happened::Presence { account, .. }) => Some(account.clone()),
            _ => None,
        });
        let mut absent = comings.runtime.absent_among(accounts.collect()).await;
        if !absent.is_empty() {
            tokio::time::sleep(ABSENCE).await;
            absent = comings.runtime.absent_among(absent).await;
        }
        tell(comings, absent).await;
        last = page.last().cloned();
        if page.len() < PAGE as usize {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn tell(comings: &Comings, absent: Vec<AccountId>) {
    if absent.is_empty() {
        return;
    }
    tracing::info!(
        count = absent.len(),
        "reporting accounts without a known session as offline"
    );
    // The next scan retries any failures.
    let _ = record(comings, absent.clone(), false).await;
    for account in &absent {
        comings.service.online_news.tell(account, false);
    }
    let found = comings.runtime.look_up_all(absent).await.into_iter();
    for (account, _) in found.filter(|(_, sessions)| sessions.iter().any(SessionEntry::is_local)) {
        // It logged in while the offline event was being written.
        comings.has_come(account);
    }
}
