//! Deletes the rows of a range that is not served, from a position that is stored in the same transaction.
//!
//! Only a copy can add rows to such a range, and each copy discards the stored positions. A key rotation
//! moves rows to other pages, so the deletion then starts again, and follows the primary key while the
//! rotation lasts.

use tim_core::id::Epoch;

use super::checkpoint::{CHECKPOINTS, Checkpoint, checkpoints, write_checkpoint};
use super::sweep::Budget;
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::param::{param, params};
use crate::sql::rows::{MAX_PIECE_ROWS, SlotRange, condition};
use crate::sql::scan::{Position, Scan};
use crate::sql::schema::CHANGE;
use crate::sql::transaction::{Transaction, summary};
use crate::system::table_checks;

/// Begins the name under which a cleanup stores its checkpoint.
const PREFIX: &str = "/cleanup/";

/// Deletes the next rows and change records of a range whose fence has `epoch`; true when none is left.
#[tim_macros::boxed]
pub(super) async fn delete_range(
    transaction: &Transaction,
    range: SlotRange,
    epoch: Epoch,
    streams: usize,
) -> Result<bool, StoreError> {
    table_checks::forbid_filters(transaction).await?;
    // A rotation's scan begins only after the transactions that hold a fence have ended.
    let keys = transaction.check_key_state().await?;
    let is_rotating = keys.completed < keys.active;
    let prefix = format!("{PREFIX}{}/{}/{}/", range.from.0, range.until.0, epoch.0);
    let name = format!("{prefix}{}", keys.active);
    let stored = checkpoints(transaction, &name).await?.pop();
    discard_positions(transaction, &prefix).await?;
    let (first, mut position) = stored.map_or((MOVING[0], Position::Start), |at| (at.table, at.position));
    let tables: Vec<_> = MOVING.into_iter().chain([&CHANGE]).collect();
    let done = tables
        .iter()
        .position(|table| table.code == first.code)
        .unwrap_or(0);
    let mut budget = Budget::new(streams);
    for &table in &tables[done..] {
        let scan = budget.scan(table, range);
        loop {
            let (rows, next) = if is_rotating {
                delete_in_key_order(transaction, scan, &position).await?
            } else {
                delete_batch(transaction, scan, &position).await?
            };
            let Some(next) = next else { break };
            position = next;
            budget.charge(rows, 0);
            if budget.is_spent() {
                let checkpoint = Checkpoint {
                    position,
                    ..Checkpoint::start(table)
                };
                write_checkpoint(transaction, &name, &checkpoint).await?;
                return Ok(false);
            }
        }
        position = Position::Start;
    }
    Ok(true)
}

/// Makes every cleanup of this database start over.
pub(super) async fn restart_cleanups(transaction: &Transaction) -> Result<(), StoreError> {
    discard_positions(transaction, PREFIX).await
}

async fn discard_positions(transaction: &Transaction, prefix: &str) -> Result<(), StoreError> {
    let text = "DELETE FROM tim_copy WHERE operation > ? AND operation < ?";
    let values = params![prefix, format!("{prefix}z")];
    transaction
        .run_later(summary("DELETE", CHECKPOINTS), text, values)
        .await
}

/// Deletes the batch at a position. Returns its size, and the next position unless the table has ended.
pub(super) async fn delete_batch(
    transaction: &Transaction,
    scan: Scan,
    position: &Position,
) -> Result<(u64, Option<Position>), StoreError> {
    let table = scan.table;
    let name = scan.table.name;
    if let Some(span) = transaction.page_span(scan, position).await? {
        if span.rows > 0 {
            let text = format!("DELETE FROM {name} WHERE {}", span.condition);
            transaction
                .run(table.unrecorded_delete(), &text, span.values)
                .await?;
        }
        return Ok((span.rows, span.next));
    }
    delete_in_key_order(transaction, scan, position).await
}

async fn delete_in_key_order(
    transaction: &Transaction,
    scan: Scan,
    position: &Position,
) -> Result<(u64, Option<Position>), StoreError> {
    let table = scan.table;
    let name = scan.table.name;
    let keys = transaction.scan_keys(scan, position, MAX_PIECE_ROWS).await?;
    let rows = keys.rows.len() as u64;
    if rows > 0 {
        let (condition, mut values) = condition(transaction.engine(), table, scan.range, &position.behind());
        values.push(param(rows.cast_signed()));
        let key = table.key_list();
        let batch = format!("FROM {name} WHERE {condition} ORDER BY {key} LIMIT ?");
        let text = match transaction.engine() {
            Engine::MySql => format!("DELETE {batch}"),
            Engine::Postgres | Engine::Sqlite => {
                format!("DELETE FROM {name} WHERE ({key}) IN (SELECT {key} {batch})")
            }
        };
        transaction.run(table.unrecorded_delete(), &text, values).await?;
    }
    Ok((rows, keys.next))
}
