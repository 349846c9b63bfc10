//! Enforces `erase_others_messages`, which can keep users from erasing other people's messages.
//!
//! Three requests of a user do that: a burn, a leader's revoke, and the dissolution of a room. The node that
//! takes the request checks it, because a home knows no tenant's settings. What another data centre or
//! cluster has accepted is always applied, or the copies of a conversation would differ.

use super::AccessControl;
use crate::chat::Chat;
use crate::error::Error;
use crate::principal::Principal;
use crate::tenants::settings::tenant_for;
use tim_catalogue::protocol::REFUSED_BY_A_RULE;
use tim_core::conversation::{Refusal, RoomOperation};
use tim_core::id::{AccountId, Mid, RoomId};
use tim_core::placement;
use tim_federation::Address;
use tim_store::Host;
use tim_wire::ErrorCode;

impl AccessControl {
    /// Refuses a burn, except in the account's conversation with itself.
    #[crate::boxed]
    pub(crate) async fn check_burn(&self, from: &Principal, peer: &AccountId) -> Result<(), Error> {
        if *peer == from.account || self.may_erase_others(from).await? {
            return Ok(());
        }
        Err(refusal("ask the author or an administrator to delete it"))
    }

    /// Refuses a revoke in a room, unless the message is the caller's own.
    #[crate::boxed]
    pub(crate) async fn check_room_revoke(
        &self,
        from: &Principal,
        room: &RoomId,
        mid: Mid,
    ) -> Result<(), Error> {
        if self.may_erase_others(from).await? {
            return Ok(());
        }
        let conversation = placement::room_conversation(room);
        let entry = self.runtime.databases.entry_by_mid(&conversation, mid).await?;
        let message = entry.filter(|entry| entry.kind.is_message());
        if message
            .as_ref()
            .is_some_and(|message| message.sender == from.account)
        {
            return Ok(());
        }
        // A missing message is refused here too, because it may exist by the time that the home decides. The
        // error must not reveal a message that the caller cannot read.
        if self.room(room).await?.is_none() {
            return Err(Error::NoSuchRoom(Some(RoomOperation::Revoke(mid))));
        }
        let visibility = self.readable(&from.account, &Chat::Room(room.clone())).await?;
        if message.is_some_and(|message| visibility.shows(&message)) {
            Err(refusal("ask the author or an administrator to delete it"))
        } else {
            Err(Refusal::NoSuchMessage.into())
        }
    }

    /// Refuses to dissolve a room, which would erase the messages of its former members. An administrator
    /// deletes a room by acting as its founder, and may do so.
    #[crate::boxed]
    pub(crate) async fn check_dissolution(&self, from: &Principal) -> Result<(), Error> {
        if from.is_administered || self.may_erase_others(from).await? {
            return Ok(());
        }
        Err(refusal("ask an administrator to delete the room"))
    }

    async fn may_erase_others(&self, from: &Principal) -> Result<bool, Error> {
        let config = &self.runtime.config;
        // Otherwise a user could avoid the home's setting by logging in at the standby.
        if let Some(address) = Address::of(&from.account).filter(|_| self.runtime.ids.has_addresses()) {
            let host = self.runtime.databases.host(&address).await?;
            let guest = host.as_ref().and_then(Host::guest);
            if guest.is_some_and(|guest| guest.confirmation.forbids_erasure) {
                return Ok(false);
            }
        }
        Ok(match tenant_for(&self.runtime, from).await? {
            Some(tenant) => config.may_erase_others_messages(tenant.as_str()),
            None => config.accounts.erase_others_messages,
        })
    }
}

fn refusal(remedy: &str) -> Error {
    let detail = format!("users cannot erase another person's message (erase_others_messages): {remedy}");
    Error::refused(ErrorCode::Interface, &REFUSED_BY_A_RULE, detail)
}
