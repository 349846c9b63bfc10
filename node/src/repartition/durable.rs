//! The condition for deleting rows that were once served: the database that serves them now keeps them
//! through a failover and through a crash. Every such deletion waits here.

use super::flush;
use super::standbys::StandbyWait;
use std::time::Duration;
use tim_catalogue::repartition::AWAITING_STANDBYS;
use tim_core::id::Slot;
use tim_core::map::PartitionMap;
use tim_core::repartition::FlushWait;
use tim_store::{Database, Store, StoreError, repartition};
use tokio::time::Instant;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// One wait for one database.
#[derive(Debug, Default)]
pub(super) struct DurableWait {
    prepared: FlushWait,
    standbys: StandbyWait,
    is_replicated: bool,
    flush: FlushWait,
    is_over: bool,
}

impl DurableWait {
    /// Returns `None` once the wait is over, and otherwise its reason after a short delay. The database must
    /// serve `slot`.
    #[tim_macros::boxed]
    pub(super) async fn poll(
        &mut self,
        database: &Database,
        slot: Slot,
    ) -> Result<Option<String>, StoreError> {
        if self.is_over {
            return Ok(None);
        }
        if let Some(reason) = self.obstacle(database, slot).await? {
            tokio::time::sleep(POLL_INTERVAL).await;
            return Ok(Some(reason));
        }
        // Neither a standby nor the log has the rows of an unlogged table.
        tim_store::table_checks::check_durable(database).await?;
        self.check_serving(database, slot).await?;
        self.is_over = true;
        Ok(None)
    }

    async fn obstacle(&mut self, database: &Database, slot: Slot) -> Result<Option<String>, StoreError> {
        let name = database.name();
        if !self.is_replicated {
            if let Some(reason) = self.standbys.observe(database.standbys().await?, Instant::now()) {
                return Ok(Some(format!(
                    "{} database {name} {reason}",
                    AWAITING_STANDBYS.code
                )));
            }
            self.is_replicated = true;
        }
        if !flush::is_needed(&self.flush, database).await? {
            return Ok(None);
        }
        // The awaited position must follow the commit that lets the database serve.
        self.check_serving(database, slot).await?;
        flush::obstacle(&mut self.flush, database, "the copy").await
    }

    /// As [`Self::poll`], for the `incoming` fence of a target. A crash that loses all fences is not taken
    /// for a rewind, because a new database looks the same. The source would then not take the range back.
    #[tim_macros::boxed]
    pub(super) async fn poll_prepared(&mut self, target: &Database) -> Result<Option<String>, StoreError> {
        if !flush::is_needed(&self.prepared, target).await? {
            return Ok(None);
        }
        let reason = flush::obstacle(&mut self.prepared, target, "its new fence").await?;
        if reason.is_some() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(reason)
    }

    /// A server that has just crashed, or a promoted standby, may lack the range. The wait then begins again.
    async fn check_serving(&mut self, database: &Database, slot: Slot) -> Result<(), StoreError> {
        let fences = repartition::current_fences(database).await?;
        if fences
            .iter()
            .any(|fence| fence.is_serving() && fence.covers(slot))
        {
            return Ok(());
        }
        *self = Self::default();
        Err(StoreError::RepairPending)
    }
}

/// Waits for each database that serves some of these slots.
#[tim_macros::boxed]
pub(super) async fn await_durable(
    store: &Store,
    map: &PartitionMap,
    from: Slot,
    until: Slot,
) -> Result<(), StoreError> {
    for range in map.ranges() {
        if until <= range.from || map.end_of(range.from) <= from {
            continue;
        }
        let holder = store.database(&range.database)?;
        let mut wait = DurableWait::default();
        if let Some(reason) = wait.poll(&holder, range.from).await? {
            let code = reason.split(' ').next();
            tracing::warn!(code, "repartitions wait for the cleanup after a rewind: {reason}");
            while wait.poll(&holder, range.from).await?.is_some() {}
        }
    }
    Ok(())
}
