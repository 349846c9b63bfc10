//! The accounts that an unconfirmed rewind has lost, and the IDs that were given out meanwhile.

use super::Databases;
use super::forward::forward;
use crate::clock;
use std::collections::HashSet;
use std::sync::Arc;
use tim_catalogue::Report;
use tim_core::id::{AccountId, DatabaseName};
use tim_store::expiring_record::{self, CreationRecord};
use tim_store::{Account, RareRows, erase, rewind};

/// The most lost accounts of one database that are listed and hidden. All are reserved and counted.
const LISTED_MAX: usize = 100_000;
/// How long a creation record is kept: 90 days.
const CREATION_RECORD_LIFETIME_MS: i64 = 90 * 86_400_000;
/// The keys that are tried to find one in another database.
const CREATION_RECORD_KEYS: u16 = 1_024;

/// A node's copy of the reservations.
#[derive(Debug, Default)]
pub(super) struct Lost {
    /// It is void under any other rewind epoch.
    epoch: u64,
    count: u64,
    accounts: HashSet<AccountId>,
}

forward! {
    pub fn reserve_lost(account: &AccountId) -> () => erase::reserve_lost, write(account.as_bytes());
    pub fn has_reservation(account: &AccountId) -> bool => rewind::has_reservation, write(account.as_bytes());
    pub fn delete_lost(account: &AccountId, now_ms: i64) -> bool
        => erase::delete_lost, write(account.as_bytes());
    pub fn reserved_accounts(name: &DatabaseName, rewind_epoch: u64, limit: usize) -> Vec<AccountId>
        => erase::reserved_accounts, read_database;
    fn count_lost(name: &DatabaseName) -> u64 => erase::count_lost, read_database;
    fn lost_accounts(name: &DatabaseName, limit: usize) -> Vec<AccountId>
        => erase::lost_accounts, read_database;
}

impl Databases {
    /// Returns whether an account is hidden because an unconfirmed rewind has lost it. Needs no read.
    pub fn is_lost(&self, account: &AccountId) -> bool {
        let lost = self.lost.load();
        lost.accounts.contains(account) && lost.epoch == self.rewind_epoch() && !self.trusts_absence()
    }

    /// Returns the number of lost accounts, or `None` until they have been counted after the latest rewind's
    /// repair.
    pub fn lost_count(&self) -> Option<u64> {
        let lost = self.lost.load();
        (lost.epoch == self.rewind_epoch()).then_some(lost.count)
    }

    /// Reads the lost accounts, sorted by ID.
    #[crate::boxed]
    pub async fn list_lost(&self) -> Result<Vec<AccountId>, Report> {
        let map = self.map();
        let mut all = Vec::new();
        for name in map.databases() {
            all.extend(self.lost_accounts(name, LISTED_MAX).await?);
        }
        all.sort_unstable();
        Ok(all)
    }

    /// Updates the node's copy, once the repair of `epoch` is complete. From then on the reservations only
    /// become fewer.
    #[crate::boxed]
    pub async fn refresh_lost(&self, epoch: u64) -> Result<(), Report> {
        let map = self.map();
        let known = self.lost_count();
        let mut count = 0;
        for name in map.databases() {
            if known != Some(0) || self.may_have(name, RareRows::Deletions) {
                count += self.count_lost(name).await?;
            }
        }
        if known != Some(count) {
            let accounts = if count == 0 || self.trusts_absence() {
                HashSet::new()
            } else {
                self.list_lost().await?.into_iter().collect()
            };
            self.lost.store(Arc::new(Lost {
                epoch,
                count,
                accounts,
            }));
        }
        Ok(())
    }

    /// Returns whether the database that holds an ID has an unconfirmed rewind, so that its rows may be
    /// outdated.
    pub fn is_in_doubt(&self, id: &[u8]) -> bool {
        if self.trusts_absence() {
            return false;
        }
        let name = self.place(id).0;
        let ledger = self.store.rewind_summary().ledger;
        ledger.unconfirmed().any(|record| record.database == name)
    }

    /// Returns whether a new account needs [`Self::put_creation_record`]. One without a password does not,
    /// because an issuer gives an ID to the same person again.
    pub fn needs_creation_record(&self, account: &Account) -> bool {
        !account.password_hash.is_empty()
            && self.is_in_doubt(account.id.as_bytes())
            && self.creation_record_key(&account.id).is_some()
    }

    /// Records an account's creation time in another database than its own.
    #[crate::boxed]
    pub async fn put_creation_record(&self, account: &Account) -> Result<(), Report> {
        let Some(key) = &self.creation_record_key(&account.id) else {
            return Ok(());
        };
        let creation_record = CreationRecord {
            created_ns: account.created_ns,
            expires_ms: clock::wall_ms() + CREATION_RECORD_LIFETIME_MS,
        };
        self.at(key, true, move |database, epoch| async move {
            expiring_record::put_creation_record(&database, epoch, key, creation_record).await
        })
        .await
    }

    /// Returns the creation time that [`Self::put_creation_record`] has recorded, in Unix nanoseconds.
    #[crate::boxed]
    pub async fn creation_record(&self, account: &AccountId) -> Result<Option<i64>, Report> {
        let Some(key) = &self.creation_record_key(account) else {
            return Ok(None);
        };
        let found = self.at(key, false, move |database, epoch| async move {
            expiring_record::creation_record(&database, epoch, key, clock::wall_ms()).await
        });
        found.await
    }

    /// Makes [`Self::creation_record`] find nothing.
    #[crate::boxed]
    pub async fn dismiss_creation_record(&self, account: &AccountId) -> Result<(), Report> {
        let Some(key) = &self.creation_record_key(account) else {
            return Ok(());
        };
        self.at(key, true, move |database, epoch| async move {
            expiring_record::dismiss_creation_record(&database, epoch, key).await
        })
        .await
    }

    /// The key is stable, because a database with an unconfirmed rewind is not repartitioned.
    fn creation_record_key(&self, account: &AccountId) -> Option<Vec<u8>> {
        let own = self.place(account.as_bytes()).0;
        let key = |number: u16| [&b"witness\0"[..], &number.to_be_bytes()[..], account.as_bytes()].concat();
        self.map().databases().into_iter().nth(1)?;
        (0..CREATION_RECORD_KEYS)
            .map(key)
            .find(|key| self.place(key).0 != own)
    }
}
