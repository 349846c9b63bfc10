//! Presence lookups across the cluster, for everything but the delivery of stored entries.

use super::Runtime;
use futures::future::join_all;
use std::collections::HashMap;
use tim_core::id::{AccountId, NodeName};
use tim_core::placement;
use tim_core::presence::{Lookup, SessionEntry};

impl Runtime {
    /// Returns an account's sessions according to its presence primary, or none if the primary is
    /// unreachable.
    #[crate::boxed]
    pub async fn look_up(&self, account: &AccountId) -> Vec<SessionEntry> {
        let mut found = self.look_up_all(vec![account.clone()]).await;
        found.pop().map(|(_, sessions)| sessions).unwrap_or_default()
    }

    /// Returns whether the account's presence primary confirms that it is offline. Returns false if the
    /// primary is unreachable or unsure.
    #[crate::boxed]
    pub async fn is_absent(&self, account: &AccountId) -> bool {
        !self.absent_among(vec![account.clone()]).await.is_empty()
    }

    /// Returns the accounts that their presence primary confirms as offline. Omits accounts whose primary is
    /// unreachable or unsure.
    #[crate::boxed]
    pub async fn absent_among(&self, accounts: Vec<AccountId>) -> Vec<AccountId> {
        let found = self.ask_primaries(accounts).await.into_iter();
        let absent = found.filter(|(_, lookup)| *lookup == Some(Lookup::Nobody));
        absent.map(|(account, _)| account).collect()
    }

    /// Returns the accounts' sessions according to their presence primaries, in any order.
    #[crate::boxed]
    pub async fn look_up_all(&self, accounts: Vec<AccountId>) -> Vec<(AccountId, Vec<SessionEntry>)> {
        let found = self.ask_primaries(accounts).await.into_iter();
        found
            .map(|(account, lookup)| match lookup {
                Some(Lookup::Found(sessions) | Lookup::Unknown { seen: sessions }) => (account, sessions),
                Some(Lookup::Nobody) | None => (account, Vec::new()),
            })
            .collect()
    }

    /// Sends one lookup to each primary. The accounts of an unreachable primary get `None`.
    async fn ask_primaries(&self, accounts: Vec<AccountId>) -> Vec<(AccountId, Option<Lookup>)> {
        let view = self.view.load_full();
        let mut found = Vec::with_capacity(accounts.len());
        let mut by_primary: HashMap<NodeName, Vec<AccountId>> = HashMap::new();
        for account in accounts {
            match placement::shard_owners_of(&account, &view).primary.cloned() {
                Some(primary) => by_primary.entry(primary).or_default().push(account),
                None => found.push((account, None)),
            }
        }
        let view = view.hash();
        let ask = |(primary, accounts): (NodeName, Vec<AccountId>)| async move {
            let lookups = if primary == self.name {
                self.engine.look_up(primary, accounts.clone()).await
            } else {
                self.peers
                    .look_up(&primary, view, &accounts)
                    .await
                    .unwrap_or_default()
            };
            (accounts, lookups)
        };
        for (accounts, lookups) in join_all(by_primary.into_iter().map(ask)).await {
            let lookups = lookups.into_iter().map(Some).chain(std::iter::repeat(None));
            found.extend(accounts.into_iter().zip(lookups));
        }
        found
    }
}
