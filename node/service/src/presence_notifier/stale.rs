//! Finds accounts that webhook endpoints still consider online although no node has their sessions.
//!
//! That happens when every node that knew of them has failed, or the whole cluster was stopped. One node per database
//! scans for them periodically.

use super::{PresenceNotifier, record};
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::membership::MemberState;
use tim_core::duty::Duty;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::presence::SessionEntry;
use tim_node_runtime::random::jittered_ms;
use tim_store::{Event, EventBody, outbox};

/// Mean interval between scans. The first scan waits as long, so that clients can reconnect.
const POLL_INTERVAL_MS: u64 = 20_000;
/// Accounts per lookup.
const PAGE: u32 = 1_000;
/// Pause between pages, so that a scan does not delay other work.
const PAUSE: Duration = Duration::from_millis(100);
/// An account must be absent in two lookups this far apart, so that a reconnecting one is not reported offline.
const ABSENCE: Duration = Duration::from_secs(10);

pub(super) async fn run(notifier: Arc<PresenceNotifier>) {
    loop {
        tokio::time::sleep(Duration::from_millis(jittered_ms(POLL_INTERVAL_MS))).await;
        // Shard owners of the previous release do not know the sessions of a draining node.
        if !notifier.webhooks.wants_presence() || is_any_drained(&notifier) {
            continue;
        }
        for database in notifier.runtime.databases.migrated() {
            if notifier.runtime.owns(Duty::StalePresence(&database))
                && notifier.runtime.databases.error_at(&database).is_none()
            {
                scan(&notifier, &database).await;
            }
        }
    }
}

fn is_any_drained(notifier: &PresenceNotifier) -> bool {
    let members = notifier.runtime.members.borrow();
    let mut members = members.nodes().values();
    members.any(|member| member.state == MemberState::Draining)
}

#[crate::boxed]
async fn scan(notifier: &PresenceNotifier, name: &DatabaseName) {
    let Ok(database) = notifier.runtime.databases.store().database(name) else {
        return;
    };
    let mut last: Option<Event> = None;
    loop {
        let Ok(page) = outbox::reported_online(&database, last.as_ref(), PAGE).await else {
            // The next scan starts from the beginning.
            return;
        };
        let accounts = page.iter().filter_map(|event| match &event.happened {
            Some(EventBody::Presence { account, .. }) => Some(account.clone()),
            _ => None,
        });
        let mut absent = notifier.runtime.absent_among(accounts.collect()).await;
        if !absent.is_empty() {
            tokio::time::sleep(ABSENCE).await;
            absent = notifier.runtime.absent_among(absent).await;
        }
        report_offline(notifier, absent).await;
        last = page.last().cloned();
        if page.len() < PAGE as usize {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn report_offline(notifier: &PresenceNotifier, absent: Vec<AccountId>) {
    if absent.is_empty() {
        return;
    }
    tracing::info!(
        count = absent.len(),
        "reporting accounts without a known session as offline"
    );
    // The next scan retries any failures.
    let _ = record(notifier, absent.clone(), false).await;
    for account in &absent {
        notifier.service.presence.feed.publish(account, false);
    }
    let found = notifier.runtime.look_up_all(absent).await.into_iter();
    for (account, _) in found.filter(|(_, sessions)| sessions.iter().any(SessionEntry::is_local)) {
        // It logged in while the offline event was being written.
        notifier.report_online(account);
    }
}
