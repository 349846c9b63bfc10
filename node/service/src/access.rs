//! The permissions that several features check.

pub(crate) mod addresses;
mod content;
mod direct;
mod erasure;
mod reach;
mod room_lists;
mod rooms;
mod tenants;
pub(crate) mod undecided;

pub use room_lists::{RoomList, RoomListPage};

use crate::accounts::Accounts;
use crate::chat::{Chat, Visibility};
use crate::error::Error;
use crate::principal::Principal;
use std::sync::Arc;
use tim_core::conversation::{Rank, Refusal, Room, RoomMember, RoomOperation};
use tim_core::id::{AccountId, ConversationId, RoomId, Seq};
use tim_core::placement;
use tim_node_runtime::change_feed::Changes;
use tim_node_runtime::{Runtime, clock};

/// Whether a check waits for a busy node's next [cycle](tim_core::pacer). Its result is exact either way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pace {
    Now,
    InCycle,
}

/// Decides what a principal may read and write.
#[derive(Debug)]
pub struct AccessControl {
    runtime: Arc<Runtime>,
    accounts: Arc<Accounts>,
    shared_rooms: reach::SharedRooms,
    known_rooms: reach::KnownRooms,
}

/// Returns the history of a direct conversation that an account is entitled to, given its member row.
pub(crate) fn entitled_in_direct(member: Option<&RoomMember>) -> Visibility {
    Visibility::after(member.map_or(Seq(0), |row| row.windows.floor()))
}

impl AccessControl {
    pub(crate) fn new(runtime: &Arc<Runtime>, accounts: &Arc<Accounts>) -> Self {
        Self {
            runtime: Arc::clone(runtime),
            accounts: Arc::clone(accounts),
            shared_rooms: reach::shared_rooms(),
            known_rooms: reach::known_rooms(),
        }
    }

    /// Returns a room to a manager or the system. The home decides; this check keeps other accounts out of
    /// the queue that administrators share.
    pub(crate) async fn moderated_room(
        &self,
        principal: &Principal,
        room: &RoomId,
        operation: RoomOperation,
    ) -> Result<Arc<Room>, Error> {
        let found = self.room(room).await?.ok_or(Error::NoSuchRoom(Some(operation)))?;
        if principal.account != AccountId::system() && found.rank(&principal.account) < Rank::Manager {
            return Err(Refusal::NotAllowed.into());
        }
        Ok(found)
    }

    /// Checks that the account exists if an administrator acts for it.
    pub(crate) async fn require_administered(&self, principal: &Principal) -> Result<(), Error> {
        if principal.is_administered {
            self.accounts.require(&principal.account).await?;
        }
        Ok(())
    }

    /// Returns what an account may read: the history that it is entitled to, without the messages that it has
    /// cleared.
    pub async fn readable(&self, account: &AccountId, chat: &Chat) -> Result<Visibility, Error> {
        Ok(self.readable_with_head(account, chat).await?.0)
    }

    /// [`Self::readable`] with [`tim_store::HistoryReader::head`].
    ///
    /// Only members may read a room; former friends keep their history, but the new owner of a deleted ID
    /// does not inherit it.
    #[crate::boxed]
    pub(crate) async fn readable_with_head(
        &self,
        account: &AccountId,
        chat: &Chat,
    ) -> Result<(Visibility, Option<Seq>), Error> {
        let (visibility, reader) = self.readable_with_rows(account, chat).await?;
        Ok((visibility, reader.head))
    }

    /// Like [`Self::readable`], and also returns the rows that it follows from.
    pub(crate) async fn readable_with_rows(
        &self,
        account: &AccountId,
        chat: &Chat,
    ) -> Result<(Visibility, tim_store::HistoryReader), Error> {
        if let Chat::Room(room) = chat
            && !self.accounts.align_room(room).await?
        {
            return Err(Refusal::NotAMember.into());
        }
        let conversation = chat.conversation(account);
        let reader = self
            .runtime
            .databases
            .history_reader(&conversation, account)
            .await?;
        let entitled = match (chat, &reader.room, &reader.member) {
            (Chat::Peer(_), _, member) => entitled_in_direct(member.as_ref()),
            (_, Some(room), Some(member)) if !room.cancelled && member.standing.is_member() => {
                Visibility::of(room, member)
            }
            _ => return Err(Refusal::NotAMember.into()),
        };
        Ok((entitled.without(reader.state.cleared), reader))
    }

    /// Fails like [`Self::readable`], for an operation that reads no entry.
    pub(crate) async fn require_readable(&self, account: &AccountId, chat: &Chat) -> Result<(), Error> {
        self.require_readable_at(Pace::Now, account, chat).await.map(drop)
    }

    /// Returns the changes for further reads from the cache, if it has waited for them.
    pub(crate) async fn require_readable_at(
        &self,
        pace: Pace,
        account: &AccountId,
        chat: &Chat,
    ) -> Result<Option<Changes<'_>>, Error> {
        if let Chat::Room(room) = chat {
            let (room, changes) = self.open_room(pace, room).await?;
            let room = room.ok_or(Refusal::NotAMember)?;
            self.member(changes, &room, account).await?;
            Ok(Some(changes))
        } else if pace == Pace::InCycle && self.runtime.databases.pacer.is_busy() {
            // There is nothing to check, but the request then shares a batch with those in rooms.
            Ok(Some(self.changes(pace, chat.conversation(account)).await))
        } else {
            Ok(None)
        }
    }

    /// Applies the checks that a message would have to pass, for an operation that stores no entry.
    #[crate::boxed]
    pub async fn require_writable(&self, principal: &Principal, chat: &Chat) -> Result<(), Error> {
        self.require_writable_at(Pace::Now, principal, chat).await
    }

    /// [`Self::require_writable`] in the node's next cycle.
    pub(crate) async fn require_writable_in_cycle(
        &self,
        principal: &Principal,
        chat: &Chat,
    ) -> Result<(), Error> {
        self.require_writable_at(Pace::InCycle, principal, chat).await
    }

    async fn require_writable_at(&self, pace: Pace, principal: &Principal, chat: &Chat) -> Result<(), Error> {
        match chat {
            Chat::Room(room) => self
                .writable_room_at(pace, room, &principal.account)
                .await
                .map(drop),
            Chat::Peer(peer) if *peer == principal.account => Ok(()),
            Chat::Peer(peer) => {
                let vouched = self.authorise(principal, peer, None, None).await?;
                self.check_relations_at(pace, &principal.account, peer, vouched)
                    .await
            }
        }
    }

    /// Returns a room if it is open and the account is a member that is not muted.
    pub(crate) async fn writable_room(&self, room: &RoomId, account: &AccountId) -> Result<Arc<Room>, Error> {
        Ok(self.writable_room_at(Pace::Now, room, account).await?.0)
    }

    /// [`Self::writable_room`] in the node's next cycle. Also returns the changes for further reads from the
    /// cache.
    pub(crate) async fn writable_room_with_changes(
        &self,
        room: &RoomId,
        account: &AccountId,
    ) -> Result<(Arc<Room>, Changes<'_>), Error> {
        self.writable_room_at(Pace::InCycle, room, account).await
    }

    async fn writable_room_at(
        &self,
        pace: Pace,
        room: &RoomId,
        account: &AccountId,
    ) -> Result<(Arc<Room>, Changes<'_>), Error> {
        let (room, changes) = self.open_room(pace, room).await?;
        let room = room.ok_or(Error::NoSuchRoom(None))?;
        room.may_speak(&self.member(changes, &room, account).await?, clock::wall_ms())?;
        Ok((room, changes))
    }

    /// [`Self::room`] from the cache, and the changes for further reads. Aligning an external room may
    /// commit, so it comes first.
    async fn open_room(&self, pace: Pace, room: &RoomId) -> Result<(Option<Arc<Room>>, Changes<'_>), Error> {
        let exists = self.accounts.align_room(room).await?;
        let conversation = placement::room_conversation(room);
        let changes = self.changes(pace, conversation).await;
        let state = self.runtime.databases.membership(changes, conversation).await?;
        Ok((state.room.filter(|room| exists && !room.cancelled), changes))
    }

    async fn changes(&self, pace: Pace, conversation: ConversationId) -> Changes<'_> {
        match pace {
            Pace::Now => self.runtime.changes_now([&conversation.0[..]]).await,
            Pace::InCycle => self.runtime.changes([&conversation.0[..]]).await,
        }
    }

    async fn member(
        &self,
        changes: Changes<'_>,
        room: &Room,
        account: &AccountId,
    ) -> Result<RoomMember, Error> {
        let row = self.runtime.databases.member(changes, &room.id, account).await?;
        let member = row.filter(|row| row.standing.is_member());
        member.ok_or_else(|| Refusal::NotAMember.into())
    }
}
