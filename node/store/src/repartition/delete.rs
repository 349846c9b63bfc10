//! Deletes the rows of a range that is not served, from a position that is stored in the same transaction.
//!
//! Only a copy can add rows to such a range, and each copy discards the stored positions. A key rotation moves rows to other
//! pages, so the deletion then starts again, and follows the primary key while the rotation lasts.

use tim_core::id::Epoch;

use super::checkpoint::{CHECKPOINTS, Checkpoint};
use super::sweep::Budget;
use crate::dsn::Engine;
use crate::entity::MOVING;
use crate::error::StoreError;
use crate::schema::CHANGE;
use crate::sql::rows::{MAX_PIECE_ROWS, SlotRange, condition};
use crate::sql::scan::{Position, Scan};
use crate::tables::forbid_filters;
use crate::transaction::{Transaction, summary};

/// Begins the name under which a cleanup stores its checkpoint.
const PREFIX: &str = "/cleanup/";

impl Transaction {
    /// Deletes the next rows and change records of a range whose fence has `epoch`; true when none is left.
    #[tim_macros::boxed]
    pub(super) async fn delete_range(
        &self,
        range: SlotRange,
        epoch: Epoch,
        streams: usize,
    ) -> Result<bool, StoreError> {
        forbid_filters(self).await?;
        // A rotation's scan begins only after the transactions that hold a fence have ended.
        let keys = self.check_key_state().await?;
        let is_rotating = keys.completed < keys.active;
        let prefix = format!("{PREFIX}{}/{}/{}/", range.from.0, range.until.0, epoch.0);
        let name = format!("{prefix}{}", keys.active);
        let stored = self.checkpoints(&name).await?.pop();
        self.discard_positions(&prefix).await?;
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
                    self.delete_in_key_order(scan, &position).await?
                } else {
                    self.delete_batch(scan, &position).await?
                };
                let Some(next) = next else { break };
                position = next;
                budget.charge(rows, 0);
                if budget.is_spent() {
                    let checkpoint = Checkpoint {
                        position,
                        ..Checkpoint::start(table)
                    };
                    self.write_checkpoint(&name, &checkpoint).await?;
                    return Ok(false);
                }
            }
            position = Position::Start;
        }
        Ok(true)
    }

    /// Makes every cleanup of this database start over.
    pub(super) async fn restart_cleanups(&self) -> Result<(), StoreError> {
        self.discard_positions(PREFIX).await
    }

    async fn discard_positions(&self, prefix: &str) -> Result<(), StoreError> {
        let text = "DELETE FROM tim_copy WHERE operation > ? AND operation < ?";
        let values = vec![prefix.into(), format!("{prefix}z").into()];
        self.run_later(summary("DELETE", CHECKPOINTS), text, values).await
    }

    /// Deletes the batch at a position. Returns its size, and the next position unless the table has ended.
    pub(super) async fn delete_batch(
        &self,
        scan: Scan,
        position: &Position,
    ) -> Result<(u64, Option<Position>), StoreError> {
        let (table, name) = (scan.table, scan.table.name);
        if let Some(span) = self.page_span(scan, position).await? {
            if span.rows > 0 {
                let text = format!("DELETE FROM {name} WHERE {}", span.condition);
                self.run(table.delete(), &text, span.values).await?;
            }
            return Ok((span.rows, span.next));
        }
        self.delete_in_key_order(scan, position).await
    }

    async fn delete_in_key_order(
        &self,
        scan: Scan,
        position: &Position,
    ) -> Result<(u64, Option<Position>), StoreError> {
        let (table, name) = (scan.table, scan.table.name);
        let keys = self.scan_keys(scan, position, MAX_PIECE_ROWS).await?;
        let rows = keys.rows.len() as u64;
        if rows > 0 {
            let (condition, mut values) = condition(self.engine(), table, scan.range, &position.behind());
            values.push(rows.cast_signed().into());
            let key = table.key_list();
            let batch = format!("FROM {name} WHERE {condition} ORDER BY {key} LIMIT ?");
            let text = match self.engine() {
                Engine::MySql => format!("DELETE {batch}"),
                Engine::Postgres | Engine::Sqlite => {
                    format!("DELETE FROM {name} WHERE ({key}) IN (SELECT {key} {batch})")
                }
            };
            self.run(table.delete(), &text, values).await?;
        }
        Ok((rows, keys.next))
    }
}
