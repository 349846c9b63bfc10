//! An account's friends, blocks and rooms, from the external user database if it has them.

use super::Accounts;
use super::users::Users;
use crate::error::Error;
use crate::listing::list_both;
use tim_core::conversation::{Standing, may_send_preauthorised};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::databases::Acquaintance;
use tim_store::Listed;

impl Accounts {
    /// Returns an account's friends, from the external user database if that defines them.
    #[crate::boxed]
    pub async fn friends(&self, account: &AccountId) -> Result<Vec<AccountId>, Error> {
        match self.external_roster(account).await {
            Some(external) => external,
            None => self.acquaintances(account, Acquaintance::is_friend).await,
        }
    }

    /// Returns those of `others` that are among an account's [friends](Self::friends), without reading its
    /// whole list.
    #[crate::boxed]
    pub(crate) async fn friends_among(
        &self,
        account: &AccountId,
        others: &[AccountId],
    ) -> Result<Vec<AccountId>, Error> {
        if let Some(external) = self.external_roster(account).await {
            let mut friends = external?;
            friends.retain(|friend| others.contains(friend));
            return Ok(friends);
        }
        let databases = &self.runtime.databases;
        let peers = Vec::from_iter(others.iter().cloned().map(Listed::Direct));
        let listed = databases.listed_among(account, peers).await?;
        let mut known = databases.acquaintances_among(account, listed).await?;
        known.retain(Acquaintance::is_friend);
        Ok(known.into_iter().map(|known| known.account).collect())
    }

    #[crate::boxed]
    pub async fn blocked_accounts(&self, account: &AccountId) -> Result<Vec<AccountId>, Error> {
        self.acquaintances(account, Acquaintance::is_blocked).await
    }

    #[crate::boxed]
    pub async fn are_friends(&self, one: &AccountId, other: &AccountId) -> Result<bool, Error> {
        if let Some(friends) = self.external_roster(one).await {
            return Ok(friends?.contains(other));
        }
        let conversation = placement::direct_conversation(one, other);
        let state = self.runtime.databases.conversation_state(&conversation).await?;
        Ok(state.relations.are_friends())
    }

    async fn acquaintances(
        &self,
        account: &AccountId,
        keep: fn(&Acquaintance) -> bool,
    ) -> Result<Vec<AccountId>, Error> {
        let known = self.runtime.related_accounts(account).await?;
        Ok(known
            .into_iter()
            .filter(keep)
            .map(|known| known.account)
            .collect())
    }

    /// Returns the rooms that an account is in.
    #[crate::boxed]
    pub async fn joined_rooms(&self, account: &AccountId) -> Result<Vec<RoomId>, Error> {
        match self.external_rooms(account).await {
            Some(external) => external,
            None => self.rooms_with(account, Standing::is_member).await,
        }
    }

    #[crate::boxed]
    pub async fn blocked_rooms(&self, account: &AccountId) -> Result<Vec<RoomId>, Error> {
        self.rooms_with(account, Standing::has_blocked).await
    }

    async fn rooms_with(
        &self,
        account: &AccountId,
        keep: fn(Standing) -> bool,
    ) -> Result<Vec<RoomId>, Error> {
        let known = self.runtime.rooms_of(account, keep).await?;
        Ok(known.into_iter().map(|(room, _)| room).collect())
    }

    /// Fails unless `from` may message `to`. On success, their conversation is durably in both conversation
    /// lists.
    #[crate::boxed]
    pub async fn may_message(&self, from: &AccountId, to: &AccountId) -> Result<(), Error> {
        if let Some(known) = self.users.cached_permission(from, to) {
            return known;
        }
        let (permissions, answer) = match &*self.users {
            Users::Own(None) => return Ok(()),
            Users::Own(Some(permissions)) | Users::Anyone(permissions) => {
                (permissions, not_blocked(self, from, to).await)
            }
            Users::Database(external, permissions, _) => (permissions, external.may_message(from, to).await),
        };
        let answer = match answer {
            Ok(()) => list_both(&self.runtime.databases, from, to).await,
            refused => refused,
        };
        // Temporary errors are not cached.
        let is_answer = |error: &Error| !error.is_temporary();
        if answer.as_ref().err().is_none_or(is_answer) {
            let key = (from.clone(), to.clone());
            permissions.insert(key, answer.clone().err());
        }
        answer
    }

    /// Synchronises a room that the external user database defines. Returns whether the room may exist.
    pub async fn align_room(&self, room: &RoomId) -> Result<bool, Error> {
        if self.runtime.ids.is_network_room(room.as_str()) {
            return Ok(true);
        }
        match self.users.knows_room(room) {
            Some(exists) => Ok(exists),
            None => self.users.align_room(&self.runtime, room).await,
        }
    }

    /// Returns an account's friends if the external user database defines them. It never defines those of an
    /// address.
    pub async fn external_roster(&self, account: &AccountId) -> Option<Result<Vec<AccountId>, Error>> {
        if self.is_address(account) {
            return None;
        }
        self.users.roster(account).await
    }

    /// Like [`Self::external_roster`], for an account's rooms.
    pub async fn external_rooms(&self, account: &AccountId) -> Option<Result<Vec<RoomId>, Error>> {
        if self.is_address(account) {
            return None;
        }
        self.users.rooms_of(&self.runtime, account).await
    }

    /// Fails if the external user database defines an account's rooms.
    pub fn refuse_room_changes(&self, account: &AccountId) -> Result<(), Error> {
        if self.is_address(account) {
            return Ok(());
        }
        self.users.refuse_room_changes()
    }
}

/// Fails unless `to` exists and has not blocked `from`.
async fn not_blocked(accounts: &Accounts, from: &AccountId, to: &AccountId) -> Result<(), Error> {
    accounts.records.require(to).await?;
    let conversation = placement::direct_conversation(from, to);
    let state = accounts
        .runtime
        .databases
        .conversation_state(&conversation)
        .await?;
    may_send_preauthorised(&state, from, to).map_err(Error::Rule)
}
