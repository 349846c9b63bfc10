//! Whom an account knows: its list of conversations, and what stands in each of them.

use super::Databases;
use std::collections::HashSet;
use tim_catalogue::Report;
use tim_core::conversation::{Relation, Relations, Side, may_send_as_vouched};
use tim_core::id::{AccountId, ConversationId};
use tim_core::placement;
use tim_store::{AccountList, Listed, ListedConversation};

/// An account that another one has, or had, something to do with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquaintance {
    pub account: AccountId,
    relations: Relations,
    own_side: Side,
}

impl Acquaintance {
    /// Whether the two are friends.
    pub fn is_friend(&self) -> bool {
        self.relations.are_friends()
    }

    /// Whether this account has sent the asking one a friend request that is not answered yet.
    pub fn awaits_answer(&self) -> bool {
        self.relations.waits(self.own_side.other())
    }

    /// Whether the asking account has blocked this one.
    pub fn is_blocked(&self) -> bool {
        self.relations.get(self.own_side) == Relation::Blocked
    }
}

impl Databases {
    /// Everybody in an account's list, in the order of their ids. The list is a superset: the conversations decide.
    #[crate::boxed]
    pub async fn acquaintances(&self, account: &AccountId) -> Result<Vec<Acquaintance>, Report> {
        let listed = self.listed(account).await?;
        let (peers, conversations): (Vec<AccountId>, Vec<ConversationId>) = listed
            .into_iter()
            .filter_map(|listed| match listed.what {
                Listed::Direct(peer) => Some((peer, listed.conversation)),
                Listed::Room(_) => None,
            })
            .unzip();
        let states = self
            .of_each(
                &conversations,
                |conversation| &conversation.0[..],
                |database, asked| async move { database.open_conversations(&asked).await },
            )
            .await?;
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
        let conversations: Vec<ConversationId> = accounts
            .iter()
            .map(|account| placement::direct_conversation(sender, account))
            .collect();
        let states = self
            .of_each(
                &conversations,
                |conversation| &conversation.0[..],
                |database, asked| async move { database.open_conversations(&asked).await },
            )
            .await?;
        let blockers = accounts
            .iter()
            .zip(states)
            .filter(|(account, state)| may_send_as_vouched(state, sender, account).is_err());
        Ok(blockers.map(|(account, _)| account.clone()).collect())
    }

    /// The list of conversations of an account.
    #[crate::boxed]
    pub async fn listed(&self, account: &AccountId) -> Result<Vec<ListedConversation>, Report> {
        Ok(self.list_of(account).await?.conversations)
    }

    /// Everything in the list of an account.
    pub(super) async fn list_of(&self, account: &AccountId) -> Result<AccountList, Report> {
        let lists = self
            .of_each(
                std::slice::from_ref(account),
                AccountId::as_bytes,
                |database, asked| async move { database.lists_of(&asked).await },
            )
            .await?;
        Ok(lists.into_iter().next().unwrap_or_default())
    }
}
