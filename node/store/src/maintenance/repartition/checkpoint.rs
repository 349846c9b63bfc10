//! The rows of `tim_copy` in which a copy or a cleanup stores its position.

use crate::sql::column::Flag;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::scan::Position;
use crate::sql::schema::{CHANGE, Table};
use crate::sql::transaction::{Transaction, summary};

pub(super) const CHECKPOINTS: &str = "tim_copy";

/// The progress in one table.
#[derive(Debug, Clone)]
pub(super) struct Checkpoint {
    pub(super) table: &'static Table,
    pub(super) position: Position,
    pub(super) rows: u64,
    pub(super) done: bool,
}

impl Checkpoint {
    pub(super) fn start(table: &'static Table) -> Self {
        Self {
            table,
            position: Position::Start,
            rows: 0,
            done: false,
        }
    }
}

pub(super) async fn checkpoints(
    transaction: &Transaction,
    operation: &str,
) -> Result<Vec<Checkpoint>, StoreError> {
    let text = "SELECT table_code, slot, row_key, rows_copied, done FROM tim_copy WHERE operation = ?";
    let rows: Vec<(i16, i32, Vec<u8>, u64, Flag)> = transaction
        .query(summary("SELECT", CHECKPOINTS), text, params![operation])
        .await?;
    let known = rows
        .into_iter()
        .filter_map(|(code, slot, key, rows, Flag(done))| {
            let table = Table::of_code(code).or((code == CHANGE.code).then_some(&CHANGE))?;
            let position = Position::from_columns(table, slot, &key).unwrap_or_default();
            Some(Checkpoint {
                table,
                position,
                rows,
                done,
            })
        });
    Ok(known.collect())
}

pub(super) async fn delete_checkpoints(transaction: &Transaction, operation: &str) -> Result<(), StoreError> {
    let text = "DELETE FROM tim_copy WHERE operation = ?";
    transaction
        .run_later(summary("DELETE", CHECKPOINTS), text, params![operation])
        .await
}

pub(super) async fn write_checkpoint(
    transaction: &Transaction,
    operation: &str,
    checkpoint: &Checkpoint,
) -> Result<(), StoreError> {
    let (slot, key) = checkpoint.position.to_columns(checkpoint.table);
    let values = params![
        operation,
        checkpoint.table.code,
        slot,
        key,
        checkpoint.rows as i64,
        i16::from(checkpoint.done)
    ];
    const OTHERS: [&str; 4] = ["slot", "row_key", "rows_copied", "done"];
    let suffix = match transaction.engine() {
        Engine::MySql => {
            let set = OTHERS.map(|name| format!("{name} = VALUES({name})")).join(", ");
            format!("ON DUPLICATE KEY UPDATE {set}")
        }
        Engine::Sqlite | Engine::Postgres => {
            let set = OTHERS.map(|name| format!("{name} = excluded.{name}")).join(", ");
            format!("ON CONFLICT (operation, table_code) DO UPDATE SET {set}")
        }
    };
    let text = format!(
        "INSERT INTO tim_copy (operation, table_code, slot, row_key, rows_copied, done) \
         VALUES (?, ?, ?, ?, ?, ?) {suffix}"
    );
    transaction
        .run_later(summary("INSERT", CHECKPOINTS), &text, values)
        .await
}
