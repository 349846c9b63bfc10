//! An account's contacts: its conversation list, and the relations in each direct conversation.

use super::Databases;
use super::forward::forward;
use std::collections::HashSet;
use tim_catalogue::Report;
use tim_core::conversation::{Relation, Relations, Side};
use tim_core::id::{AccountId, ConversationId};
use tim_core::placement;
use tim_store::{AccountList, Listed, ListedConversation, roster};

/// The other account of a direct conversation in an account's list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquaintance {
    pub account: AccountId,
    relations: Relations,
    own_side: Side,
}

impl Acquaintance {
    pub fn is_friend(&self) -> bool {
        self.relations.are_friends()
    }

    /// Returns whether this account has a pending friend request to the list's owner.
    pub fn awaits_answer(&self) -> bool {
        self.relations.waits(self.own_side.other())
    }

    /// Returns whether the list's owner has blocked this account.
    pub fn is_blocked(&self) -> bool {
        self.relations.get(self.own_side) == Relation::Blocked
    }
}

forward! {
    fn are_listed(entries: &[(AccountId, ConversationId)]) -> Vec<bool>
        => roster::are_listed, each(|entry| entry.0.as_bytes());
    pub fn list_page(account: &AccountId, after: Option<ConversationId>, limit: usize) -> Vec<ListedConversation>
        => roster::page, read(account.as_bytes());
}

impl Databases {
    /// Keeps the peers and rooms that are in an account's list, in order. It reads no other row of the list.
    #[crate::boxed]
    pub async fn listed_among(
        &self,
        account: &AccountId,
        wanted: Vec<Listed>,
    ) -> Result<Vec<ListedConversation>, Report> {
        let mut entries = Vec::with_capacity(wanted.len());
        for what in &wanted {
            let conversation = match what {
                Listed::Direct(peer) => placement::direct_conversation(account, peer),
                Listed::Room(room) => placement::room_conversation(room),
            };
            entries.push((account.clone(), conversation));
        }
        let found = self.are_listed(&entries).await?;
        let mut listed = Vec::new();
        for ((what, (_, conversation)), is_listed) in wanted.into_iter().zip(entries).zip(found) {
            if is_listed {
                listed.push(ListedConversation { conversation, what });
            }
        }
        Ok(listed)
    }

    /// Returns the other account of every direct conversation in an account's list, sorted by ID. The list is
    /// a superset of the contacts: the relations in the conversations are authoritative. Suspended and lost
    /// ones are omitted.
    #[crate::boxed]
    pub async fn acquaintances(&self, account: &AccountId) -> Result<Vec<Acquaintance>, Report> {
        let listed = self.listed(account).await?;
        self.acquaintances_among(account, listed).await
    }

    /// [`Self::acquaintances`] in a part of the account's list.
    #[crate::boxed]
    pub async fn acquaintances_among(
        &self,
        account: &AccountId,
        mut listed: Vec<ListedConversation>,
    ) -> Result<Vec<Acquaintance>, Report> {
        listed.retain(|listed| matches!(&listed.what, Listed::Direct(peer) if !self.is_lost(peer)));
        let listed = self.active_in_list(account, listed).await?;
        let (peers, conversations): (Vec<AccountId>, Vec<ConversationId>) = listed
            .into_iter()
            .filter_map(|listed| match listed.what {
                Listed::Direct(peer) => Some((peer, listed.conversation)),
                Listed::Room(_) => None,
            })
            .unzip();
        let states = self.conversation_states(&conversations).await?;
        let mut known: Vec<Acquaintance> = peers
            .into_iter()
            .zip(states)
            .map(|(peer, state)| Acquaintance {
                own_side: Side::of(account, &peer),
                account: peer,
                relations: state.relations,
            })
            .collect();
        known.sort_by(|one, other| one.account.cmp(&other.account));
        Ok(known)
    }

    /// Returns those of `accounts` that have blocked `sender`.
    #[crate::boxed]
    pub async fn blockers_of(
        &self,
        sender: &AccountId,
        accounts: &[AccountId],
    ) -> Result<HashSet<AccountId>, Report> {
        let relations = self.relations_with(sender, accounts).await?;
        let blockers = accounts
            .iter()
            .zip(relations)
            .filter(|(account, relations)| relations.get(Side::of(account, sender)) == Relation::Blocked);
        Ok(blockers.map(|(account, _)| account.clone()).collect())
    }

    /// Returns those of `accounts` that `blocker` has blocked.
    #[crate::boxed]
    pub async fn blocked_by(
        &self,
        blocker: &AccountId,
        accounts: &[AccountId],
    ) -> Result<HashSet<AccountId>, Report> {
        let relations = self.relations_with(blocker, accounts).await?;
        let blocked = accounts
            .iter()
            .zip(relations)
            .filter(|(account, relations)| relations.get(Side::of(blocker, account)) == Relation::Blocked);
        Ok(blocked.map(|(account, _)| account.clone()).collect())
    }

    /// Returns the relations between one account and each of the others, even if they are suspended.
    #[crate::boxed]
    pub async fn relations_with(
        &self,
        one: &AccountId,
        others: &[AccountId],
    ) -> Result<Vec<Relations>, Report> {
        let conversations: Vec<ConversationId> = others
            .iter()
            .map(|other| placement::direct_conversation(one, other))
            .collect();
        let states = self.conversation_states(&conversations).await?;
        Ok(states.into_iter().map(|state| state.relations).collect())
    }

    /// Returns the conversations in an account's list.
    #[crate::boxed]
    pub async fn listed(&self, account: &AccountId) -> Result<Vec<ListedConversation>, Report> {
        Ok(self.list_of(account).await?.conversations)
    }

    /// Returns an account's list with its device classes.
    #[crate::boxed]
    pub async fn list_of(&self, account: &AccountId) -> Result<AccountList, Report> {
        let lists = self
            .of_each(
                std::slice::from_ref(account),
                AccountId::as_bytes,
                |database, asked| async move { roster::lists_of(&database, &asked).await },
            )
            .await?;
        Ok(lists.into_iter().next().unwrap_or_default())
    }
}
