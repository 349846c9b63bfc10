//! Read and write permissions for conversations.

use super::{Chat, Visibility};
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use std::sync::Arc;
use tim_core::conversation::{Refusal, Room, RoomMember};
use tim_core::id::{AccountId, RoomId};
use tim_node_runtime::clock;
use tim_store::MemberStateId;

impl Service {
    /// Returns what an account may read: the history that it is entitled to, without the messages that it has cleared.
    pub async fn readable(&self, account: &AccountId, chat: &Chat) -> Result<Visibility, Error> {
        let entitled = self.entitled(account, chat).await?;
        let id = [MemberStateId {
            conversation: chat.conversation(account),
            account: account.clone(),
        }];
        let state = self.runtime.databases.member_states(&id).await?.pop().flatten();
        Ok(entitled.without(state.unwrap_or_default().cleared))
    }

    /// Only members may read a room; former friends keep their history, but the new owner of a deleted ID does not inherit it.
    async fn entitled(&self, account: &AccountId, chat: &Chat) -> Result<Visibility, Error> {
        let Chat::Room(room) = chat else {
            let conversation = [chat.conversation(account)];
            let mut hidden = self
                .runtime
                .databases
                .hidden_until(account, &conversation)
                .await?;
            return Ok(Visibility::after(hidden.pop().unwrap_or_default()));
        };
        let room = self.room(room).await?.ok_or(Refusal::NotAMember)?;
        Ok(Visibility::of(&room, &self.member(&room, account).await?))
    }

    /// Fails like [`Self::readable`], for an operation that reads no entry.
    pub(crate) async fn require_readable(&self, account: &AccountId, chat: &Chat) -> Result<(), Error> {
        match chat {
            Chat::Room(_) => self.entitled(account, chat).await.map(drop),
            Chat::Peer(_) => Ok(()),
        }
    }

    /// Applies the checks that a message would have to pass, for an operation that stores no entry.
    pub async fn require_writable(&self, principal: &Principal, chat: &Chat) -> Result<(), Error> {
        match chat {
            Chat::Room(room) => self.writable_room(room, &principal.account).await.map(drop),
            Chat::Peer(peer) if *peer == principal.account => Ok(()),
            Chat::Peer(peer) => {
                let vouched = self.authorise(principal, peer, None, None).await?;
                self.check_relations(&principal.account, peer, vouched).await
            }
        }
    }

    /// Returns a room if it is open and the account is a member that is not muted.
    pub(crate) async fn writable_room(&self, room: &RoomId, account: &AccountId) -> Result<Arc<Room>, Error> {
        let room = self.room(room).await?.ok_or(Error::NoSuchRoom(None))?;
        room.may_speak(&self.member(&room, account).await?, clock::wall_ms())?;
        Ok(room)
    }

    async fn member(&self, room: &Room, account: &AccountId) -> Result<RoomMember, Error> {
        let row = self.runtime.databases.room_member(&room.id, account).await?;
        let member = row.filter(|row| row.standing.is_member());
        member.ok_or_else(|| Refusal::NotAMember.into())
    }
}
