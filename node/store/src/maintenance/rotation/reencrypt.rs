//! The scan that re-encrypts rows, one table after another. A batch commits together with its position.
//!
//! It changes no version and leaves no change record, so chat does not notice it, and it must pause during a
//! repartition.

use tim_catalogue::storage;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;

use super::progress::Progress;
use super::{RotationStep, await_transactions};
use crate::sql::dsn::Engine;
use crate::sql::entity::{ANNOTATION, EVENT, MESSAGE};
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::key_state::TABLE;
use crate::sql::param::params;
use crate::sql::rows::SlotRange;
use crate::sql::scan::{Position, Scan, Scanned};
use crate::sql::schema::{Kind, Table};
use crate::sql::statement::{OnConflict, Row, piece};
use crate::sql::store::Database;
use crate::sql::transaction::{Transaction, summary};
use crate::system::table_checks;

const ALL_SLOTS: SlotRange = SlotRange {
    from: Slot(0),
    until: Slot(SLOT_COUNT),
};

/// The tables that grow with the history, which are scanned in stored order. That can miss a row that is
/// updated meanwhile, so every update of them must write the whole row, which gives it the active key.
static IN_STORED_ORDER: [&Table; 3] = [&MESSAGE, &EVENT, &ANNOTATION];

/// Pages in a batch that rewrites rows.
const REWRITTEN_PAGES: u32 = 64;

/// Runs the next batch of the scan for `generation`.
pub(super) async fn reencrypt_batch(
    database: &Database,
    generation: u32,
) -> Result<RotationStep, StoreError> {
    if let Some(step) = try_batch(database, generation, false).await? {
        return Ok(step);
    }
    // A transaction that saw the previous key could otherwise commit behind the scan.
    await_transactions(database).await?;
    let step = try_batch(database, generation, true).await?;
    Ok(step.unwrap_or(RotationStep::Switched))
}

/// Returns `None` if the scan is at its start and `may_start` is false.
async fn try_batch(
    database: &Database,
    generation: u32,
    may_start: bool,
) -> Result<Option<RotationStep>, StoreError> {
    database
        .transact(Access::Write, async |transaction| {
            if transaction.is_being_repartitioned().await? {
                return Ok(Some(RotationStep::Paused));
            }
            transaction.written.report_nothing();
            // In a deadlock with chat, the batch gives up first.
            transaction.limit_raise().await?;
            // A hidden row would keep a key that is then retired.
            table_checks::forbid_filters(transaction).await?;
            let (active, position) = lock_scan_position(transaction).await?;
            if active != i64::from(generation) {
                return Ok(Some(RotationStep::Switched));
            }
            // A database that holds no range has no fence to read it from.
            transaction.active_key = generation;
            let step = match position.or(Progress::first().filter(|_| may_start)) {
                Some(position) => Some(reencrypt_from(transaction, position).await?),
                None => None,
            };
            Ok(step)
        })
        .await
}

/// Locks the row of `tim_storage_key`. Returns the active generation, and the position unless the scan is at
/// its start.
async fn lock_scan_position(transaction: &Transaction) -> Result<(i64, Option<Progress>), StoreError> {
    let lock = transaction.row_lock();
    let text = format!("SELECT active, table_code, last_slot, last_key FROM {TABLE} WHERE id = 1{lock}");
    let rows = transaction
        .rows(summary("SELECT", TABLE), &text, Vec::new())
        .await?;
    let row = rows.first().ok_or_else(|| transaction.database.damaged(TABLE))?;
    let error = |error| transaction.database.error(error);
    let slot: i64 = row.try_get_by_index(2).map_err(error)?;
    let key: Vec<u8> = row.try_get_by_index(3).map_err(error)?;
    let table = Table::of_code(row.try_get_by_index(1).map_err(error)?);
    let position = table.map(|table| Progress::from_columns(table, slot, &key));
    Ok((row.try_get_by_index(0).map_err(error)?, position))
}

async fn reencrypt_from(transaction: &Transaction, mut at: Progress) -> Result<RotationStep, StoreError> {
    loop {
        let table = at.table;
        let batch = read_old_rows(transaction, &at).await?;
        let rows = reencrypt_rows(transaction, table, batch.rows).await?;
        match at.advance(batch.next, rows > 0) {
            Some(next) if rows == 0 && next.table.code != table.code => at = next,
            next => {
                save_scan_position(transaction, next).await?;
                return Ok(RotationStep::Reencrypted {
                    table: table.name,
                    rows,
                });
            }
        }
    }
}

/// Reads a batch, and keeps the rows that have an older key.
async fn read_old_rows(transaction: &Transaction, at: &Progress) -> Result<Scanned, StoreError> {
    let table = at.table;
    let mut batch = if IN_STORED_ORDER.iter().any(|other| other.code == table.code) {
        let mut scan = Scan::new(table, ALL_SLOTS);
        if at.is_checking() {
            let batch = transaction.scan(scan, &at.position).await?;
            if !batch.rows.iter().any(|row| transaction.has_other_key(table, row)) {
                return Ok(Scanned {
                    rows: Vec::new(),
                    ..batch
                });
            }
        }
        scan.pages = REWRITTEN_PAGES;
        transaction.scan(scan, &at.position).await?
    } else {
        let piece = transaction
            .read_piece(table, ALL_SLOTS, &at.position.behind())
            .await?;
        Scanned {
            next: piece.continuation(table).0.map(Position::Key),
            rows: piece.rows,
            restarted: false,
        }
    };
    batch.rows.retain(|row| transaction.has_other_key(table, row));
    Ok(batch)
}

/// Returns how many of the rows now have only the active key.
async fn reencrypt_rows(
    transaction: &Transaction,
    table: &'static Table,
    mut rows: Vec<Row>,
) -> Result<u64, StoreError> {
    if transaction.engine() != Engine::Sqlite {
        // Read again under locks, because a row may have been changed or deleted since.
        let keys: Vec<Row> = rows.iter().map(|row| table.key_of(row).to_vec()).collect();
        rows = transaction.lock_in_order(table, keys).await?;
    }
    transaction.use_active_key(table, &mut rows);
    let corrupt: Vec<&Row> = rows
        .iter()
        .filter(|row| transaction.has_other_key(table, row))
        .collect();
    if let Some(row) = corrupt.first() {
        let error = transaction.database.corrupt_row(table, row, "decryption failed");
        tracing::warn!(code = storage::DAMAGED_ROW.code, "not re-encrypted: {error}");
    }
    let count = rows.len() - corrupt.len();
    replace_encrypted(transaction, table, rows).await?;
    Ok(count as u64)
}

/// Overwrites the encrypted cells of rows that this transaction has locked.
async fn replace_encrypted(
    transaction: &Transaction,
    table: &'static Table,
    mut rows: Vec<Row>,
) -> Result<(), StoreError> {
    let engine = transaction.engine();
    let columns = table.columns.iter().filter(|column| column.kind == Kind::Sealed);
    let assignments: Vec<String> = columns
        .map(|column| match engine {
            Engine::MySql => format!("{0} = VALUES({0})", column.name),
            Engine::Sqlite | Engine::Postgres => format!("{0} = excluded.{0}", column.name),
        })
        .collect();
    let conflict = match engine {
        Engine::MySql => "ON DUPLICATE KEY UPDATE".to_owned(),
        Engine::Sqlite | Engine::Postgres => format!("ON CONFLICT ({}) DO UPDATE SET", table.key_list()),
    };
    let clause = format!("{conflict} {}", assignments.join(", "));
    while !rows.is_empty() {
        let rest = rows.split_off(piece(engine, &rows));
        let (insert, values) = table.write(OnConflict::Merge(""), engine, std::mem::replace(&mut rows, rest));
        transaction
            .run(table.insert(), &(insert + &clause), values)
            .await?;
    }
    Ok(())
}

/// Records where the scan continues, or with `None` that it is complete.
async fn save_scan_position(transaction: &Transaction, next: Option<Progress>) -> Result<(), StoreError> {
    let Some(next) = next else {
        let text = "UPDATE tim_storage_key SET completed = active, table_code = 0 WHERE id = 1";
        return transaction
            .run(summary("UPDATE", TABLE), text, Vec::new())
            .await
            .map(drop);
    };
    let (slot, key) = next.to_columns();
    let text = "UPDATE tim_storage_key SET table_code = ?, last_slot = ?, last_key = ? WHERE id = 1";
    let values = params![next.table.code, slot, key];
    transaction.run(summary("UPDATE", TABLE), text, values).await?;
    Ok(())
}
