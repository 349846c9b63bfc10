//! Accounts in a cluster that replicates: stamping local changes, and reading and merging [`AccountRecord`]s.
//!
//! A record is spread over the account's row, its block row, its keys and the devices in its list. Writers
//! lock the account's row first. The row of a deleted account holds an encrypted tombstone in place of the
//! profile, followed by its domain.

use tim_core::account_keys::KeyHistory;
use tim_core::border::account::{AccountRecord, AccountState, CredentialChange, LiveAccount, Stamps, Writer};
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, DataCenterNumber, Epoch, Slot};
use tim_core::placement;

use super::delete::begin_deletion_in;
use super::domains::stored_domain;
use super::encryption_keys::{keeps_history, keys_in, write_merged_keys};
use super::votes::erase_vote;
use super::withdrawn::log_access;
use crate::sql::admit::Admitted;
use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, ACCOUNT};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::index_row::Kind;
use crate::sql::keys::RowKey;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::tables::account_row::{self, Account, Stored};
use crate::tables::block::{self, Block};
use crate::tables::deletion::Deletion;
use crate::tables::{account_index, device, host, hosting_task, owed, push, roster};

/// [`records`] ends with the record whose vault exceeds this total.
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

/// Returns an account's record, or `None` if it has never existed here.
pub async fn record(
    database: &Database,
    epoch: Epoch,
    id: &AccountId,
) -> Result<Option<AccountRecord>, StoreError> {
    database
        .transact(Access::Read, async |transaction| {
            transaction.admit_one(id.as_bytes(), epoch, Access::Read).await?;
            let found = record_in(transaction, id, "").await?;
            Ok(found.map(|(record, _)| record))
        })
        .await
}

/// Returns the record in each row, or `None` if there is nothing to replicate. A row that is damaged, or that
/// its fence refuses, fails by itself. If the vaults are large, the result covers only the first rows.
pub async fn records(
    database: &Database,
    rows: &[(Slot, [u8; 16], Epoch)],
) -> Result<Vec<Result<Option<AccountRecord>, StoreError>>, StoreError> {
    let uses = &rows
        .iter()
        .map(|(slot, _, epoch)| (*slot, *epoch))
        .collect::<Vec<_>>();
    database
        .transact(Access::Read, async |transaction| {
            let admitted = transaction.admit(uses, Access::Read).await?;
            let mut records = Vec::with_capacity(rows.len());
            let mut vault_bytes = 0;
            for (&(slot, key, _), admitted) in rows.iter().zip(admitted) {
                if let Err(refused) = admitted {
                    records.push(Err(StoreError::FenceRefused {
                        database: database.name().clone(),
                        slot,
                        refused,
                    }));
                    continue;
                }
                records.push(match record_at(transaction, (slot, key), None, "").await {
                    Err(error @ (StoreError::DamagedRow { .. } | StoreError::RowTooNew { .. })) => Err(error),
                    found => Ok(found?.map(|(record, _)| record)),
                });
                if let Some(Ok(Some(record))) = records.last() {
                    let keys = record.keys();
                    let displaced = keys.iter().flat_map(|keys| keys.history.displaced());
                    vault_bytes += keys.map_or(0, |keys| keys.vault.len());
                    vault_bytes += displaced.map(|keys| keys.vault.len()).sum::<usize>();
                }
                if vault_bytes > VAULT_BYTES_PER_READ {
                    break;
                }
            }
            Ok(records)
        })
        .await
}

/// Merges a record from the data centre `from`. A change is owed to the other data centres, and anything that
/// `from` lacks is owed to it. A deletion begins here as it does for [`crate::account::begin_deletion`]. Safe
/// to repeat.
pub async fn merge(
    database: &Database,
    epoch: Epoch,
    record: &AccountRecord,
    from: DataCenterNumber,
    now_ms: i64,
) -> Result<Merged, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            transaction
                .admit_one(record.id.as_bytes(), epoch, Access::Write)
                .await?;
            merge_in(transaction, record, from, now_ms).await
        })
        .await
}

/// Returns the policy for the sent messages of each account that is deleted.
pub async fn deleted(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<Option<SentMessages>>>, StoreError> {
    read_tombstones(database, accounts, |tombstone| Some(sent_of(tombstone))).await
}

/// Returns whether each account is deleted, and known to have kept its messages. Without data centres, only
/// [`crate::account::create_deleted`] records that.
pub async fn kept_senders(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
) -> Result<Vec<Admitted<bool>>, StoreError> {
    let found = read_tombstones(database, accounts, |tombstone| tombstone.map(|(_, sent)| *sent));
    Ok(found
        .await?
        .into_iter()
        .map(|sent| sent.map(|sent| sent == Some(SentMessages::Kept)))
        .collect())
}

async fn read_tombstones(
    database: &Database,
    accounts: &[(AccountId, Epoch)],
    policy: fn(Option<&Tombstone>) -> Option<SentMessages>,
) -> Result<Vec<Admitted<Option<SentMessages>>>, StoreError> {
    let wanted = &database.wanted_accounts(accounts);
    database
        .transact(Access::Read, async |transaction| {
            let deleted = " AND LENGTH(t.credential) = 0";
            let (rows, mut found) = transaction
                .admit_rows(wanted, &ACCOUNT, "t.profile", deleted)
                .await?;
            for (place, sealed) in rows {
                let tombstone = decode_tombstone(database, &wanted[place].keys[0], sealed)?;
                found[place] = Ok(policy(tombstone.as_ref()));
            }
            Ok(found)
        })
        .await
}

/// Returns `None` unless changes to accounts are replicated.
pub(super) fn local_writer(database: &Database) -> Option<Writer> {
    let data_center = database.topology().filter(|topology| topology.is_active)?.own;
    let now = tim_environment::clock::unix_time();
    let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    Some(Writer { data_center, now_ms })
}

/// Decrypts the profile column of a deleted account. It has no tombstone if the deletion is older than
/// replication.
pub(super) fn decode_tombstone(
    database: &Database,
    key: &RowKey,
    sealed: Sealed,
) -> Result<Option<Tombstone>, StoreError> {
    Ok(tombstone_and_domain(database, key, sealed)?.0)
}

pub(super) fn tombstone_and_domain(
    database: &Database,
    key: &RowKey,
    sealed: Sealed,
) -> Result<(Option<Tombstone>, Option<String>), StoreError> {
    if sealed.is_empty() {
        return Ok((None, None));
    }
    let plain = database.open_sealed(tombstone_place(&[key]), sealed)?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&ACCOUNT);
    let tombstone: Tombstone = fields.required().map_err(undecodable)?;
    let domain: Option<String> = fields.added().map_err(undecodable)?;
    Ok(((!tombstone.0.is_reserved()).then_some(tombstone), domain))
}

fn deleted_row(
    database: &Database,
    deletion: &Deletion,
    domain: Option<String>,
    version: i64,
) -> Result<entity::Account, StoreError> {
    let key = database.keys().account(&deletion.account);
    let keys = [&key];
    let place = tombstone_place(&keys);
    let named = (&deletion.account, deletion.sent);
    let tombstone = match (local_writer(database), domain) {
        (None, None) => Vec::new(),
        (Some(_), None) => database.encrypt(place, &named)?,
        (Some(_), domain) => database.encrypt(place, &(named, domain))?,
        // Only replication needs the ID.
        (None, domain) => database.encrypt(place, &(AccountId::system(), SentMessages::Kept, domain))?,
    };
    Ok(entity::Account {
        slot: RowSlot(placement::slot(deletion.account.as_bytes())),
        account: KeyedId(key),
        credential: Vec::new(),
        profile: tombstone,
        version,
    })
}

pub(super) async fn owe(
    transaction: &mut Transaction,
    id: &AccountId,
    except: Option<DataCenterNumber>,
) -> Result<(), StoreError> {
    if except.is_none() {
        host::queue_sync(transaction, id).await?;
    }
    let subject = owed::account_subject(&transaction.database, id);
    owed::mark_changed(transaction, &[subject], except).await
}

/// Replaces an account's row with that of a deleted account. `informed` is a data centre that already has the
/// deletion.
pub(crate) async fn write_tombstone(
    transaction: &mut Transaction,
    deletion: &Deletion,
    version: i64,
    informed: Option<DataCenterNumber>,
) -> Result<(), StoreError> {
    let domain = stored_domain(transaction, &deletion.account).await?;
    let indexed = account_index::row(
        &transaction.database,
        &deletion.account,
        Kind::Deletions,
        domain.as_deref(),
        version,
    );
    let row = deleted_row(&transaction.database, deletion, domain, version)?;
    match version {
        // No lock covers a missing row, so a concurrent creation must restart the transaction.
        1 => transaction.insert_new(vec![row]).await?,
        _ => transaction.upsert(vec![row]).await?,
    }
    account_index::write_subjects(transaction, vec![indexed]).await?;
    erase_vote(transaction, &deletion.account).await?;
    owe(transaction, &deletion.account, informed).await
}

/// Returns `None` unless changes to this account are replicated.
pub(super) async fn writer_of(
    transaction: &Transaction,
    id: &AccountId,
) -> Result<Option<Writer>, StoreError> {
    // An address's two hosts merge its profile like data centres. Equal stamps are ordered by value, so any
    // number will do.
    let between_hosts = host::hosted_address(transaction, id).await?.map(|_| Writer {
        data_center: DataCenterNumber(0),
        now_ms: hosting_task::now_ms().cast_unsigned(),
    });
    Ok(local_writer(&transaction.database).or(between_hosts))
}

/// Writes a local change to a locked row, with stamps for the fields that differ.
pub(super) async fn write_change(
    transaction: &mut Transaction,
    before: &Stored,
    after: &Account,
    kind: CredentialChange,
) -> Result<(), StoreError> {
    account_index::note_change(transaction, Some(&before.account), after, before.version + 1).await?;
    // Without replication there are no stamps, and so no version that a credential could be checked against.
    if after.revoked_ms != before.account.revoked_ms {
        device::revoke_credentials(transaction, &after.id).await?;
        push::remove_all(transaction, &after.id).await?;
    }
    let is_revoked = after.revoked_ms != before.account.revoked_ms;
    let Some(writer) = writer_of(transaction, &after.id).await? else {
        if is_revoked {
            log_access(transaction, after, None);
        }
        return write_row(transaction, after, before.stamps.as_ref(), before.version + 1).await;
    };
    let mut stamps = read_stamps(transaction, before).await?;
    let blocked_until_ms = stamps.blocked_until_ms(&before.account.password_hash);
    if after.password_hash != before.account.password_hash {
        stamps.change_credential(kind, writer);
    }
    if is_revoked {
        stamps.revoke(writer);
        log_access(transaction, after, Some(&stamps));
    }
    if after.profile != before.account.profile {
        stamps.change_profile(writer);
    }
    write_row(transaction, after, Some(&stamps), before.version + 1).await?;
    // A new password lifts the block of a name that was created twice.
    let until_ms = stamps.blocked_until_ms(&after.password_hash);
    if until_ms != blocked_until_ms {
        block::write(transaction, &after.id, until_ms, writer.now_ms.cast_signed()).await?;
    }
    owe(transaction, &after.id, None).await
}

/// Writes a local block with its stamp. Returns false, having written nothing, unless the account exists and
/// is replicated.
pub(super) async fn replicate_block(
    transaction: &mut Transaction,
    block: &Block,
    now_ms: i64,
) -> Result<bool, StoreError> {
    let Some(writer) = local_writer(&transaction.database) else {
        return Ok(false);
    };
    let Some(stored) = account_row::find(transaction, &block.account, transaction.row_lock()).await? else {
        return Ok(false);
    };
    let mut stamps = read_stamps(transaction, &stored).await?;
    stamps.block(block.until_ms, writer);
    log_access(transaction, &stored.account, Some(&stamps));
    write_row(transaction, &stored.account, Some(&stamps), stored.version + 1).await?;
    let until_ms = stamps.blocked_until_ms(&stored.account.password_hash);
    block::write(transaction, &block.account, until_ms, now_ms).await?;
    owe(transaction, &block.account, None).await?;
    Ok(true)
}

/// Writes a row whose predecessor is locked, or inserts version 1.
pub(super) async fn write_row(
    transaction: &mut Transaction,
    account: &Account,
    stamps: Option<&Stamps>,
    version: i64,
) -> Result<(), StoreError> {
    let row = account_row::encode(&transaction.database, account, stamps, version)?;
    match version {
        1 => transaction.insert_new(vec![row]).await,
        _ => transaction.upsert(vec![row]).await,
    }
}

pub(super) async fn read_stamps(transaction: &Transaction, stored: &Stored) -> Result<Stamps, StoreError> {
    if let Some(stamps) = &stored.stamps {
        return Ok(stamps.clone());
    }
    let until_ms = block::stored_until(transaction, &stored.account.id).await?;
    Ok(Stamps::initial(stored.account.created_ns, until_ms.unwrap_or(0)))
}

pub(super) async fn record_in(
    transaction: &Transaction,
    id: &AccountId,
    lock: &str,
) -> Result<Option<Found>, StoreError> {
    let row = (
        placement::slot(id.as_bytes()),
        transaction.database.keys().account(id),
    );
    record_at(transaction, row, Some(id), lock).await
}

/// Without `id`, an account that was deleted before replication began is not found.
async fn record_at(
    transaction: &Transaction,
    (slot, key): (Slot, RowKey),
    id: Option<&AccountId>,
    lock: &str,
) -> Result<Option<Found>, StoreError> {
    let Some(row) = transaction
        .find_with::<entity::Account>((slot, key), lock)
        .await?
    else {
        return Ok(None);
    };
    let columns = (row.credential, row.profile.clone(), row.version);
    let Some(stored) = account_row::decode(&transaction.database, &key, columns)? else {
        let tombstone = decode_tombstone(&transaction.database, &key, row.profile)?;
        let state = AccountState::Deleted(sent_of(tombstone.as_ref()));
        let id = tombstone.map(|(id, _)| id).or_else(|| id.cloned());
        return Ok(id.map(|id| (AccountRecord { id, state }, None)));
    };
    let id = stored.account.id.clone();
    let state = AccountState::Live(LiveAccount {
        stamps: read_stamps(transaction, &stored).await?,
        password_hash: stored.account.password_hash.clone(),
        profile: stored.account.profile.clone(),
        classes: roster::classes_of(transaction, &id).await?,
        devices: device::list(transaction, &id).await?.0,
        keys: keys_in(transaction, &id).await?.map(Box::new),
        name: stored.account.name,
        domain: stored.account.domain.clone(),
        provenance: stored.account.provenance,
    });
    Ok(Some((AccountRecord { id, state }, Some(stored))))
}

async fn merge_in(
    transaction: &mut Transaction,
    record: &AccountRecord,
    from: DataCenterNumber,
    now_ms: i64,
) -> Result<Merged, StoreError> {
    let (before, stored) = record_in(transaction, &record.id, transaction.row_lock())
        .await?
        .unzip();
    // A history that is not stored would count as a change at every merge.
    let has_history = keeps_history(&transaction.database);
    let storable = |record: AccountRecord| {
        if has_history {
            record
        } else {
            record.with_key_history(KeyHistory::default())
        }
    };
    let record = &storable(record.clone());
    let after = storable(match (&before, local_writer(&transaction.database)) {
        (Some(before), Some(writer)) => before.merge_as(record, writer),
        (Some(before), None) => before.merge(record),
        (None, _) => record.clone(),
    });
    let informed = (after == *record).then_some(from);
    match &after.state {
        _ if before.as_ref() == Some(&after) => {
            if informed.is_none() {
                owe(transaction, &record.id, None).await?;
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
            begin_deletion_in(transaction, &deletion, true, informed).await?;
        }
        AccountState::Live(live) => {
            let known = before
                .as_ref()
                .and_then(AccountRecord::live)
                .zip(stored.flatten());
            write_merged(transaction, &record.id, known, live, now_ms).await?;
            erase_vote(transaction, &record.id).await?;
            owe(transaction, &record.id, informed).await?;
        }
    }
    Ok(Merged { before, after })
}

async fn write_merged(
    transaction: &mut Transaction,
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
        provenance: after.provenance,
    };
    let (before, stored) = known.unzip();
    if let (Some(before), Some(stored)) = (before, &stored) {
        // Tokens are local, and so is the security stamp. It must not fall with the creation time.
        account.revoked_ms = stored.account.security_stamp().0;
        if after.revokes(before) {
            account.revoke_access(now_ms);
            push::remove_all(transaction, id).await?;
        }
        if after.revokes(before) || after.blocked_until_ms() != before.blocked_until_ms() {
            log_access(transaction, &account, Some(&after.stamps));
        }
    }
    let version = stored.as_ref().map_or(1, |stored| stored.version + 1);
    write_row(transaction, &account, Some(&after.stamps), version).await?;
    let previous = stored.map(|stored| stored.account);
    account_index::note_change(transaction, previous.as_ref(), &account, version).await?;
    if after.blocked_until_ms() != before.map_or(0, LiveAccount::blocked_until_ms) {
        block::write(transaction, id, after.blocked_until_ms(), now_ms).await?;
    }
    let mut rows = Vec::new();
    for class in &after.classes {
        if before.is_none_or(|before| !before.classes.contains(class)) {
            rows.push(roster::class_row(&transaction.database, id, *class)?);
        }
    }
    transaction.insert_absent(rows).await?;
    if after.devices != before.map(|before| before.devices.clone()).unwrap_or_default() {
        let (list, version) = device::list(transaction, id).await?;
        push::remove(transaction, id, &after.devices.released_since(&list)).await?;
        device::write(transaction, id, &after.devices, version + 1).await?;
        device::log_withdrawn(transaction, id, &list, &after.devices);
    }
    if let Some(keys) = &after.keys
        && before.is_none_or(|before| before.keys != after.keys)
    {
        write_merged_keys(transaction, id, keys).await?;
    }
    Ok(())
}
