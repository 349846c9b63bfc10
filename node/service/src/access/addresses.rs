//! Keeps local accounts and addresses out of each other's conversations.

use super::AccessControl;
use crate::chat::Chat;
use crate::error::{Error, NetworkError};
use tim_core::id::{AccountId, RoomId};

pub(crate) const BY_ADMINISTRATOR: NetworkError = NetworkError::Unsupported("acting through the admin API");

impl AccessControl {
    /// Fails if a conversation would have both addresses and local accounts.
    pub(crate) fn check_chat(&self, account: &AccountId, chat: &Chat) -> Result<(), Error> {
        match chat {
            Chat::Peer(peer) => self.check_pair(account, peer),
            Chat::Room(room) => self.check_room(account, room),
        }
    }

    /// Fails if exactly one of two accounts is an address.
    pub(crate) fn check_pair(&self, one: &AccountId, other: &AccountId) -> Result<(), Error> {
        let ids = &self.runtime.ids;
        unless_mixed(ids.is_address(one.as_str()), ids.is_address(other.as_str()))
    }

    /// Fails if an address names a local room, or a local account a room that spans clusters.
    pub(crate) fn check_room(&self, account: &AccountId, room: &RoomId) -> Result<(), Error> {
        let ids = &self.runtime.ids;
        let is_shared = ids.is_network_room(room.as_str());
        if is_shared && *account == AccountId::system() {
            return Err(BY_ADMINISTRATOR.into());
        }
        unless_mixed(ids.is_address(account.as_str()), is_shared)
    }
}

fn unless_mixed(one: bool, other: bool) -> Result<(), Error> {
    (one == other).then_some(()).ok_or(NetworkError::Mixed.into())
}
