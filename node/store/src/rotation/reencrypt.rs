//! The scan that re-encrypts rows, one table after another in key order. A batch commits together with its position.
//!
//! It changes no version and leaves no change record, so chat does not notice it, and it must pause during a repartition.

use tim_catalogue::storage;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;

use super::{RotationStep, TABLE};
use crate::dsn::Engine;
use crate::entity::MOVING;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{Kind, Table};
use crate::sql::rows::{Behind, SlotRange};
use crate::statement::{OnConflict, Row, piece};
use crate::store::Database;
use crate::transaction::{Transaction, summary};

const ALL_SLOTS: SlotRange = SlotRange {
    from: Slot(0),
    until: Slot(SLOT_COUNT),
};

fn encrypted_tables() -> impl Iterator<Item = &'static Table> {
    MOVING.into_iter().filter(|table| !table.is_small())
}

fn table_after(table: &Table) -> Option<&'static Table> {
    encrypted_tables()
        .skip_while(|other| other.code != table.code)
        .nth(1)
}

/// Where the next batch begins.
type Position = (&'static Table, Behind);

impl Database {
    /// Runs the next batch of the scan for `generation`.
    pub(super) async fn reencrypt_batch(&self, generation: u32) -> Result<RotationStep, StoreError> {
        if let Some(step) = self.try_batch(generation, false).await? {
            return Ok(step);
        }
        // A transaction that saw the previous key could otherwise commit behind the scan.
        self.await_transactions().await?;
        let step = self.try_batch(generation, true).await?;
        Ok(step.unwrap_or(RotationStep::Switched))
    }

    /// Returns `None` if the scan is at its start and `may_start` is false.
    async fn try_batch(&self, generation: u32, may_start: bool) -> Result<Option<RotationStep>, StoreError> {
        self.transact(Access::Write, async |transaction| {
            if transaction.is_being_repartitioned().await? {
                return Ok(Some(RotationStep::Paused));
            }
            transaction.written.report_nothing();
            // In a deadlock with chat, the batch gives up first.
            transaction.limit_raise().await?;
            let (active, position) = transaction.lock_scan_position().await?;
            if active != i64::from(generation) {
                return Ok(Some(RotationStep::Switched));
            }
            // A database that holds no range has no fence to read it from.
            transaction.active_key = generation;
            let start = encrypted_tables().next().filter(|_| may_start);
            let step = match position.or(start.map(|table| (table, Behind(None)))) {
                Some(position) => Some(transaction.reencrypt_from(position).await?),
                None => None,
            };
            Ok(step)
        })
        .await
    }
}

impl Transaction {
    /// Locks the row of `tim_storage_key`. Returns the active generation, and the position unless the scan is at its start.
    async fn lock_scan_position(&self) -> Result<(i64, Option<Position>), StoreError> {
        let lock = self.row_lock();
        let text = format!("SELECT active, table_code, last_slot, last_key FROM {TABLE} WHERE id = 1{lock}");
        let rows = self.rows(summary("SELECT", TABLE), &text, Vec::new()).await?;
        let row = rows.first().ok_or_else(|| self.database.damaged(TABLE))?;
        let error = |error| self.database.error(error);
        let slot: i64 = row.try_get_by_index(2).map_err(error)?;
        let key: Vec<u8> = row.try_get_by_index(3).map_err(error)?;
        let table = Table::of_code(row.try_get_by_index(1).map_err(error)?);
        let position = table.map(|table| (table, Behind(table.parse_key(slot, &key))));
        Ok((row.try_get_by_index(0).map_err(error)?, position))
    }

    async fn reencrypt_from(&self, (mut table, behind): Position) -> Result<RotationStep, StoreError> {
        let mut read = self.read_piece(table, ALL_SLOTS, &behind).await?;
        while let Some(next) = table_after(table).filter(|_| read.rows.is_empty()) {
            table = next;
            read = self.read_piece(table, ALL_SLOTS, &Behind(None)).await?;
        }
        let last = read.rows.last().filter(|_| !read.last);
        let last = last.map(|row| table.key_of(row).to_vec());
        let mut rows = read.rows;
        rows.retain(|row| self.has_other_key(table, row));
        if self.engine() != Engine::Sqlite {
            // Read again under locks, because a row may have been changed or deleted since.
            let keys: Vec<Row> = rows.iter().map(|row| table.key_of(row).to_vec()).collect();
            rows = self.lock_in_order(table, keys).await?;
        }
        self.use_active_key(table, &mut rows);
        if let Some(row) = rows.iter().find(|row| self.has_other_key(table, row)) {
            let error = self.database.corrupt_row(table, row, "decryption failed");
            tracing::warn!(code = storage::DAMAGED_ROW.code, "not re-encrypted: {error}");
        }
        let step = RotationStep::Reencrypted {
            table: table.name,
            rows: rows.len() as u64,
        };
        self.replace_encrypted(table, rows).await?;
        self.save_scan_position(table, last).await?;
        Ok(step)
    }

    /// Overwrites the encrypted cells of rows that this transaction has locked.
    async fn replace_encrypted(&self, table: &'static Table, mut rows: Vec<Row>) -> Result<(), StoreError> {
        let engine = self.engine();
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
            let (insert, values) =
                table.write(OnConflict::Merge(""), engine, std::mem::replace(&mut rows, rest));
            self.run(table.insert(), &(insert + &clause), values).await?;
        }
        Ok(())
    }

    /// Records that the scan has passed the key `last`, or with `None` the whole table.
    async fn save_scan_position(&self, table: &'static Table, last: Option<Row>) -> Result<(), StoreError> {
        let (code, slot, key) = match (last, table_after(table)) {
            (Some(last), _) => (table.code, last[0].as_number(), table.row_key(&last)),
            (None, Some(next)) => (next.code, 0, Vec::new()),
            (None, None) => {
                let text = "UPDATE tim_storage_key SET completed = active, table_code = 0 WHERE id = 1";
                self.run(summary("UPDATE", TABLE), text, Vec::new()).await?;
                return Ok(());
            }
        };
        let text = "UPDATE tim_storage_key SET table_code = ?, last_slot = ?, last_key = ? WHERE id = 1";
        let values = vec![code.into(), slot.into(), key.into()];
        self.run(summary("UPDATE", TABLE), text, values).await?;
        Ok(())
    }
}
