//! Copies a range in the order in which the source stores it. Each step ends with a checkpoint in the target.
//!
//! The scan may miss a row that is written meanwhile, or return it twice. Such a row has a change record, and
//! a copy never replaces a newer version.

use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt as _;
use tim_core::repartition::Done;

use super::checkpoint::{Checkpoint, checkpoints, write_checkpoint};
use super::delete::restart_cleanups;
use super::sweep::Columns;
use super::{Move, hold_at, raise_at, refuse};
use crate::sql::dsn::Engine;
use crate::sql::entity::MOVING;
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, Fence, FenceState};
use crate::sql::schema::Table;
use crate::sql::statement::Row;
use crate::sql::transaction::Transaction;

/// Rows or primary keys of one table.
pub(super) type Batch = (&'static Table, Vec<Row>);

impl Move<'_> {
    /// Copies the next batches of the first unfinished table that has rows.
    #[tim_macros::boxed]
    pub(super) async fn copy_chunk(&self) -> Result<Done, StoreError> {
        let fence = self.announce_source().await?;
        if self.has_moved(&fence) {
            return Ok(Done::Copied {
                rows: 0,
                finished: true,
            });
        }
        self.announce_copy(&fence).await?;
        let mut open = unfinished(&self.checkpoints().await?);
        let mut rows = 0;
        let mut visited = 0;
        for checkpoint in &mut open {
            rows = self.copy_table(checkpoint).await?;
            visited += 1;
            if rows > 0 || !checkpoint.done {
                break;
            }
        }
        let advanced = &open[..visited];
        self.target()?
            .transact(Access::Write, async |transaction| {
                self.hold_target(transaction).await?;
                for checkpoint in advanced {
                    write_checkpoint(transaction, &self.plan.operation.0, checkpoint).await?;
                }
                Ok(())
            })
            .await?;
        let finished = open.iter().all(|checkpoint| checkpoint.done);
        Ok(Done::Copied { rows, finished })
    }

    /// Advances a checkpoint, and returns the number of copied rows.
    async fn copy_table(&self, checkpoint: &mut Checkpoint) -> Result<u64, StoreError> {
        let table = checkpoint.table;
        let from = checkpoint.position.clone();
        // Only PostgreSQL inserts faster than it upserts.
        let inserts = &AtomicBool::new(self.target()?.engine() == Engine::Postgres);
        let copy = move |rows| self.copy_batch(table, rows, inserts).boxed();
        let swept = self
            .sweep(self.source()?, table, Columns::All, from, &copy)
            .await?;
        if swept.restarted {
            checkpoint.rows = 0;
        }
        checkpoint.rows += swept.rows;
        checkpoint.done = swept.next.is_none();
        checkpoint.position = swept.next.unwrap_or_default();
        Ok(swept.rows)
    }

    /// Inserts until the target has one of the rows already, from a drain or from a step without a
    /// checkpoint.
    async fn copy_batch(
        &self,
        table: &'static Table,
        rows: Vec<Row>,
        inserts: &AtomicBool,
    ) -> Result<(), StoreError> {
        self.source()?.authenticate(table, &rows)?;
        if inserts.load(Ordering::Relaxed) {
            let insert = self.target()?.transact(Access::Write, async |transaction| {
                self.hold_target(transaction).await?;
                transaction.admit_copies(table, &rows).await?;
                transaction.insert_bulk(table, rows.clone()).await
            });
            match insert.await {
                // Any other cause of these errors fails the upsert too.
                Err(
                    StoreError::Engine { .. }
                    | StoreError::CommitInDoubt { .. }
                    | StoreError::Contention { .. },
                ) => {
                    inserts.store(false, Ordering::Relaxed);
                }
                result => return result,
            }
        }
        self.write_target(&[(table, rows)]).await
    }

    /// Records the term in the source's fence and returns that fence.
    pub(super) async fn announce_source(&self) -> Result<Fence, StoreError> {
        self.checked_source(self.announce_term(self.source()?).await?)
    }

    /// Records the term in the target's fence. Fails unless both fences allow copying.
    pub(super) async fn announce_copy(&self, source: &Fence) -> Result<(), StoreError> {
        self.check_marked(source)?;
        self.check_target(self.announce_term(self.target()?).await?)
    }

    /// Writes copies in one transaction. A newer row in the target is kept.
    pub(super) async fn write_target(&self, batches: &[Batch]) -> Result<(), StoreError> {
        self.target()?
            .transact(Access::Write, async |transaction| {
                self.hold_target(transaction).await?;
                for (table, rows) in batches {
                    transaction.upsert_unrecorded(table, rows.clone()).await?;
                }
                Ok(())
            })
            .await
    }

    /// Holds the target's fence until the transaction ends, and fails unless it accepts this operation's
    /// copies.
    pub(super) async fn hold_target(&self, transaction: &mut Transaction) -> Result<(), StoreError> {
        self.check_target(hold_at(transaction, self.plan.from).await?)?;
        // A step that outlasts a cancellation may write behind the position of the cleanup.
        restart_cleanups(transaction).await
    }

    /// Like [`Self::hold_target`], but excludes all other copies.
    pub(super) async fn raise_target(&self, transaction: &mut Transaction) -> Result<(), StoreError> {
        self.check_target(raise_at(transaction, self.plan.from).await?)?;
        restart_cleanups(transaction).await
    }

    fn check_target(&self, fence: Option<Fence>) -> Result<(), StoreError> {
        let target = &self.plan.target;
        let fence = fence.ok_or_else(|| refuse(target, "the target was not prepared"))?;
        self.check_term(target, &fence)?;
        let is_retained =
            matches!(fence.state, FenceState::Moved(_)) && fence.copying && self.is_ours(&fence);
        if self.is_incoming(&fence) || is_retained {
            return Ok(());
        }
        Err(refuse(target, "the target does not accept copies for this move"))
    }

    pub(super) async fn checkpoints(&self) -> Result<Vec<Checkpoint>, StoreError> {
        self.target()?
            .transact(Access::Read, async |transaction| {
                checkpoints(transaction, &self.plan.operation.0).await
            })
            .await
    }
}

/// Returns a checkpoint for each table that is not complete, in order.
fn unfinished(stored: &[Checkpoint]) -> Vec<Checkpoint> {
    let checkpoints = MOVING.into_iter().map(|table| {
        let found = stored
            .iter()
            .find(|checkpoint| checkpoint.table.code == table.code);
        found.cloned().unwrap_or_else(|| Checkpoint::start(table))
    });
    checkpoints.filter(|checkpoint| !checkpoint.done).collect()
}
