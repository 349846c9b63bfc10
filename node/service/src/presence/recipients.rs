//! Decides who receives a presence that an account, or an administrator in its name, has sent.
//!
//! Clients may respond to anyone's request for their presence, so only the node can keep an unlisted person
//! hidden.

use super::Presence;
use crate::error::Error;
use std::collections::HashSet;
use tim_core::border::account::profile::is_unlisted;
use tim_core::conversation::{Relation, Side};
use tim_core::id::AccountId;

impl Presence {
    /// Omits the accounts that have blocked the sender and, if the sender is unlisted, its non-friends.
    #[crate::boxed]
    pub(super) async fn permitted_recipients(
        &self,
        sender: &AccountId,
        accounts: Vec<AccountId>,
    ) -> Result<HashSet<AccountId>, Error> {
        let databases = &self.runtime.databases;
        let relations = databases.relations_with(sender, &accounts).await?;
        let mut permitted = HashSet::new();
        let mut non_friends = HashSet::new();
        for (account, relations) in accounts.into_iter().zip(relations) {
            if account == *sender || relations.are_friends() {
                permitted.insert(account);
            } else if relations.get(Side::of(&account, sender)) != Relation::Blocked {
                non_friends.insert(account);
            }
        }
        // Most presence goes to friends, and then needs no further read.
        if non_friends.is_empty() {
            return Ok(permitted);
        }
        let stored = databases.find_account(sender).await?;
        if !stored.is_some_and(|account| is_unlisted(&account.profile)) {
            permitted.extend(non_friends);
        } else if self.accounts.users.refuse_friends().is_err() {
            // The relations lack the friendships that an external user database defines.
            let friends = self.accounts.friends(sender).await?.into_iter();
            permitted.extend(friends.filter(|friend| non_friends.contains(friend)));
        }
        Ok(permitted)
    }
}
