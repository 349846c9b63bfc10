//! The rows that decide permissions: the relations of two accounts, a room, and its members.
//!
//! `typing` and `read` check them many times per message. With [`Changes`], they come from a cache that is as
//! current as the database.

use super::Databases;
use super::shared_read::SharedRead;
use crate::change_feed::{Changes, RowCache};
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::conversation::{ConversationState, RoomMember, Standing};
use tim_core::id::{AccountId, ConversationId, RoomId};
use tim_core::placement;
use tim_store::{Database, StandingQuery, load, room};

/// The size of each cache.
const CACHE_BYTES_MAX: u64 = 64 << 20;
/// The memory of an account ID in a cached row.
const ACCOUNT_BYTES: usize = 64;
/// Larger requests are read alone.
const SHARED_KEYS_MAX: usize = 16;

type Member = (ConversationId, AccountId);

#[derive(Debug)]
pub(super) struct Caches {
    states: RowCache<ConversationId, ConversationState>,
    rows: RowCache<Member, Option<RoomMember>>,
    lists: RowCache<ConversationId, Arc<[AccountId]>>,
}

impl Default for Caches {
    fn default() -> Self {
        Self {
            states: RowCache::new(CACHE_BYTES_MAX),
            rows: RowCache::new(CACHE_BYTES_MAX),
            lists: RowCache::new(CACHE_BYTES_MAX),
        }
    }
}

/// The shared reads of one database. They need no query permit, because a client's messages may wait for
/// them.
#[derive(Debug)]
pub(super) struct Reads {
    states: SharedRead<ConversationId, ConversationState>,
    rows: SharedRead<Member, Option<RoomMember>>,
}

impl Default for Reads {
    fn default() -> Self {
        Self {
            states: SharedRead::new(SHARED_KEYS_MAX),
            rows: SharedRead::new(SHARED_KEYS_MAX),
        }
    }
}

impl Databases {
    /// Returns a conversation's state, of which only the relations and the room are current.
    #[crate::boxed]
    pub async fn membership(
        &self,
        changes: Changes<'_>,
        conversation: ConversationId,
    ) -> Result<ConversationState, Report> {
        let cache = &self.memberships.states;
        if let Some(state) = cache.get(changes, &conversation, &conversation.0) {
            return Ok(state);
        }
        let read = |database: Database, keys| async move {
            let queues = self.queues(database.name());
            let read = queues
                .memberships
                .states
                .run(self.next_gather(), database, keys, |database, keys| {
                    Box::pin(async move { load::open_conversations(&database, &keys).await })
                });
            read.await
        };
        let state = Box::pin(self.of_each(&[conversation], |id| &id.0[..], read))
            .await?
            .pop()
            .unwrap_or_default();
        let bytes = state.room.as_ref().map_or(0, |room| room.memory_bytes());
        cache.insert(changes, conversation, &state, bytes);
        Ok(state)
    }

    /// Returns an account's row in a room, if it has one.
    #[crate::boxed]
    pub async fn member(
        &self,
        changes: Changes<'_>,
        room: &RoomId,
        account: &AccountId,
    ) -> Result<Option<RoomMember>, Report> {
        let cache = &self.memberships.rows;
        let key = (placement::room_conversation(room), account.clone());
        if let Some(row) = cache.get(changes, &key, &key.0.0) {
            return Ok(row);
        }
        let row = self.member_rows(vec![key.clone()]).await?.pop().flatten();
        cache.insert(changes, key, &row, 2 * ACCOUNT_BYTES);
        Ok(row)
    }

    /// Returns the members of a small room, sorted by ID. Suspended ones are omitted.
    #[crate::boxed]
    pub async fn members(&self, changes: Changes<'_>, room: &RoomId) -> Result<Arc<[AccountId]>, Report> {
        let stored = self.stored_members(changes, room).await?;
        if !self.has_tenants() {
            return Ok(stored);
        }
        let conversation = placement::room_conversation(room);
        Ok(self.active_in_room(&conversation, stored.to_vec()).await?.into())
    }

    #[crate::boxed]
    async fn stored_members(&self, changes: Changes<'_>, room: &RoomId) -> Result<Arc<[AccountId]>, Report> {
        let cache = &self.memberships.lists;
        let key = placement::room_conversation(room);
        if let Some(members) = cache.get(changes, &key, &key.0) {
            return Ok(members);
        }
        let members: Arc<[AccountId]> = self.stored_room_accounts(room, &[Standing::MEMBER]).await?.into();
        cache.insert(changes, key, &members, members.len() * ACCOUNT_BYTES);
        Ok(members)
    }

    #[crate::boxed]
    pub(super) async fn member_rows(&self, members: Vec<Member>) -> Result<Vec<Option<RoomMember>>, Report> {
        let read = |database: Database, keys| async move {
            let queues = self.queues(database.name());
            let read = queues
                .memberships
                .rows
                .run(self.next_gather(), database, keys, |database, keys| {
                    let query = |((conversation, account), epoch)| StandingQuery {
                        conversation,
                        epoch,
                        account,
                    };
                    let queries: Vec<StandingQuery> = keys.into_iter().map(query).collect();
                    Box::pin(async move { room::standings(&database, &queries).await })
                });
            read.await
        };
        self.of_each(&members, |(conversation, _)| &conversation.0[..], read)
            .await
    }
}
