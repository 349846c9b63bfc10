//! An account's friends, blocks and rooms, from the external user database if it has them.

use super::Accounts;
use crate::error::Error;
use tim_core::conversation::Standing;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::databases::Acquaintance;

impl Accounts {
    /// Returns an account's friends, from the external user database if that defines them.
    #[crate::boxed]
    pub async fn friends(&self, account: &AccountId) -> Result<Vec<AccountId>, Error> {
        match self.external_roster(account).await {
            Some(external) => external,
            None => self.acquaintances(account, Acquaintance::is_friend).await,
        }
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
        let known = self.runtime.databases.acquaintances(account).await?;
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
        let known = self.runtime.databases.rooms_of(account).await?.into_iter();
        Ok(known
            .filter(|(_, standing)| keep(*standing))
            .map(|(room, _)| room)
            .collect())
    }
}
