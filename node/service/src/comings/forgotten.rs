//! Accounts that others outside hold for online though no node knows them: all that knew them have died, or the whole
//! cluster was stopped. One node per database looks for them from time to time.

use super::{Comings, record};
use crate::outbox::is_our_turn;
use std::sync::Arc;
use std::time::Duration;
use tim_cluster::membership::MemberState;
use tim_core::id::{AccountId, DatabaseName};
use tim_core::presence::SessionEntry;
use tim_node_runtime::random::jittered_ms;
use tim_store::{Event, Happened};

/// How often it is looked, in milliseconds; first so long after the start, when clients have had time to come back.
const LOOK_INTERVAL_MS: u64 = 20_000;
/// Accounts that are looked up together.
const PAGE: u32 = 1_000;
/// Between two pages, so that nobody waits for this.
const PAUSE: Duration = Duration::from_millis(100);
/// Nobody is told to be gone who is just coming back: asked twice, so far apart.
const ABSENCE: Duration = Duration::from_secs(10);

pub(super) async fn look(comings: Arc<Comings>) {
    loop {
        tokio::time::sleep(Duration::from_millis(jittered_ms(LOOK_INTERVAL_MS))).await;
        // Owners of the version before know no sessions of a node that is being drained.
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
            // The next walk begins anew.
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
    // What fails is found again.
    let _ = record(comings, absent.clone(), false).await;
    for account in &absent {
        comings.service.online_news.tell(account, false);
    }
    let found = comings.runtime.look_up_all(absent).await.into_iter();
    for (account, _) in found.filter(|(_, sessions)| sessions.iter().any(SessionEntry::is_local)) {
        // It came while this was written.
        comings.has_come(account);
    }
}
