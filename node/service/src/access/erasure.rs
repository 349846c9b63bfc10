//! Enforces `erase_others_messages`, which can keep users from erasing other people's messages, and the mark
//! that a message needs to be burnt.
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
use tim_core::conversation::{Entry, Refusal, RoomOperation};
use tim_core::id::{AccountId, Mid, RoomId};
use tim_core::placement;
use tim_federation::Address;
use tim_node_runtime::session::Envelope;
use tim_store::Host;
use tim_wire::ErrorCode;
use tim_wire::extension::message::BURNABLE;

impl AccessControl {
    /// Refuses a burn that the settings or the message's author do not allow. An account's conversation with
    /// itself has no other author.
    #[crate::boxed]
    pub(crate) async fn check_burn(&self, from: &Principal, peer: &AccountId, mid: Mid) -> Result<(), Error> {
        if *peer == from.account {
            return Ok(());
        }
        if !self.may_erase_others(from).await? {
            return Err(refusal("ask the author or an administrator to delete it"));
        }
        if self.runtime.config.accounts.burn_unmarked_messages {
            return Ok(());
        }
        let conversation = placement::direct_conversation(&from.account, peer);
        let entry = self.runtime.databases.entry_by_mid(&conversation, mid).await?;
        // A missing message is refused here too, because it may exist by the time that the home decides.
        let message = entry
            .filter(|entry| entry.kind.is_message())
            .ok_or(Refusal::NoSuchMessage)?;
        if is_burnable(&message) {
            return Ok(());
        }
        let visibility = self.readable(&from.account, &Chat::Peer(peer.clone())).await?;
        if !visibility.shows(&message) {
            return Err(Refusal::NoSuchMessage.into());
        }
        let detail = "the author has not marked this message as burnable (tim.burnable): ask the author to \
                      revoke it, or clear the conversation for yourself";
        Err(Error::refused(
            ErrorCode::PermissionDenied,
            &REFUSED_BY_A_RULE,
            detail,
        ))
    }

    /// Refuses a revoke in a room, unless the message is the caller's own or a backend has made the caller a
    /// moderator.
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
        let Some(found) = self.room(room).await? else {
            return Err(Error::NoSuchRoom(Some(RoomOperation::Revoke(mid))));
        };
        if found.is_run_by_backend() && found.managers.contains(&from.account) {
            return Ok(());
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

fn is_burnable(entry: &Entry) -> bool {
    let message = Envelope::open(&entry.body).and_then(Envelope::message).ok();
    let extend = message.and_then(|message| message.extend).unwrap_or_default();
    extend.get(BURNABLE).is_some_and(|value| value == "1")
}

fn refusal(remedy: &str) -> Error {
    let detail = format!("users cannot erase another person's message (erase_others_messages): {remedy}");
    Error::refused(ErrorCode::Interface, &REFUSED_BY_A_RULE, detail)
}
