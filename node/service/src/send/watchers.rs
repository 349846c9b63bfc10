//! The messages of accounts that attend a room without being members.

use super::SendPath;
use crate::error::Error;
use crate::listing::list_room;
use crate::principal::Principal;
use std::time::Duration;
use tim_catalogue::protocol::MENTION_RESTRICTED;
use tim_core::conversation::{Audience, RoomOperation};
use tim_core::id::{AccountId, ConversationId, Mid, SessionId};
use tim_node_runtime::expiring::ExpiringCache;
use tim_node_runtime::session::AttendedRoom;
use tim_wire::ErrorCode;

const LISTED_MAX: u64 = 100_000;
const LISTED_TTL: Duration = Duration::from_hours(1);

/// The rooms that a session has put into its account's list, with the rewind epoch. Only the account's
/// deletion removes them, which also ends the session.
pub(super) type ListedRooms = ExpiringCache<(Option<SessionId>, ConversationId), u64>;

pub(super) fn listed_rooms() -> ListedRooms {
    ExpiringCache::new(LISTED_MAX, LISTED_TTL)
}

pub(super) fn mention_refused() -> Error {
    let detail = "a watcher cannot mention everyone; mention accounts instead";
    Error::refused(ErrorCode::PermissionDenied, &MENTION_RESTRICTED, detail)
}

impl SendPath {
    /// Returns whether the home may take the operation from a non-member. The room then is in the account's
    /// conversation list, where it shows no item but leads the account's erasure to its messages.
    #[crate::boxed]
    pub(super) async fn vouch_for_watcher(
        &self,
        from: &Principal,
        room: &AttendedRoom,
        operation: RoomOperation,
    ) -> Result<bool, Error> {
        use RoomOperation::{Application, Message, React, Revoke};
        let is_allowed = match operation {
            _ if room.details().audience() != Audience::Writers => false,
            Message | Application | React(_) => true,
            Revoke(mid) => self.has_sent(&from.account, room, mid).await?,
            _ => false,
        };
        // The home refuses the rest, unless it is the retry of a stored message.
        if !is_allowed {
            return Ok(false);
        }
        let databases = &self.runtime.databases;
        let key = (from.session, room.conversation);
        let rewind_epoch = databases.rewind_epoch();
        if self.listed_by_watchers.get(&key) != Some(rewind_epoch) {
            list_room(databases, &from.account, &room.id).await?;
            self.listed_by_watchers.insert(key, rewind_epoch);
        }
        Ok(true)
    }

    /// Returns whether a message is this account's, and not that of a deleted account with the same ID.
    #[crate::boxed]
    async fn has_sent(&self, account: &AccountId, room: &AttendedRoom, mid: Mid) -> Result<bool, Error> {
        let databases = &self.runtime.databases;
        let entry = databases.entry_by_mid(&room.conversation, mid).await?;
        let Some(entry) = entry.filter(|entry| entry.sender == *account) else {
            return Ok(false);
        };
        let stored = databases.find_account(account).await?;
        Ok(stored.is_some_and(|stored| stored.created_ns <= entry.timestamp_ns))
    }
}
