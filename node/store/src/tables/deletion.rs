//! The stored tasks of account deletions, and the reservations of lost accounts. [`crate::erase`] runs them.

mod stage;

use sea_orm::Value;
use tim_core::conversation::SentMessages;
use tim_core::id::{AccountId, Epoch, Slot};
use tim_core::placement;

use crate::sql::column::{KeyedId, RowSlot, Sealed};
use crate::sql::contents::Fields;
use crate::sql::entity::{self, ACCOUNT_DELETION};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::keys::RowKey;
use crate::sql::param::params;
use crate::sql::seal::Place;
use crate::sql::store::Database;
use crate::sql::transaction::Transaction;

pub(crate) use stage::{IS_BEGUN, IS_RESERVED, Stage, up_to_rewind};

/// The most deletions that one call lists. The others follow when these are done.
pub const MAX_LISTED_DELETIONS: u32 = 1_000;

/// An account that is being deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Deletion {
    pub account: AccountId,
    /// The start of the deletion in Unix milliseconds, by the clock of the node that began it.
    pub begun_ms: i64,
    /// The policy for the account's sent messages.
    pub sent: SentMessages,
    /// Whether another data centre began it. Only that one sends webhooks.
    pub foreign: bool,
    /// Whether a rewind has lost the account, and only its traces are left. Its ID becomes free again.
    pub is_lost: bool,
}

/// The encrypted part of a row.
pub(crate) struct Task {
    pub(crate) account: AccountId,
    pub(crate) sent: SentMessages,
    pub(crate) foreign: bool,
    pub(crate) is_lost: bool,
}

impl Task {
    pub(crate) fn lost(account: &AccountId) -> Self {
        Self {
            account: account.clone(),
            sent: SentMessages::Kept,
            foreign: false,
            is_lost: true,
        }
    }

    pub(crate) fn begun_at(self, begun_ms: i64) -> Deletion {
        Deletion {
            account: self.account,
            begun_ms,
            sent: self.sent,
            foreign: self.foreign,
            is_lost: self.is_lost,
        }
    }
}

fn place<'a>(keys: &'a [&'a RowKey]) -> Place<'a> {
    Place {
        table: &ACCOUNT_DELETION,
        column: "sealed",
        keys,
    }
}

/// Returns up to [`MAX_LISTED_DELETIONS`] pending deletions of this database.
pub async fn list(database: &Database) -> Result<Vec<Deletion>, StoreError> {
    list_each(database).await?.into_iter().collect()
}

/// [`list`] without the rows that cannot be read, which it logs. They must not hold up the other deletions.
pub async fn list_readable(database: &Database) -> Result<Vec<Deletion>, StoreError> {
    let mut readable = Vec::new();
    for deletion in list_each(database).await? {
        match deletion {
            Ok(deletion) => readable.push(deletion),
            Err(error) => tracing::warn!(code = error.cause().code, "a deletion cannot run: {error}"),
        }
    }
    Ok(readable)
}

async fn list_each(database: &Database) -> Result<Vec<Result<Deletion, StoreError>>, StoreError> {
    database
        .transact(Access::Read, async |transaction| list_in(transaction).await)
        .await
}

/// Returns an account's deletion, unless it has finished.
pub async fn pending(
    database: &Database,
    epoch: Epoch,
    account: &AccountId,
) -> Result<Option<Deletion>, StoreError> {
    let key = (
        placement::slot(account.as_bytes()),
        database.keys().account(account),
    );
    let row = database.transact(Access::Read, async |transaction| {
        transaction
            .admit_one(account.as_bytes(), epoch, Access::Read)
            .await?;
        transaction.find::<entity::AccountDeletion>(key).await
    });
    let task = row
        .await?
        .map(|row| decode(database, (key.1, row.begun_ms, row.sealed)));
    Ok(task.transpose()?.flatten())
}

/// Returns `None` for a reservation.
pub(crate) fn decode(
    database: &Database,
    (key, stage, sealed): (RowKey, i64, Sealed),
) -> Result<Option<Deletion>, StoreError> {
    match Stage::from_column(stage) {
        Stage::Reserved { .. } => Ok(None),
        Stage::Begun { unix_ms } => Ok(Some(decode_task(database, (key, sealed))?.begun_at(unix_ms))),
    }
}

pub(crate) fn decode_task(database: &Database, (key, sealed): (RowKey, Sealed)) -> Result<Task, StoreError> {
    let plain = database.open_sealed(place(&[&key]), sealed)?;
    let mut fields = Fields(&plain);
    let undecodable = |_| database.undecodable(&ACCOUNT_DELETION);
    let (account, sent): (AccountId, SentMessages) = fields.required().map_err(undecodable)?;
    Ok(Task {
        account,
        sent,
        foreign: fields.added().map_err(undecodable)?,
        is_lost: fields.added().map_err(undecodable)?,
    })
}

pub(crate) async fn write(
    transaction: &mut Transaction,
    slot: Slot,
    key: &RowKey,
    deletion: &Deletion,
    version: i64,
) -> Result<(), StoreError> {
    let task = Task {
        account: deletion.account.clone(),
        sent: deletion.sent,
        foreign: deletion.foreign,
        is_lost: deletion.is_lost,
    };
    let stage = Stage::Begun {
        unix_ms: deletion.begun_ms,
    };
    write_task(transaction, (slot, key), &task, stage, version).await
}

pub(crate) async fn write_task(
    transaction: &mut Transaction,
    (slot, key): (Slot, &RowKey),
    task: &Task,
    stage: Stage,
    version: i64,
) -> Result<(), StoreError> {
    let required = (&task.account, task.sent);
    let sealed = if task.foreign || task.is_lost {
        transaction
            .database
            .encrypt(place(&[key]), &(required, task.foreign, task.is_lost))?
    } else {
        transaction.database.encrypt(place(&[key]), &required)?
    };
    let row = entity::AccountDeletion {
        slot: RowSlot(slot),
        account: KeyedId(*key),
        begun_ms: stage.to_column(),
        sealed,
        version,
    };
    transaction.upsert(vec![row]).await
}

async fn list_in(transaction: &Transaction) -> Result<Vec<Result<Deletion, StoreError>>, StoreError> {
    let mut values = Vec::new();
    let served = transaction.and_served(&mut values).await?;
    let text = format!(
        "SELECT account, begun_ms, sealed FROM tim_account_deletion WHERE {IS_BEGUN}{served} \
         ORDER BY slot, account LIMIT {MAX_LISTED_DELETIONS}"
    );
    let rows = transaction
        .query(ACCOUNT_DELETION.select(), &text, values)
        .await?;
    let decoded = rows.into_iter().map(|row| decode(&transaction.database, row));
    Ok(decoded.filter_map(Result::transpose).collect())
}

pub(crate) async fn is_reserved(transaction: &Transaction, account: &AccountId) -> Result<bool, StoreError> {
    let text =
        &format!("SELECT 1 FROM tim_account_deletion WHERE slot = ? AND account = ? AND {IS_RESERVED}");
    let rows = transaction.rows(
        ACCOUNT_DELETION.select(),
        text,
        slot_and_key(transaction, account),
    );
    Ok(!rows.await?.is_empty())
}

pub(crate) async fn unreserve(transaction: &Transaction, account: &AccountId) -> Result<(), StoreError> {
    let condition = &format!("slot = ? AND account = ? AND {IS_RESERVED}");
    let values = slot_and_key(transaction, account);
    transaction
        .delete_where(&ACCOUNT_DELETION, condition, values)
        .await?;
    Ok(())
}

pub(crate) fn slot_and_key(transaction: &Transaction, account: &AccountId) -> Vec<Value> {
    let slot = placement::slot(account.as_bytes());
    params![slot, transaction.database.keys().account(account)]
}
