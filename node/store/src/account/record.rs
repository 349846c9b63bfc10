//! Accounts in a cluster that replicates: stamping local changes, and reading and merging [`AccountRecord`]s.
//!
//! A record is spread over the account's row, its block row, its keys and the devices in its list. Writers lock the account's
//! row first. The row of a deleted account holds an encrypted tombstone in place of the profile, followed by its domain.

use tim_core::border::account::{AccountRecord, AccountState, CredentialChange, LiveAccount, Stamps, Writer};
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, DataCenterNumber, Epoch, Slot};
use tim_core::placement;

use super::{Account, Stored};
use crate::admit::Admitted;
use crate::block::Block;
use crate::column::{KeyedId, RowSlot, Sealed};
use crate::contents::Fields;
use crate::entity::{self, ACCOUNT};
use crate::erase::Deletion;
use crate::error::StoreError;
use crate::fence::Access;
use crate::keys::RowKey;
use crate::replication::Subject;
use crate::seal::Place;
use crate::sql::index_row::Kind;
use crate::store::Database;
use crate::transaction::Transaction;

/// [`Database::account_records`] ends with the record whose vault exceeds this total.
const VAULT_BYTES_PER_READ: usize = 16 << 20;

/// An account before and after a record was merged into it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merged {
    /// `None` if the account was unknown here.
    pub before: Option<AccountRecord>,
    /// The committed result.
    pub after: AccountRecord,
}

/// The ID is needed to run the deletion in other data centres.
type Tombstone = (AccountId, SentMessages);

/// An account's record and, unless it is deleted, its row.
type Found = (AccountRecord, Option<Stored>);

pub(super) fn tombstone_place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT,
        column: "profile",
        keys,
    }
}

/// An account that was deleted before replication began gets the weaker choice, which a merge never spreads.
pub(super) fn sent_of(tombstone: Option<&Tombstone>) -> SentMessages {
    tombstone.map_or(SentMessages::Kept, |(_, sent)| *sent)
}

impl Database {
    /// Returns an account's record, or `None` if it has never existed here.
    pub async fn account_record(
        &self,
        epoch: Epoch,
        id: &AccountId,
    ) -> Result<Option<AccountRecord>, StoreError> {
        self.transact(Access::Read, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Read).await?;
            let found = transaction.record(id, "").await?;
            Ok(found.map(|(record, _)| record))
        })
        .await
    }

    /// Returns the record in each row, or `None` if there is nothing to replicate. A row that is damaged, or that its fence
    /// refuses, fails by itself. If the vaults are large, the result covers only the first rows.
    pub async fn account_records(
        &self,
        rows: &[(Slot, [u8; 16], Epoch)],
    ) -> Result<Vec<Result<Option<AccountRecord>, StoreError>>, StoreError> {
        let uses = &rows
            .iter()
            .map(|(slot, _, epoch)| (*slot, *epoch))
            .collect::<Vec<_>>();
        self.transact(Access::Read, async |transaction| {
            let admitted = transaction.admit(uses, Access::Read).await?;
            let (mut records, mut vault_bytes) = (Vec::with_capacity(rows.len()), 0);
            for (&(slot, key, _), admitted) in rows.iter().zip(admitted) {
                if let Err(refused) = admitted {
                    let database = self.name().clone();
                    records.push(Err(StoreError::FenceRefused {
                        database,
                        slot,
                        refused,
                    }));
                    continue;
                }
                records.push(match transaction.record_at((slot, key), None, "").await {
                    Err(error @ (StoreError::DamagedRow { .. } | StoreError::RowTooNew { .. })) => Err(error),
                    found => Ok(found?.map(|(record, _)| record)),
                });
                if let Some(Ok(Some(record))) = records.last() {
                    vault_bytes += record.keys().map_or(0, |keys| keys.vault.len());
                }
                if vault_bytes > VAULT_BYTES_PER_READ {
                    break;
                }
            }
            Ok(records)
        })
        .await
    }

    /// Merges a record from the data centre `from`. A change is owed to the other data centres, and anything that `from` lacks
    /// is owed to it. A deletion begins here as it does for [`Self::begin_deletion`]. Safe to repeat.
    pub async fn merge_account(
        &self,
        epoch: Epoch,
        record: &AccountRecord,
        from: DataCenterNumber,
        now_ms: i64,
    ) -> Result<Merged, StoreError> {
        self.transact(Access::Write, async |transaction| {
            transaction
                .admit_one(record.id.as_bytes(), epoch, Access::Write)
                .await?;
            transaction.merge_account(record, from, now_ms).await
        })
        .await
    }

    /// Returns the policy for the sent messages of each account that is deleted.
    pub async fn deleted_accounts(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<Option<SentMessages>>>, StoreError> {
        self.read_tombstones(accounts, |tombstone| Some(sent_of(tombstone)))
            .await
    }

    /// Returns whether each account is deleted, and known to have kept its messages. Without data centres, only
    /// [`Self::create_deleted`] records that.
    pub async fn kept_senders(
        &self,
        accounts: &[(AccountId, Epoch)],
    ) -> Result<Vec<Admitted<bool>>, StoreError> {
        let found = self.read_tombstones(accounts, |tombstone| tombstone.map(|(_, sent)| *sent));
        Ok(found
            .await?
            .into_iter()
            .map(|sent| sent.map(|sent| sent == Some(SentMessages::Kept)))
            .collect())
    }

    async fn read_tombstones(
        &self,
        accounts: &[(AccountId, Epoch)],
        policy: fn(Option<&Tombstone>) -> Option<SentMessages>,
    ) -> Result<Vec<Admitted<Option<SentMessages>>>, StoreError> {
        let wanted = &self.wanted_accounts(accounts);
        self.transact(Access::Read, async |transaction| {
            let deleted = " AND LENGTH(t.credential) = 0";
            let (rows, mut found) = transaction
                .admit_rows(wanted, &ACCOUNT, "t.profile", deleted)
                .await?;
            for (place, sealed) in rows {
                let tombstone = self.tombstone(&wanted[place].keys[0], sealed)?;
                found[place] = Ok(policy(tombstone.as_ref()));
            }
            Ok(found)
        })
        .await
    }

    pub(crate) fn account_subject(&self, id: &AccountId) -> Subject {
        Subject::Account {
            slot: placement::slot(id.as_bytes()),
            key: self.keys().account(id),
        }
    }

    /// Returns `None` unless changes to accounts are replicated.
    pub(crate) fn account_writer(&self) -> Option<Writer> {
        let data_center = self.topology().filter(|topology| topology.is_active)?.own;
        let now = tim_environment::clock::unix_time();
        let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        Some(Writer { data_center, now_ms })
    }

    /// Decrypts the profile column of a deleted account. It has no tombstone if the deletion is older than replication.
    pub(super) fn tombstone(&self, key: &RowKey, sealed: Sealed) -> Result<Option<Tombstone>, StoreError> {
        Ok(self.tombstone_and_domain(key, sealed)?.0)
    }

    pub(super) fn tombstone_and_domain(
        &self,
        key: &RowKey,
        sealed: Sealed,
    ) -> Result<(Option<Tombstone>, Option<String>), StoreError> {
        if sealed.is_empty() {
            return Ok((None, None));
        }
        let plain = self.open_sealed(tombstone_place(&[key]), sealed)?;
        let (mut fields, undecodable) = (Fields(&plain), |_| self.undecodable(&ACCOUNT));
        let tombstone: Tombstone = fields.required().map_err(undecodable)?;
        let domain: Option<String> = fields.added().map_err(undecodable)?;
        Ok(((!tombstone.0.is_reserved()).then_some(tombstone), domain))
    }

    fn deleted_row(
        &self,
        deletion: &Deletion,
        domain: Option<String>,
        version: i64,
    ) -> Result<entity::Account, StoreError> {
        let key = self.keys().account(&deletion.account);
        let keys = [&key];
        let (place, named) = (tombstone_place(&keys), (&deletion.account, deletion.sent));
        let tombstone = match (self.account_writer(), domain) {
            (None, None) => Vec::new(),
            (Some(_), None) => self.encrypt(place, &named)?,
            (Some(_), domain) => self.encrypt(place, &(named, domain))?,
            // Only replication needs the ID.
            (None, domain) => self.encrypt(place, &(AccountId::system(), SentMessages::Kept, domain))?,
        };
        Ok(entity::Account {
            slot: RowSlot(placement::slot(deletion.account.as_bytes())),
            account: KeyedId(key),
            credential: Vec::new(),
            profile: tombstone,
            version,
        })
    }
}

impl Transaction {
    pub(super) async fn owe_account(
        &mut self,
        id: &AccountId,
        except: Option<DataCenterNumber>,
    ) -> Result<(), StoreError> {
        if except.is_none() {
            self.queue_sync(id).await?;
        }
        let subject = self.database.account_subject(id);
        self.owe(&[subject], except).await
    }

    /// Replaces an account's row with that of a deleted account. `informed` is a data centre that already has the deletion.
    pub(crate) async fn write_tombstone(
        &mut self,
        deletion: &Deletion,
        version: i64,
        informed: Option<DataCenterNumber>,
    ) -> Result<(), StoreError> {
        let domain = self.stored_domain(&deletion.account).await?;
        let indexed = self
            .database
            .index_row(&deletion.account, Kind::Deletions, domain.as_deref(), version);
        let row = self.database.deleted_row(deletion, domain, version)?;
        match version {
            // No lock covers a missing row, so a concurrent creation must restart the transaction.
            1 => self.insert_new(vec![row]).await?,
            _ => self.upsert(vec![row]).await?,
        }
        self.index_subjects(vec![indexed]).await?;
        self.erase_vote(&deletion.account).await?;
        self.owe_account(&deletion.account, informed).await
    }

    /// Returns `None` unless changes to this account are replicated.
    pub(super) async fn writer_of(&self, id: &AccountId) -> Result<Option<Writer>, StoreError> {
        // An address's two hosts merge its profile like data centres. Equal stamps are ordered by value, so any number will do.
        let between_hosts = self.hosted_address(id).await?.map(|_| Writer {
            data_center: DataCenterNumber(0),
            now_ms: crate::hosting_task::now_ms().cast_unsigned(),
        });
        Ok(self.database.account_writer().or(between_hosts))
    }

    /// Writes a local change to a locked row, with stamps for the fields that differ.
    pub(super) async fn write_change(
        &mut self,
        before: &Stored,
        after: &Account,
        kind: CredentialChange,
    ) -> Result<(), StoreError> {
        self.index_change(Some(&before.account), after, before.version + 1)
            .await?;
        // Without replication there are no stamps, and so no version that a credential could be checked against.
        if after.revoked_ms != before.account.revoked_ms {
            self.revoke_credentials(&after.id).await?;
        }
        let Some(writer) = self.writer_of(&after.id).await? else {
            return self
                .write_account(after, before.stamps.as_ref(), before.version + 1)
                .await;
        };
        let mut stamps = self.stamps(before).await?;
        let blocked_until_ms = stamps.blocked_until_ms(&before.account.password_hash);
        if after.password_hash != before.account.password_hash {
            stamps.change_credential(kind, writer);
        }
        if after.revoked_ms != before.account.revoked_ms {
            stamps.revoke(writer);
        }
        if after.profile != before.account.profile {
            stamps.change_profile(writer);
        }
        self.write_account(after, Some(&stamps), before.version + 1)
            .await?;
        // A new password lifts the block of a name that was created twice.
        let until_ms = stamps.blocked_until_ms(&after.password_hash);
        if until_ms != blocked_until_ms {
            self.write_block(&after.id, until_ms, writer.now_ms.cast_signed())
                .await?;
        }
        self.owe_account(&after.id, None).await
    }

    /// Writes a local block with its stamp. Returns false, having written nothing, unless the account exists and is replicated.
    pub(crate) async fn replicate_block(&mut self, block: &Block, now_ms: i64) -> Result<bool, StoreError> {
        let Some(writer) = self.database.account_writer() else {
            return Ok(false);
        };
        let Some(stored) = self.account(&block.account, self.row_lock()).await? else {
            return Ok(false);
        };
        let mut stamps = self.stamps(&stored).await?;
        stamps.block(block.until_ms, writer);
        self.write_account(&stored.account, Some(&stamps), stored.version + 1)
            .await?;
        let until_ms = stamps.blocked_until_ms(&stored.account.password_hash);
        self.write_block(&block.account, until_ms, now_ms).await?;
        self.owe_account(&block.account, None).await?;
        Ok(true)
    }

    /// Writes a row whose predecessor is locked, or inserts version 1.
    pub(super) async fn write_account(
        &mut self,
        account: &Account,
        stamps: Option<&Stamps>,
        version: i64,
    ) -> Result<(), StoreError> {
        let row = self.database.account_row(account, stamps, version)?;
        match version {
            1 => self.insert_new(vec![row]).await,
            _ => self.upsert(vec![row]).await,
        }
    }

    pub(super) async fn stamps(&self, stored: &Stored) -> Result<Stamps, StoreError> {
        if let Some(stamps) = &stored.stamps {
            return Ok(stamps.clone());
        }
        let until_ms = self.stored_block(&stored.account.id).await?;
        Ok(Stamps::initial(stored.account.created_ns, until_ms.unwrap_or(0)))
    }

    pub(super) async fn record(&self, id: &AccountId, lock: &str) -> Result<Option<Found>, StoreError> {
        let row = (placement::slot(id.as_bytes()), self.database.keys().account(id));
        self.record_at(row, Some(id), lock).await
    }

    /// Without `id`, an account that was deleted before replication began is not found.
    async fn record_at(
        &self,
        (slot, key): (Slot, RowKey),
        id: Option<&AccountId>,
        lock: &str,
    ) -> Result<Option<Found>, StoreError> {
        let Some(row) = self.find_with::<entity::Account>((slot, key), lock).await? else {
            return Ok(None);
        };
        let columns = (row.credential, row.profile.clone(), row.version);
        let Some(stored) = self.database.opened_account(&key, columns)? else {
            let tombstone = self.database.tombstone(&key, row.profile)?;
            let state = AccountState::Deleted(sent_of(tombstone.as_ref()));
            let id = tombstone.map(|(id, _)| id).or_else(|| id.cloned());
            return Ok(id.map(|id| (AccountRecord { id, state }, None)));
        };
        let id = stored.account.id.clone();
        let state = AccountState::Live(LiveAccount {
            stamps: self.stamps(&stored).await?,
            password_hash: stored.account.password_hash.clone(),
            profile: stored.account.profile.clone(),
            classes: self.classes_of(&id).await?,
            devices: self.device_list(&id).await?.0,
            keys: self.account_keys(&id).await?.map(Box::new),
            name: stored.account.name,
            domain: stored.account.domain.clone(),
        });
        Ok(Some((AccountRecord { id, state }, Some(stored))))
    }

    async fn merge_account(
        &mut self,
        record: &AccountRecord,
        from: DataCenterNumber,
        now_ms: i64,
    ) -> Result<Merged, StoreError> {
        let (before, stored) = self.record(&record.id, self.row_lock()).await?.unzip();
        let after = match (&before, self.database.account_writer()) {
            (Some(before), Some(writer)) => before.merge_as(record, writer),
            (Some(before), None) => before.merge(record),
            (None, _) => record.clone(),
        };
        let informed = (after == *record).then_some(from);
        match &after.state {
            _ if before.as_ref() == Some(&after) => {
                if informed.is_none() {
                    self.owe_account(&record.id, None).await?;
                }
            }
            AccountState::Deleted(sent) => {
                let deletion = Deletion {
                    account: record.id.clone(),
                    begun_ms: now_ms,
                    sent: *sent,
                    foreign: true,
                    is_lost: false,
                };
                self.begin_deletion(&deletion, true, informed).await?;
            }
            AccountState::Live(live) => {
                let known = before
                    .as_ref()
                    .and_then(AccountRecord::live)
                    .zip(stored.flatten());
                self.write_merged(&record.id, known, live, now_ms).await?;
                self.erase_vote(&record.id).await?;
                self.owe_account(&record.id, informed).await?;
            }
        }
        Ok(Merged { before, after })
    }

    async fn write_merged(
        &mut self,
        id: &AccountId,
        known: Option<(&LiveAccount, Stored)>,
        after: &LiveAccount,
        now_ms: i64,
    ) -> Result<(), StoreError> {
        let mut account = Account {
            id: id.clone(),
            password_hash: after.password_hash.clone(),
            created_ns: after.stamps.created_ns(),
            profile: after.profile.clone(),
            revoked_ms: 0,
            name: after.name,
            domain: after.domain.clone(),
        };
        let (before, stored) = known.unzip();
        if let (Some(before), Some(stored)) = (before, &stored) {
            // Tokens are local, and so is the security stamp. It must not fall with the creation time.
            account.revoked_ms = stored.account.security_stamp().0;
            if after.revokes(before) {
                account.revoke_access(now_ms);
            }
        }
        let version = stored.as_ref().map_or(1, |stored| stored.version + 1);
        self.write_account(&account, Some(&after.stamps), version).await?;
        let previous = stored.map(|stored| stored.account);
        self.index_change(previous.as_ref(), &account, version).await?;
        if after.blocked_until_ms() != before.map_or(0, LiveAccount::blocked_until_ms) {
            self.write_block(id, after.blocked_until_ms(), now_ms).await?;
        }
        let mut rows = Vec::new();
        for class in &after.classes {
            if before.is_none_or(|before| !before.classes.contains(class)) {
                rows.push(self.database.class_row(id, *class)?);
            }
        }
        self.insert_absent(rows).await?;
        if after.devices != before.map(|before| before.devices.clone()).unwrap_or_default() {
            let (list, version) = self.device_list(id).await?;
            self.remove_push(id, &after.devices.released_since(&list)).await?;
            self.write_devices(id, &after.devices, version + 1).await?;
        }
        if let Some(keys) = &after.keys
            && before.is_none_or(|before| before.keys != after.keys)
        {
            self.write_merged_keys(id, keys).await?;
        }
        Ok(())
    }
}
