//! Whether one account may send to another.

use super::{AccessControl, Pace};
use crate::error::Error;
use crate::listing::list_both;
use crate::principal::Principal;
use crate::tenants::settings::tenant_for;
use tim_core::authorisation::{self, Basis};
use tim_core::conversation::Refusal;
use tim_core::id::{AccountId, Mid, RoomId};
use tim_core::{conversation, placement};
use tim_node_runtime::session::Envelope;

impl AccessControl {
    /// Verifies the basis of a direct message. Returns `false` if it is friendship, which the caller must
    /// leave to the conversation's state.
    pub(crate) async fn authorise(
        &self,
        from: &Principal,
        to: &AccountId,
        within: Option<&RoomId>,
        burnt: Option<Mid>,
    ) -> Result<bool, Error> {
        let sender = &from.account;
        if sender == to {
            return Err(Refusal::OwnAccount.into());
        }
        self.check_pair(sender, to)?;
        if self.runtime.databases.is_lost(to) {
            return Err(Refusal::NotFriends.into());
        }
        // Other clusters accept content only from friends, whatever this cluster's policy is.
        if self.accounts.is_address(sender) {
            return Ok(false);
        }
        let request = authorisation::Request {
            by_administrator: from.is_administered,
            names_room: within.is_some(),
            burns_room_message: match burnt {
                Some(mid) => Some(self.was_sent_within_room(sender, to, mid).await),
                None => None,
            },
            has_policy: self.has_messaging_policy(from).await?,
        };
        match authorisation::basis(request) {
            Basis::Friendship => return Ok(false),
            Basis::EarlierMessage => {}
            Basis::Policy => {
                if self.limits_reach() {
                    self.require_contact(sender, to).await?;
                }
                self.accounts.may_message(sender, to).await?;
            }
            Basis::SharedRoom => {
                self.require_private_messages(from)?;
                self.require_members(within, sender, to).await?;
            }
            Basis::Administrator => self.introduce(sender, to).await?,
        }
        Ok(true)
    }

    /// Returns whether the configuration or the user source, instead of friendship, decides whom an account
    /// may message.
    pub(crate) async fn has_messaging_policy(&self, from: &Principal) -> Result<bool, Error> {
        let config = &self.runtime.config;
        let has_policy = self.accounts.users.decides_messaging() && !self.accounts.is_address(&from.account);
        if !has_policy || config.tenants.list.is_empty() {
            return Ok(has_policy);
        }
        let tenant = tenant_for(&self.runtime, from).await?;
        let own = tenant.and_then(|tenant| config.tenants.find(tenant.as_str())?.allow_non_friend_messages);
        Ok(own.unwrap_or(config.accounts.allow_non_friend_messages))
    }

    /// A database error counts as `false`: a friend's burn is retried later and must not fail here.
    #[crate::boxed]
    async fn was_sent_within_room(&self, from: &AccountId, to: &AccountId, mid: Mid) -> bool {
        let conversation = placement::direct_conversation(from, to);
        let found = self.runtime.databases.entry_by_mid(&conversation, mid).await;
        found.is_ok_and(|entry| entry.as_ref().is_some_and(Envelope::is_within_room))
    }

    /// A message that has passed this check can still overtake a removal from the room.
    #[crate::boxed]
    async fn require_members(
        &self,
        room: Option<&RoomId>,
        from: &AccountId,
        to: &AccountId,
    ) -> Result<(), Error> {
        let room = room.ok_or(Refusal::NotAMember)?;
        let exists = self.accounts.align_room(room).await?;
        let standings = self
            .runtime
            .databases
            .standings(room, &[from.clone(), to.clone()])
            .await?;
        if !exists || !standings.iter().all(|standing| standing.is_member()) {
            return Err(Refusal::NotAMember.into());
        }
        list_both(&self.runtime.databases, from, to).await
    }

    /// Lists the conversation for two accounts. Friends have it already.
    #[crate::boxed]
    async fn introduce(&self, from: &AccountId, to: &AccountId) -> Result<(), Error> {
        let databases = &self.runtime.databases;
        let state = databases
            .conversation_state(&placement::direct_conversation(from, to))
            .await?;
        if state.relations.are_friends() {
            return Ok(());
        }
        self.accounts.require(to).await?;
        list_both(databases, from, to).await
    }

    pub(crate) async fn check_relations(
        &self,
        from: &AccountId,
        to: &AccountId,
        vouched: bool,
    ) -> Result<(), Error> {
        self.check_relations_at(Pace::Now, from, to, vouched).await
    }

    pub(super) async fn check_relations_at(
        &self,
        pace: Pace,
        from: &AccountId,
        to: &AccountId,
        vouched: bool,
    ) -> Result<(), Error> {
        let conversation = placement::direct_conversation(from, to);
        let changes = self.changes(pace, conversation).await;
        let state = self.runtime.databases.membership(changes, conversation).await?;
        if vouched {
            return Ok(conversation::may_send_preauthorised(&state, from, to)?);
        }
        if let Err(refusal) = conversation::may_send_between(&state, from, to) {
            self.accounts.require(to).await?;
            return Err(refusal.into());
        }
        Ok(())
    }
}
