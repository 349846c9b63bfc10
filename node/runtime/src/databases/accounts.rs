//! Accounts and their conversation lists.

use super::Databases;
use tim_catalogue::Report;
use tim_core::border::account::{AccountRecord, CredentialChange};
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, DataCenterNumber, DatabaseName, Epoch, Slot};
use tim_store::{
    Account, AccountRow, Created, Database, ListEntry, ListedConversation, Listing, Merged, SecurityStamp,
    StoreError,
};

/// Attempts of an operation that a fence refuses.
const MAP_ATTEMPTS: u32 = 20;
/// Wait between attempts, during which a newer map can arrive.
const MAP_WAIT_MS: u64 = 50;

impl Databases {
    /// Runs an operation on the database that holds `id`. Retries with a newer map if the fence refuses it.
    pub(super) fn at<T, F>(
        &self,
        id: &[u8],
        wrote: bool,
        operation: impl Fn(Database, Epoch) -> F,
    ) -> impl Future<Output = Result<T, Report>>
    where
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        self.at_slot(tim_core::placement::slot(id), wrote, operation)
    }

    /// [`Self::at`] for a slot.
    pub(super) async fn at_slot<T, F>(
        &self,
        slot: Slot,
        wrote: bool,
        operation: impl Fn(Database, Epoch) -> F,
    ) -> Result<T, Report>
    where
        F: Future<Output = Result<T, StoreError>> + Send,
    {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let (name, epoch): (DatabaseName, Epoch) = {
                let map = self.map.load();
                let range = map.range_of(slot);
                (range.database.clone(), range.epoch)
            };
            let database = self.database(&name)?;
            let result = operation(database, epoch).await;
            self.note(&name, &result, wrote);
            match result {
                Err(StoreError::FenceRefused { .. }) if attempt < MAP_ATTEMPTS => {
                    tokio::time::sleep(std::time::Duration::from_millis(crate::random::jittered_ms(
                        MAP_WAIT_MS,
                    )))
                    .await;
                }
                result => return result.map_err(|error| error.report()),
            }
        }
    }

    /// Creates an account.
    #[crate::boxed]
    pub async fn create_account(&self, account: &Account) -> Result<Created, Report> {
        self.at(account.id.as_bytes(), true, |database, epoch| async move {
            database.create_account(epoch, account).await
        })
        .await
    }

    #[crate::boxed]
    pub async fn find_account(&self, account: &AccountId) -> Result<Option<Account>, Report> {
        self.at(account.as_bytes(), false, |database, epoch| async move {
            database.find_account(epoch, account).await
        })
        .await
    }

    #[crate::boxed]
    pub async fn is_deleted(&self, account: &AccountId) -> Result<bool, Report> {
        self.at(account.as_bytes(), false, |database, epoch| async move {
            database.is_deleted(epoch, account).await
        })
        .await
    }

    /// Returns the row of each account, including deleted ones.
    #[crate::boxed]
    pub async fn find_accounts(&self, accounts: &[AccountId]) -> Result<Vec<AccountRow>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, asked| async move {
            database.find_accounts(&asked).await
        })
        .await
    }

    /// Returns the security stamp of each account, or `None` if it does not exist.
    #[crate::boxed]
    pub async fn security_stamps(
        &self,
        accounts: &[AccountId],
    ) -> Result<Vec<Option<SecurityStamp>>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, asked| async move {
            database.security_stamps(&asked).await
        })
        .await
    }

    /// Changes an account; see [`Database::change_account`].
    #[crate::boxed]
    pub async fn change_account(
        &self,
        account: &AccountId,
        change: &(dyn Fn(&mut Account) -> bool + Send + Sync),
    ) -> Result<Option<Account>, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            database.change_account(epoch, account, change).await
        })
        .await
    }

    /// Changes an account; see [`Database::change_account_as`].
    #[crate::boxed]
    pub async fn change_account_as(
        &self,
        account: &AccountId,
        kind: CredentialChange,
        change: &(dyn Fn(&mut Account) -> bool + Send + Sync),
    ) -> Result<Option<Account>, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            database.change_account_as(epoch, account, kind, change).await
        })
        .await
    }

    /// Returns an account's replicated record, or `None` if it has never existed here.
    #[crate::boxed]
    pub async fn account_record(&self, account: &AccountId) -> Result<Option<AccountRecord>, Report> {
        self.at(account.as_bytes(), false, |database, epoch| async move {
            database.account_record(epoch, account).await
        })
        .await
    }

    /// Returns the records in rows of one database; see [`Database::account_records`].
    #[crate::boxed]
    pub async fn account_records(
        &self,
        name: &DatabaseName,
        rows: &[(Slot, [u8; 16])],
    ) -> Result<Vec<Result<Option<AccountRecord>, StoreError>>, Report> {
        let map = self.map();
        let with_epoch = |&(slot, key): &(Slot, [u8; 16])| (slot, key, map.range_of(slot).epoch);
        let rows: Vec<_> = rows.iter().map(with_epoch).collect();
        let result = self.database(name)?.account_records(&rows).await;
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

    /// Merges a record from another data centre; see [`Database::merge_account`].
    #[crate::boxed]
    pub async fn merge_account(
        &self,
        record: &AccountRecord,
        from: DataCenterNumber,
    ) -> Result<Merged, Report> {
        self.at(record.id.as_bytes(), true, |database, epoch| async move {
            database
                .merge_account(epoch, record, from, crate::clock::wall_ms())
                .await
        })
        .await
    }

    /// Returns the policy for the sent messages of each account that is deleted.
    #[crate::boxed]
    pub async fn deleted_accounts(
        &self,
        accounts: &[AccountId],
    ) -> Result<Vec<Option<SentMessages>>, Report> {
        self.of_each(accounts, AccountId::as_bytes, |database, asked| async move {
            database.deleted_accounts(&asked).await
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
            database.list_conversations(&entries).await
        })
        .await
    }

    /// Adds each conversation to its account's list, with one transaction per database. Returns one result per entry.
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
                database.list_conversations(&entries).await
            },
        )
        .await
    }

    /// Adds a conversation to an account's list, durably.
    #[crate::boxed]
    pub async fn list_conversation(
        &self,
        account: &AccountId,
        listed: &ListedConversation,
    ) -> Result<Listing, Report> {
        self.at(account.as_bytes(), true, |database, epoch| async move {
            let entry = ListEntry {
                account: account.clone(),
                epoch,
                listed: listed.clone(),
            };
            let listed = database.list_conversations(&[entry]).await?;
            match listed.into_iter().next() {
                Some(Err(refused)) => Err(StoreError::FenceRefused {
                    database: database.name().clone(),
                    slot: tim_core::placement::slot(account.as_bytes()),
                    refused,
                }),
                Some(Ok(listing)) => Ok(listing),
                None => Ok(Listing::Listed),
            }
        })
        .await
    }
}
