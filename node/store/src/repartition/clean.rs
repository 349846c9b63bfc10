//! Cleanup: deletes the source's rows after a completed move, and the target's after a cancelled one.

use tim_core::repartition::Done;

use super::{Move, refuse};
use crate::dsn::Engine;
use crate::entity::MOVING;
use crate::error::StoreError;
use crate::fence::Access;
use crate::schema::{CHANGE, Table};
use crate::sql::lookup::target_row;
use crate::sql::rows::SlotRange;
use crate::transaction::{Transaction, summary};

/// Most rows that one step deletes.
const MAX_CLEAN_ROWS: u64 = 2_048;

impl Move<'_> {
    /// Source: deletes a batch of the moved rows. The fence stays and points to their new database.
    pub(super) async fn clean_source(&self) -> Result<Done, StoreError> {
        let source = self.source()?;
        let fence = self.announce_term(source).await?;
        if fence.is_some_and(|fence| self.has_moved(&fence) && fence.copying) {
            self.release_retained_rows().await?;
        }
        source
            .transact(Access::Write, async |transaction| {
                let fence = transaction.hold_at(self.plan.from).await?;
                let fence = self.checked_source(fence)?;
                if !self.has_moved(&fence) || fence.copying {
                    return Err(refuse(source.name(), "the source has not moved the range"));
                }
                transaction.check_known_schema(self.range()).await?;
                transaction.end_retention(fence.epoch).await?;
                let finished = transaction.delete_range(self.range()).await?;
                Ok(Done::Cleaned { finished })
            })
            .await
    }

    /// Stops the source from accepting the reverse copy. The target's fence must show the rollback window as closed, and a
    /// closed window never reopens.
    async fn release_retained_rows(&self) -> Result<(), StoreError> {
        let target = self.target()?.fence_at(self.plan.from).await?;
        let is_closed = target.is_some_and(|fence| {
            let is_reverse = fence.moving.as_ref().is_some_and(|moving| moving.reverse);
            !self.is_ours(&fence) || (fence.is_serving() && !is_reverse)
        });
        if !is_closed {
            return Err(refuse(&self.plan.source, "the rows are retained for a rollback"));
        }
        self.source()?
            .transact(Access::Write, async |transaction| {
                let mut fence = self.raised_source(transaction).await?;
                if self.has_moved(&fence) {
                    fence.copying = false;
                    transaction.write_fence(&fence).await?;
                }
                Ok(())
            })
            .await
    }

    /// Target: deletes a batch of the copied rows, and with the last one the fence row and the checkpoints. Deletes
    /// nothing unless the range is `incoming` for this operation.
    pub(super) async fn clean_target(&self) -> Result<Done, StoreError> {
        if self.moved_fence().await?.is_some() {
            let reason = "the range has moved, the target's rows are in use";
            return Err(refuse(&self.plan.source, reason));
        }
        if !self.target_has_copy().await? {
            return Ok(Done::Cleaned { finished: true });
        }
        let target = self.target()?;
        self.announce_term(target).await?;
        target
            .transact(Access::Write, async |transaction| {
                let fence = transaction.raise_at(self.plan.from).await?;
                let Some(fence) = fence.filter(|fence| self.is_incoming(fence)) else {
                    return Ok(Done::Cleaned { finished: true });
                };
                self.check_term(target.name(), &fence)?;
                transaction.check_known_copies(&self.plan.operation.0).await?;
                let finished = transaction.delete_range(self.range()).await?;
                if finished {
                    transaction.delete_checkpoints(&self.plan.operation.0).await?;
                    transaction.delete_fence(fence.from).await?;
                }
                Ok(Done::Cleaned { finished })
            })
            .await
    }

    /// Returns whether the target was prepared for this operation. It may have no schema, or belong to another cluster.
    async fn target_has_copy(&self) -> Result<bool, StoreError> {
        let found = self
            .target()?
            .transact(Access::Read, async |transaction| {
                let is_bound =
                    transaction.has_table("tim_binding").await? && transaction.check_binding().await?;
                let has_copy =
                    is_bound && (transaction.all_fences().await?.iter()).any(|fence| self.is_incoming(fence));
                Ok(has_copy)
            })
            .await;
        match found {
            Err(
                StoreError::ForeignCluster { .. }
                | StoreError::ForeignName { .. }
                | StoreError::RestoreUnfinished { .. }
                | StoreError::WrongStorageKey { .. },
            ) => Ok(false),
            found => found,
        }
    }

    /// Deletes the change records of an unmarked source, in batches that do not block its writers.
    pub(super) async fn purge_changes(&self) -> Result<(), StoreError> {
        let source = self.source()?;
        loop {
            let finished = source
                .transact(Access::Write, async |transaction| {
                    let fence = transaction.hold_at(self.plan.from).await?;
                    Ok(
                        fence.is_none_or(|fence| fence.copying || fence.to < self.plan.until)
                            || transaction.delete_some(&[&CHANGE], self.range()).await?,
                    )
                })
                .await?;
            if finished {
                return Ok(());
            }
        }
    }
}

impl Transaction {
    /// Deletes a batch of the range's rows and change records; true when none is left.
    pub(super) async fn delete_range(&self, range: SlotRange) -> Result<bool, StoreError> {
        Ok(self.delete_some(&MOVING, range).await? && self.delete_some(&[&CHANGE], range).await?)
    }

    /// Deletes up to [`MAX_CLEAN_ROWS`] rows of the range; true when none is left.
    async fn delete_some(&self, tables: &[&'static Table], range: SlotRange) -> Result<bool, StoreError> {
        let mut room = MAX_CLEAN_ROWS;
        for table in tables {
            let text = delete_text(self.engine(), table, room);
            room -= self.run(table.delete(), &text, range.values()).await?.min(room);
            if room == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) async fn delete_checkpoints(&self, operation: &str) -> Result<(), StoreError> {
        let text = "DELETE FROM tim_copy WHERE operation = ?";
        self.run(summary("DELETE", "tim_copy"), text, vec![operation.into()])
            .await?;
        Ok(())
    }
}

/// Returns a DELETE of at most `rows` rows. Only MySQL supports `LIMIT` there; the other engines get a subquery.
fn delete_text(engine: Engine, table: &Table, rows: u64) -> String {
    let name = table.name;
    let key = table
        .key()
        .iter()
        .map(|column| column.name)
        .collect::<Vec<_>>()
        .join(", ");
    match engine {
        Engine::MySql => {
            format!("DELETE FROM {name} WHERE slot >= ? AND slot < ? ORDER BY {key} LIMIT {rows}")
        }
        Engine::Postgres => {
            let equal: Vec<String> = table
                .key()
                .iter()
                .map(|column| format!("t.{0} = k.{0}", column.name))
                .collect();
            format!(
                "DELETE FROM {name} t USING \
                 (SELECT {key} FROM {name} WHERE slot >= ? AND slot < ? ORDER BY {key} LIMIT {rows}) k WHERE {}",
                target_row(name, "t", &equal.join(" AND "))
            )
        }
        Engine::Sqlite => format!(
            "DELETE FROM {name} WHERE ({key}) IN \
             (SELECT {key} FROM {name} WHERE slot >= ? AND slot < ? ORDER BY {key} LIMIT {rows})"
        ),
    }
}
