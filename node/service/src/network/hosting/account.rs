//! The part of an address's account that its two hosts replicate, with the merge rule of data centres.

use crate::network::{Addresses, OTHER_HOST};
use tim_catalogue::Report;
use tim_core::border::account::{AccountRecord, AccountState, LiveAccount, profile};
use tim_federation::Address;

impl Addresses {
    /// Returns a hosted address's profile, devices and keys.
    #[crate::boxed]
    pub async fn shared_account(&self, address: &Address) -> Result<Option<AccountRecord>, Report> {
        let record = self.runtime.databases.account_record(&address.account()).await?;
        let shared = |account: LiveAccount| record_of(address, account.shared_between_hosts(0));
        Ok(record.and_then(into_live).map(shared))
    }

    /// Merges the other host's [`Self::shared_account`]. It cannot set a password, or block or delete the
    /// account.
    #[crate::boxed]
    pub async fn merge_shared_account(&self, address: &Address, theirs: AccountRecord) -> Result<(), Report> {
        let databases = &self.runtime.databases;
        let ours = databases.account_record(&address.account()).await?;
        let (Some(ours), Some(theirs)) = (ours.and_then(into_live), into_live(theirs)) else {
            return Ok(());
        };
        let theirs = record_of(address, theirs.shared_between_hosts(ours.stamps.created_ns()));
        let ours = record_of(address, ours);
        let merged = ours.merge(&theirs);
        match (ours.keys(), merged.keys()) {
            _ if merged == ours => Ok(()),
            // A new host's first copy changes no keys, so the conversations keep their key epochs.
            (None, Some(keys)) => {
                databases.merge_account(&merged, OTHER_HOST).await?;
                let accounts = merged.live().zip(ours.live());
                if accounts.is_some_and(|(after, before)| profile::differ(&after.profile, &before.profile)) {
                    self.accounts.profiles.profile_changed(&merged.id);
                }
                databases
                    .finish_rekey(&merged.id, keys.version.generation())
                    .await
            }
            _ => self.accounts.replication.merge(&merged, OTHER_HOST).await,
        }
    }
}

fn record_of(address: &Address, account: LiveAccount) -> AccountRecord {
    AccountRecord {
        id: address.account(),
        state: AccountState::Live(account),
    }
}

fn into_live(record: AccountRecord) -> Option<LiveAccount> {
    match record.state {
        AccountState::Live(account) => Some(account),
        AccountState::Deleted(_) => None,
    }
}
