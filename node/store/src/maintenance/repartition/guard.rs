//! Checks that the target still has the copy that was verified: while a cutover waits, at the cutover, and
//! during the cleanup.

use std::time::Duration;

use futures::future::try_join;
use tim_catalogue::repartition as causes;

use super::changes::changes_left;
use super::deletions::with_deletion_record;
use super::verified::{Stage, Verified};
use super::{Move, hold_at};
use crate::sql::connection::within;
use crate::sql::entity::{
    ACCOUNT_DELETION, EXPIRING_RECORD, HOSTING_TASK, MAILBOX_ENTRY, MOVING, OUTBOX, OWED, TOKEN,
};
use crate::sql::error::StoreError;
use crate::sql::fence::{Access, FenceState};
use crate::sql::rows::MAX_PIECE_ROWS;
use crate::sql::scan::{Position, Scan};
use crate::sql::schema::{CHANGE, Table};
use crate::sql::transaction::Transaction;
use crate::system::table_checks::{FirstKeys, Tables};

/// The tables that nodes empty in normal operation.
static QUEUES: [&Table; 7] = [
    &TOKEN,
    &EXPIRING_RECORD,
    &ACCOUNT_DELETION,
    &OUTBOX,
    &OWED,
    &HOSTING_TASK,
    &MAILBOX_ENTRY,
];
/// How long the end of a rollback window waits for the old source.
const RETAINED_READ_LIMIT: Duration = Duration::from_secs(2);

/// Fails unless the source shows all rows and keeps its change records, and the target keeps the copies.
fn check_sides(source: &Tables, target: &Tables) -> Result<(), StoreError> {
    source.check_unfiltered()?;
    source.check_durable(|name| name == CHANGE.name)?;
    target.check_reliable()
}

impl Move<'_> {
    async fn source_tables(&self) -> Result<Tables, StoreError> {
        self.source()?
            .transact(Access::Read, async |transaction| {
                Tables::read_all(transaction).await
            })
            .await
    }

    async fn read_target(&self, transaction: &Transaction) -> Result<(Tables, Option<Verified>), StoreError> {
        let verified = Verified::read(transaction, self.plan.target_epoch);
        transaction
            .together(Tables::read_all(transaction), verified)
            .await
    }

    async fn target_tables(&self) -> Result<(Tables, Option<Verified>), StoreError> {
        self.target()?
            .transact(Access::Read, async |transaction| {
                self.read_target(transaction).await
            })
            .await
    }

    async fn save_verified(&self, verified: &Verified) -> Result<(), StoreError> {
        self.target()?
            .transact(Access::Write, async |transaction| {
                self.hold_target(transaction).await?;
                verified.write(transaction).await
            })
            .await
    }

    /// Records the tables with which the verification begins.
    #[tim_macros::boxed]
    pub(super) async fn begin_verification(&self) -> Result<(), StoreError> {
        let source = self.source_tables().await?;
        let (target, _) = self.target_tables().await?;
        self.save_verified(&Verified::new(self.plan.target_epoch, &target, &source))
            .await
    }

    /// Verifies the next part of a table that has been replaced or emptied. Returns `false` if there is none.
    #[tim_macros::boxed]
    pub(super) async fn renew_verification(&self) -> Result<bool, StoreError> {
        let (target, Some(mut verified)) = self.target_tables().await? else {
            return Ok(false);
        };
        let source = self.source_tables().await?;
        check_sides(&source, &target)?;
        verified.compare(&target, Some(&source));
        let Some((table, stage)) = verified.pending() else {
            return Ok(false);
        };
        if stage == Stage::Rows(Position::Start) {
            tracing::info!(
                tim.repartition.id = self.plan.operation.0,
                table = table.name,
                "a table was replaced or emptied; verifying the copy again"
            );
        }
        verified.advance(table, self.verify_again(table, stage).await?);
        self.save_verified(&verified).await?;
        Ok(true)
    }

    /// Checks a cutover whose source is closed and drained, so that the target must have each of its rows.
    /// Returns the record for a rollback, or `None` if the cutover must not happen. The next drain then
    /// reports or repairs the cause.
    #[tim_macros::boxed]
    pub(super) async fn check_cutover(&self, attempt: u64) -> Result<Option<Verified>, StoreError> {
        let range = self.range();
        let source = self.source()?.transact(Access::Read, async |transaction| {
            let state = transaction.together(transaction.all_fences(), changes_left(transaction, range));
            let tables =
                transaction.together(Tables::read_all(transaction), FirstKeys::read(transaction, range));
            transaction.together(state, tables).await
        });
        let target = self.target()?.transact(Access::Read, async |transaction| {
            transaction
                .together(self.read_target(transaction), FirstKeys::read(transaction, range))
                .await
        });
        let (((fences, changes), (source, originals)), ((target, stored), copies)) =
            try_join(source, target).await?;
        let fence = self.checked_source(fences.into_iter().find(|fence| fence.covers(range.from)))?;
        if fence.state != FenceState::Closing(attempt) || !self.is_ours(&fence) || changes > 0 {
            return Ok(None);
        }
        let current = || Verified::new(self.plan.target_epoch, &target, &source);
        let mut verified = stored.clone().unwrap_or_else(current);
        verified.compare(&target, Some(&source));
        for table in MOVING {
            if copies.lacks(&originals, table) {
                verified.withdraw(table);
            }
        }
        if stored.as_ref() != Some(&verified) {
            self.save_verified(&verified).await?;
        }
        let is_whole = verified.pending().is_none() && check_sides(&source, &target).is_ok();
        Ok(is_whole.then(|| Verified::new(self.plan.reversed().target_epoch, &source, &target)))
    }

    /// On a reverse plan, records for the cleanup which of the serving tables lack retained rows that
    /// no node has deleted. The window must be able to close without the old source, so that database's
    /// errors are ignored.
    #[tim_macros::boxed]
    pub(super) async fn note_losses_in_window(&self) -> Result<(), StoreError> {
        let Some(old) = self.target.as_ref().filter(|_| self.plan.is_reverse()) else {
            return Ok(());
        };
        let read = old.transact(Access::Read, async |transaction| {
            FirstKeys::read(transaction, self.range()).await
        });
        let Some(Ok(retained)) = within(RETAINED_READ_LIMIT, read).await else {
            return Ok(());
        };
        self.source()?
            .transact(Access::Write, async |transaction| {
                let fence = hold_at(transaction, self.plan.from).await?;
                let is_open = fence.is_some_and(|fence| self.is_marked(&fence));
                let verified = Verified::read(transaction, self.plan.source_epoch).await?;
                let Some(mut verified) = verified.filter(|_| is_open) else {
                    return Ok(());
                };
                let served = FirstKeys::read(transaction, self.range()).await?;
                for table in MOVING {
                    let missing = served.missing(&retained, table);
                    if with_deletion_record(transaction, table, &missing).await?.len() < missing.len() {
                        verified.withdraw(table);
                    }
                }
                verified.write(transaction).await
            })
            .await
    }

    /// Fails if the source's rows may be, or may become, the only ones.
    #[tim_macros::boxed]
    pub(super) async fn check_cleanup(&self) -> Result<(), StoreError> {
        let (target, stored) = self.target_tables().await?;
        target.check_reliable()?;
        let Some(stored) = stored else {
            return Ok(());
        };
        let mut verified = stored.clone();
        verified.compare(&target, None);
        while let Some((table, _)) = verified.pending() {
            if QUEUES.iter().all(|queue| queue.code != table.code) {
                self.check_mostly_present(table).await?;
            }
            verified.advance(table, Stage::Done);
        }
        if verified == stored {
            return Ok(());
        }
        self.target()?
            .transact(Access::Write, async |transaction| {
                verified.write(transaction).await
            })
            .await
    }

    /// Tells a rebuilt table from an emptied one. Nodes have been deleting rows since the cutover, so some
    /// may be missing.
    async fn check_mostly_present(&self, table: &'static Table) -> Result<(), StoreError> {
        let read = self.source()?.transact(Access::Read, async |transaction| {
            transaction
                .scan_keys(Scan::new(table, self.range()), &Position::Start, MAX_PIECE_ROWS)
                .await
        });
        let keys = read.await?.rows;
        if keys.is_empty() {
            return Ok(());
        }
        let missing = self.target()?.transact(Access::Read, async |transaction| {
            transaction.missing_keys(table, &keys).await
        });
        if 2 * missing.await?.len() <= keys.len() {
            return Ok(());
        }
        Err(StoreError::UnsafeTable {
            cause: &causes::TARGET_LOST_ROWS,
            database: self.plan.target.clone(),
            table: table.name.to_owned(),
            problem: "was emptied or replaced after the cutover, and lacks rows that the source still has",
        })
    }
}
