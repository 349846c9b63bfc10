//! Passes a large room's transient frames to its members on this node, in order.
//!
//! A session may not know of its removal yet, so membership is checked in the database, for the local
//! accounts only.

use super::Runtime;
use crate::backlog::Backlog;
use crate::expiring::ExpiringCache;
use crate::keyed_queues::KeyedQueues;
use crate::session::{ROUTE_TTL, Relayed};
use std::collections::HashMap;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::id::{AccountId, RoomId, SessionId};
use tim_core::placement;
use tim_store::Priority;
use tokio::time::Instant;

/// Maximum accounts in all cached checks.
const CHECKED_ACCOUNTS_MAX: u64 = 500_000;
/// Accounts per read.
const READ_ACCOUNTS_MAX: usize = 1_000;

/// Whether some accounts were members of a room at `since` or later.
#[derive(Debug, Clone)]
struct Checked {
    since: Instant,
    is_member: Arc<HashMap<AccountId, bool>>,
}

/// The frames that wait for a check, each with the account to skip, and the recent checks.
#[derive(Debug)]
pub struct RoomRelays {
    queues: KeyedQueues<RoomId, (AccountId, Arc<Relayed>)>,
    bytes: Backlog,
    checked: ExpiringCache<RoomId, Checked>,
}

impl RoomRelays {
    pub fn new(limits: &tim_config::Limits) -> Self {
        Self {
            queues: KeyedQueues::default(),
            bytes: Backlog::new(limits.stream_bytes_per_node_max as usize),
            checked: ExpiringCache::weighted(CHECKED_ACCOUNTS_MAX, ROUTE_TTL, |checked: &Checked| {
                u32::try_from(checked.is_member.len()).unwrap_or(u32::MAX)
            }),
        }
    }
}

impl Runtime {
    pub(super) fn post_in_room(self: &Arc<Self>, room: &RoomId, except: &AccountId, relayed: &Arc<Relayed>) {
        let relays = &self.room_relays;
        if !relays.bytes.take(relayed.content_bytes()) {
            return self.metrics.frames_dropped.add(1, &[]);
        }
        match relays.queues.push(room, (except.clone(), Arc::clone(relayed))) {
            Some(true) => drop(tokio::spawn(Arc::clone(self).serve_room(room.clone()))),
            Some(false) => {}
            None => {
                relays.bytes.give_back(relayed.content_bytes());
                self.metrics.frames_dropped.add(1, &[]);
            }
        }
    }

    async fn serve_room(self: Arc<Self>, room: RoomId) {
        while let Some(frames) = self.room_relays.queues.take(&room) {
            let members = Priority::Interactive.scope(self.local_members(&room)).await;
            for (except, relayed) in frames {
                self.room_relays.bytes.give_back(relayed.content_bytes());
                // Database errors are reported where they occur.
                let Ok(members) = &members else {
                    self.metrics.frames_dropped.add(1, &[]);
                    continue;
                };
                let others = members.iter().filter(|(account, _)| *account != except);
                self.post_relayed(others.map(|(_, session)| *session), &relayed);
            }
            tokio::task::yield_now().await;
        }
    }

    /// Returns the sessions whose account was a member within the last [`ROUTE_TTL`].
    async fn local_members(&self, room: &RoomId) -> Result<Vec<(AccountId, SessionId)>, Report> {
        let conversation = placement::room_conversation(room);
        let mut sessions = self.local_sessions_in(&conversation);
        let cached = self.room_relays.checked.get(room);
        let mut checked = cached
            .filter(|checked| checked.since.elapsed() < ROUTE_TTL)
            .unwrap_or_else(|| Checked {
                since: Instant::now(),
                is_member: Arc::default(),
            });
        let unknown: Vec<AccountId> = sessions
            .iter()
            .filter(|(account, _)| !checked.is_member.contains_key(account))
            .map(|(account, _)| account.clone())
            .collect();
        for accounts in unknown.chunks(READ_ACCOUNTS_MAX) {
            let standings = self.databases.standings(room, accounts).await?;
            let members = std::iter::zip(accounts, standings)
                .filter(|(_, standing)| standing.is_member())
                .map(|(account, _)| account.clone())
                .collect();
            let members = self.databases.active_in_room(&conversation, members).await?;
            let is_member = Arc::make_mut(&mut checked.is_member);
            is_member.extend(accounts.iter().map(|account| (account.clone(), false)));
            is_member.extend(members.into_iter().map(|account| (account, true)));
        }
        sessions.retain(|(account, _)| checked.is_member.get(account) == Some(&true));
        if !unknown.is_empty() {
            self.room_relays.checked.insert(room.clone(), checked);
        }
        Ok(sessions)
    }
}
