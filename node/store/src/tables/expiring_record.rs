//! Small records that are swept once they expire: counters, creation records and the state of idempotent
//! requests. A record is stored in the slot of its ID.

use tim_core::id::Epoch;
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot};
use crate::sql::entity::{self, EXPIRING_RECORD};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::model::Model;
use crate::sql::seal::place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;
use crate::sql::withdrawal::Withdrawal;
use crate::tables::relocated::{self, Location};

/// The column `kind`.
const COUNTER: i16 = 1;
const CREATION_RECORD: i16 = 2;
const IDEMPOTENT_REQUEST: i16 = 3;

type Key = <entity::ExpiringRecord as Model>::Key;

/// The content of a row. The default stands for a missing one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ExpiringRecord {
    /// Encoded by the caller.
    pub value: Vec<u8>,
    /// In Unix milliseconds.
    pub expires_ms: i64,
}

/// Changes a record and returns whether to write it. It may run more than once.
pub type RecordChange<'a> = dyn Fn(&mut ExpiringRecord) -> bool + Send + Sync + 'a;

/// A counter that is deleted at `expires_ms`, such as that of an account's mailbox tokens on one day.
#[derive(Debug, Clone, Copy)]
pub struct Counter<'a> {
    pub id: &'a [u8],
    pub limit: u32,
    pub expires_ms: i64,
}

impl Counter<'_> {
    /// A malformed value counts as the limit.
    fn value_in(&self, record: &ExpiringRecord) -> u32 {
        if record.value.is_empty() {
            return 0;
        }
        <[u8; 4]>::try_from(record.value.as_slice()).map_or(self.limit, u32::from_be_bytes)
    }
}

/// An account's creation time, kept in another database than the account while a rewind is unconfirmed.
#[derive(Debug, Clone, Copy)]
pub struct CreationRecord {
    pub created_ns: i64,
    pub expires_ms: i64,
}

/// A record before and after [`change_record`].
struct Changed {
    before: ExpiringRecord,
    after: ExpiringRecord,
}

/// Adds `amount` to a counter, unless that exceeds its limit. Returns the earlier value.
pub async fn count_up(
    database: &Database,
    epoch: Epoch,
    counter: Counter<'_>,
    amount: u32,
) -> Result<u32, StoreError> {
    let add = |record: &mut ExpiringRecord| match counter.value_in(record).checked_add(amount) {
        Some(sum) if sum <= counter.limit => {
            record.value = sum.to_be_bytes().to_vec();
            record.expires_ms = counter.expires_ms;
            true
        }
        _ => false,
    };
    let changed = change_record(database, epoch, COUNTER, counter.id, &add).await?;
    Ok(counter.value_in(&changed.before))
}

/// Changes the state of the requests with one idempotency key under its lock, and returns it as it is
/// afterwards.
pub async fn change_idempotent_request(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    change: &RecordChange<'_>,
) -> Result<ExpiringRecord, StoreError> {
    let changed = change_record(database, epoch, IDEMPOTENT_REQUEST, id, change).await?;
    Ok(changed.after)
}

/// Stores or replaces a creation record.
pub async fn put_creation_record(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    creation_record: CreationRecord,
) -> Result<(), StoreError> {
    let put = |record: &mut ExpiringRecord| {
        record.value = creation_record.created_ns.to_be_bytes().to_vec();
        record.expires_ms = creation_record.expires_ms;
        true
    };
    change_record(database, epoch, CREATION_RECORD, id, &put).await?;
    Ok(())
}

/// Makes a creation record expire.
pub async fn dismiss_creation_record(database: &Database, epoch: Epoch, id: &[u8]) -> Result<(), StoreError> {
    change_record(database, epoch, CREATION_RECORD, id, &expire).await?;
    Ok(())
}

/// Repeats [`dismiss_creation_record`] after a rewind, unless the record is that of another account.
pub(crate) async fn repeat_dismissal(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    created_ns: i64,
) -> Result<(), StoreError> {
    let dismiss = |record: &mut ExpiringRecord| creation_time(record) == Some(created_ns) && expire(record);
    change_record(database, epoch, CREATION_RECORD, id, &dismiss).await?;
    Ok(())
}

/// Returns whether that has changed the record.
fn expire(record: &mut ExpiringRecord) -> bool {
    std::mem::take(&mut record.expires_ms) != 0
}

fn creation_time(record: &ExpiringRecord) -> Option<i64> {
    record.value.as_slice().try_into().ok().map(i64::from_be_bytes)
}

/// Returns [`CreationRecord::created_ns`], unless the creation record has expired.
pub async fn creation_record(
    database: &Database,
    epoch: Epoch,
    id: &[u8],
    now_ms: i64,
) -> Result<Option<i64>, StoreError> {
    let key = key_of(database, CREATION_RECORD, id);
    let row = database.transact(Access::Read, async |transaction| {
        transaction.admit_one(id, epoch, Access::Read).await?;
        relocated::find::<entity::ExpiringRecord>(transaction, key).await
    });
    let record = record_of(database, row.await?)?;
    if record.expires_ms <= now_ms {
        return Ok(None);
    }
    Ok(creation_time(&record))
}

async fn change_record(
    database: &Database,
    epoch: Epoch,
    kind: i16,
    id: &[u8],
    change: &RecordChange<'_>,
) -> Result<Changed, StoreError> {
    let key = key_of(database, kind, id);
    database
        .transact(Access::Write, async |transaction| {
            transaction.admit_one(id, epoch, Access::Write).await?;
            let (row, location) = relocated::lock::<entity::ExpiringRecord>(transaction, key).await?;
            let version = row.as_ref().map_or(0, |row| row.version);
            let before = record_of(database, row)?;
            let mut after = before.clone();
            if change(&mut after) {
                write(transaction, key, location, version, &after).await?;
                let is_dismissed = kind == CREATION_RECORD && after.expires_ms == 0;
                if is_dismissed && let Some(created_ns) = creation_time(&after) {
                    transaction.withdrawals.push(Withdrawal::CreationRecord {
                        id: id.to_vec(),
                        created_ns,
                    });
                }
            }
            Ok(Changed { before, after })
        })
        .await
}

fn key_of(database: &Database, kind: i16, id: &[u8]) -> Key {
    (placement::slot(id), database.keys().token(id), kind)
}

fn record_of(database: &Database, row: Option<entity::ExpiringRecord>) -> Result<ExpiringRecord, StoreError> {
    let Some(row) = row else {
        return Ok(ExpiringRecord::default());
    };
    Ok(ExpiringRecord {
        value: database.open_sealed(place(&EXPIRING_RECORD, &[&row.record.0]), row.sealed)?,
        expires_ms: row.expires_ms,
    })
}

async fn write(
    transaction: &mut Transaction,
    key: Key,
    location: Location,
    version: i64,
    record: &ExpiringRecord,
) -> Result<(), StoreError> {
    let (slot, id, kind) = key;
    let row = entity::ExpiringRecord {
        slot: RowSlot(slot),
        record: KeyedId(id),
        kind,
        expires_ms: record.expires_ms,
        sealed: transaction
            .database
            .seal(place(&EXPIRING_RECORD, &[&id]), &record.value)?,
        version,
    };
    relocated::update(transaction, slot, location, row).await
}
