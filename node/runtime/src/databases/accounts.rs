//! Accounts and their conversation lists.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::border::account::{AccountRecord, CredentialChange};
use tim_core::border::registration::{Reply, Request};
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, DataCenterNumber, DatabaseName, Epoch, Slot};
use tim_store::{
    Account, AccountRow, Created, ListEntry, ListedConversation, Listing, Merged, ProfileUpdate,
    SecurityStamp, StoreError, account, roster,
};

forward! {
    pub fn create_account(account: &Account) -> Created => account::create, write(account.id.as_bytes());
    pub fn find_account(account: &AccountId) -> Option<Account> => account::find, read(account.as_bytes());
    pub fn is_deleted(account: &AccountId) -> bool => account::is_deleted, read(account.as_bytes());
    pub fn find_accounts(accounts: &[AccountId]) -> Vec<AccountRow>
        => account::find_many, each(AccountId::as_bytes);
    pub fn security_stamps(accounts: &[AccountId]) -> Vec<Option<SecurityStamp>>
        => account::security_stamps, each(AccountId::as_bytes);
    pub fn change_account(account: &AccountId, change: &(dyn Fn(&mut Account) -> bool + Send + Sync))
        -> Option<Account> => account::change, write(account.as_bytes());
    pub fn change_account_as(
        account: &AccountId,
        kind: CredentialChange,
        change: &(dyn Fn(&mut Account) -> bool + Send + Sync),
    ) -> Option<Account> => account::change_as, write(account.as_bytes());
    pub fn update_profile(account: &AccountId, given: &[u8]) -> ProfileUpdate
        => account::update_profile, write(account.as_bytes());
    pub fn account_record(account: &AccountId) -> Option<AccountRecord>
        => account::record, read(account.as_bytes());
    pub fn vote(account: &AccountId, request: &Request) -> Reply => account::vote, write(account.as_bytes());
    pub fn is_claimed(account: &AccountId) -> bool => account::is_claimed, read(account.as_bytes());
    pub fn deleted_accounts(accounts: &[AccountId]) -> Vec<Option<SentMessages>>
        => account::deleted, each(AccountId::as_bytes);
}

impl Databases {
    /// Returns the records in rows of one database; see [`tim_store::account::records`].
    #[crate::boxed]
    pub async fn account_records(
        &self,
        name: &DatabaseName,
        rows: &[(Slot, [u8; 16])],
    ) -> Result<Vec<Result<Option<AccountRecord>, StoreError>>, Report> {
        let map = self.map();
        let with_epoch = |&(slot, key): &(Slot, [u8; 16])| (slot, key, map.range_of(slot).epoch);
        let rows: Vec<_> = rows.iter().map(with_epoch).collect();
        let result = self
            .timed(name, account::records(&self.database(name)?, &rows))
            .await;
        self.note(name, &result, false);
        let records = result.map_err(|error| error.report())?;
        if records
            .iter()
            .any(|record| matches!(record, Err(StoreError::FenceRefused { .. })))
        {
            self.need_map.notify_one();
        }
        Ok(records)
    }

    /// Merges a record from another data centre; see [`tim_store::account::merge`].
    #[crate::boxed]
    pub async fn merge_account(
        &self,
        record: &AccountRecord,
        from: DataCenterNumber,
    ) -> Result<Merged, Report> {
        self.at(record.id.as_bytes(), true, |database, epoch| async move {
            account::merge(&database, epoch, record, from, crate::clock::wall_ms()).await
        })
        .await
    }

    /// Adds a conversation to the list of each account, durably. Returns one result per account.
    #[crate::boxed]
    pub async fn list_for_each(
        &self,
        accounts: &[AccountId],
        listed: &ListedConversation,
    ) -> Result<Vec<Listing>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, asked| async move {
            let entry = |(account, epoch): (AccountId, Epoch)| ListEntry {
                account,
                epoch,
                listed: listed.clone(),
            };
            let entries: Vec<ListEntry> = asked.into_iter().map(entry).collect();
            roster::list_conversations(&database, &entries).await
        })
        .await
    }

    /// Adds each conversation to its account's list, with one transaction per database. Returns one result
    /// per entry.
    #[crate::boxed]
    pub async fn list_all(
        &self,
        entries: &[(AccountId, ListedConversation)],
    ) -> Result<Vec<Listing>, Report> {
        self.of_each(
            entries,
            |(account, _)| account.as_bytes(),
            |database, asked| async move {
                let entry = |((account, listed), epoch)| ListEntry {
                    account,
                    epoch,
                    listed,
                };
                let entries: Vec<ListEntry> = asked.into_iter().map(entry).collect();
                roster::list_conversations(&database, &entries).await
            },
        )
        .await
    }
}
