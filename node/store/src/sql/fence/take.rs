//! Takes fences inside a transaction.

use std::collections::BTreeSet;
use std::time::Duration;

use sea_orm::QueryResult;
use tim_core::conversation::FenceRefusal;
use tim_core::id::{Epoch, Slot};

use super::{ADVISORY_NAMESPACE, Access, COLUMNS, Fence};
use crate::sql::decode::Skip;
use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::key_state::FENCE_COLUMNS;
use crate::sql::param::{param, params};
use crate::sql::queries::Query;
use crate::sql::statement::{KeyColumn, KeyRows, join, key_rows};
use crate::sql::store::Database;
use crate::sql::store::Layout;
use crate::sql::timeline::high_water_mark_column;
use crate::sql::transaction::{Transaction, summary};

/// How often the layout is reloaded after concurrent splits, before the caller is refused as stale.
const MAX_LAYOUT_READS: u32 = 3;

/// Longest wait for an exclusive fence lock, where the engine can limit it per transaction. MySQL uses its
/// general lock timeout.
const RAISE_LIMIT: Duration = Duration::from_millis(500);

const FENCE: &str = "tim_fence";

impl Transaction {
    /// Takes the fences of all slots in shared mode until the transaction ends, and checks each use.
    ///
    /// Returns one result per use, in order. The caller must skip the refused uses; the others may proceed.
    #[tim_macros::boxed]
    pub(crate) async fn admit(
        &mut self,
        uses: &[(Slot, Epoch)],
        access: Access,
    ) -> Result<Vec<Result<(), FenceRefusal>>, StoreError> {
        let slots: Vec<Slot> = uses.iter().map(|(slot, _)| *slot).collect();
        if self.may_assume_fences {
            self.assume_fences(&slots, uses, access).await?;
        }
        self.take(&slots).await?;
        let judge = |(slot, epoch): &(Slot, Epoch)| {
            let fence = self.fences.iter().find(|fence| fence.covers(*slot));
            fence.map_or(Err(FenceRefusal::Stale), |fence| {
                fence.admits(*slot, *epoch, access)
            })
        };
        let admitted: Vec<_> = uses.iter().map(judge).collect();
        // The cached fence may be the outdated one.
        if self.is_unlocked && admitted.iter().any(Result::is_err) {
            return Err(self.needs_transaction());
        }
        Ok(admitted)
    }

    /// Returns the query that [`Self::admit`] would run for these uses, so that it can be batched and its
    /// result passed to [`Self::hold`]. Only for SQLite, where the transaction itself is the lock.
    pub(crate) fn fences_ahead(&self, uses: &[(Slot, Epoch)]) -> Option<Query> {
        let slots: Vec<Slot> = uses.iter().map(|(slot, _)| *slot).collect();
        self.fence_query(&self.missing(&slots, &self.database.layout()))
    }

    /// Records fences that were read under their locks as held.
    pub(crate) fn hold(&mut self, rows: &[QueryResult]) -> Result<(), StoreError> {
        let (fences, active_key) = self.read_fences(rows)?;
        self.active_key = active_key;
        self.fences.extend(fences);
        Ok(())
    }

    /// Decodes the fences and the active key, and checks the timeline.
    pub(super) fn read_fences(&self, rows: &[QueryResult]) -> Result<(Vec<Fence>, u32), StoreError> {
        let Some(row) = rows.first() else {
            return Ok((Vec::new(), self.active_key));
        };
        let (_, required, active, mark): (Skip<Fence>, _, _, _) = self.database.decode(row)?;
        self.check_high_water_mark(mark)?;
        let (_, active_key) = self.database.adopt_key(required, active)?;
        let fences: Vec<Fence> = self.database.decode_all(rows)?;
        self.database.cache_fences(&fences);
        Ok((fences, active_key))
    }

    /// Returns the first slot of each range that covers one of `slots` and whose fence is not held.
    fn missing(&self, slots: &[Slot], layout: &Layout) -> Vec<Slot> {
        let start_of = |slot: &Slot| {
            let place = layout.partition_point(|(from, _)| from <= slot).checked_sub(1)?;
            layout
                .get(place)
                .filter(|(_, to)| slot < to)
                .map(|(from, _)| *from)
        };
        let starts: BTreeSet<Slot> = slots.iter().filter_map(start_of).collect();
        let is_held = |start: &Slot| self.fences.iter().any(|fence| fence.from == *start);
        starts.into_iter().filter(|start| !is_held(start)).collect()
    }

    /// Takes the fences over slots in shared mode until the transaction ends. Slots without a fence are
    /// skipped.
    #[tim_macros::boxed]
    pub(crate) async fn take(&mut self, slots: &[Slot]) -> Result<(), StoreError> {
        self.check_replayed().await?;
        if self.is_unlocked {
            let assumed = self
                .cached_fences(slots)
                .ok_or_else(|| self.needs_transaction())?;
            if !assumed.is_empty() {
                self.pipeline.require_check();
            }
            self.fences.extend(assumed);
            return Ok(());
        }
        self.written.take(slots);
        for _ in 0..=MAX_LAYOUT_READS {
            let layout = self.database.layout();
            let missing = self.missing(slots, &layout);
            if !missing.is_empty() {
                self.hold_shared(&missing).await?;
                let rows = self.rows_found(self.fence_query(&missing)).await?;
                self.hold(&rows)?;
            }
            if slots
                .iter()
                .all(|slot| self.fences.iter().any(|fence| fence.covers(*slot)))
            {
                break;
            }
            // The cached layout is only a hint. The rows that were read under the lock are authoritative.
            if *self.read_layout().await? == *layout {
                break;
            }
        }
        Ok(())
    }

    /// Limits the lock wait of the next [`Self::raise`], because other transactions queue behind it.
    pub(crate) async fn limit_raise(&self) -> Result<(), StoreError> {
        if self.engine() == Engine::Postgres {
            let text = format!("SET LOCAL lock_timeout = {}", RAISE_LIMIT.as_millis());
            self.run_plain(summary("SET", ""), &text).await?;
        }
        Ok(())
    }

    /// Takes one fence exclusively; `None` if there is none that begins at `from`.
    pub(crate) async fn raise(&mut self, from: Slot) -> Result<Option<Fence>, StoreError> {
        let suffix = match self.engine() {
            Engine::Postgres => {
                let text = "SELECT pg_advisory_xact_lock(?, ?)";
                let values = params![ADVISORY_NAMESPACE, from];
                self.rows(summary("SELECT", FENCE), text, values).await?;
                ""
            }
            Engine::MySql => " FOR UPDATE",
            Engine::Sqlite => "",
        };
        let text = format!("SELECT {COLUMNS} FROM tim_fence WHERE from_slot = ?{suffix}");
        let rows = self.rows(summary("SELECT", FENCE), &text, params![from]).await?;
        rows.first().map(|row| self.database.decode(row)).transpose()
    }

    /// Reads all fences of the database without taking them.
    pub(crate) async fn all_fences(&self) -> Result<Vec<Fence>, StoreError> {
        let text = format!("SELECT {COLUMNS} FROM tim_fence ORDER BY from_slot");
        let rows = self.rows(summary("SELECT", FENCE), &text, Vec::new()).await?;
        rows.iter().map(|row| self.database.decode(row)).collect()
    }

    /// [`Self::all_fences`] with [`Self::check_timeline`], in one statement if there is a fence.
    pub(crate) async fn current_fences(&self) -> Result<Vec<Fence>, StoreError> {
        let text = format!(
            "SELECT {COLUMNS}, {} FROM tim_fence ORDER BY from_slot",
            high_water_mark_column(self.engine())
        );
        let rows = self.rows(summary("SELECT", FENCE), &text, Vec::new()).await?;
        match rows.first() {
            Some(row) => self.check_high_water_mark(self.database.decode::<(Skip<Fence>, _)>(row)?.1)?,
            None => self.check_timeline().await?,
        }
        self.database.decode_all(&rows)
    }

    /// Writes a fence that is held exclusively, or is new. Fences are few, so they are not batched.
    pub(crate) async fn write_fence(&mut self, fence: &Fence) -> Result<(), StoreError> {
        let columns: Vec<&str> = COLUMNS.split(", ").collect();
        let marks = vec!["?"; columns.len()].join(", ");
        let values = super::values(fence);
        let set = |old: fn(&str) -> String| {
            columns[1..]
                .iter()
                .map(|column| old(column))
                .collect::<Vec<_>>()
                .join(", ")
        };
        let suffix = match self.engine() {
            Engine::MySql => {
                format!(
                    "ON DUPLICATE KEY UPDATE {}",
                    set(|column| format!("{column} = VALUES({column})"))
                )
            }
            Engine::Sqlite | Engine::Postgres => {
                format!(
                    "ON CONFLICT (from_slot) DO UPDATE SET {}",
                    set(|column| format!("{column} = excluded.{column}"))
                )
            }
        };
        let text = format!("INSERT INTO tim_fence ({COLUMNS}) VALUES ({marks}) {suffix}");
        self.run(summary("INSERT", FENCE), &text, values).await?;
        Ok(())
    }

    /// Deletes a fence that is held exclusively. Operations on its slots are then refused as stale.
    pub(crate) async fn delete_fence(&mut self, from: Slot) -> Result<(), StoreError> {
        let text = "DELETE FROM tim_fence WHERE from_slot = ?";
        self.run(summary("DELETE", FENCE), text, params![from]).await?;
        Ok(())
    }

    /// Takes PostgreSQL's advisory locks ahead of the next query, whose snapshot is then newer than they are.
    /// The other engines lock when they read the rows.
    pub(super) async fn hold_shared(&self, starts: &[Slot]) -> Result<(), StoreError> {
        if self.engine() == Engine::Postgres {
            for start in starts {
                let text = "SELECT pg_advisory_xact_lock_shared(?, ?)";
                let values = params![ADVISORY_NAMESPACE, start];
                self.run_later(summary("SELECT", FENCE), text, values).await?;
            }
        }
        Ok(())
    }

    pub(crate) fn fence_query(&self, starts: &[Slot]) -> Option<Query> {
        let engine = self.engine();
        if let (Engine::Postgres, [start]) = (engine, starts) {
            let mark = high_water_mark_column(engine);
            let text =
                format!("SELECT {COLUMNS}, {FENCE_COLUMNS}, {mark} FROM tim_fence WHERE from_slot = ?");
            return Some(Query::new(summary("SELECT", FENCE), text, param(start)));
        }
        let mut keys = KeyRows::new();
        for start in starts {
            keys.row().number(i64::from(start.0));
        }
        // Readers lock the row too, so that the fence stays valid until they end.
        let suffix = match engine {
            Engine::MySql => " LOCK IN SHARE MODE",
            Engine::Sqlite | Engine::Postgres => "",
        };
        Query::over(keys, summary("SELECT", FENCE), || {
            format!(
                "SELECT {COLUMNS}, {FENCE_COLUMNS}, {mark} FROM {keys} {join} tim_fence ON from_slot = k.start{suffix}",
                mark = high_water_mark_column(engine),
                keys = key_rows(engine, &[KeyColumn::Number("start")]),
                join = join(engine),
            )
        })
    }

    async fn read_layout(&self) -> Result<Layout, StoreError> {
        let layout = self
            .all_fences()
            .await?
            .iter()
            .map(|fence| (fence.from, fence.to))
            .collect();
        Ok(self.database.set_layout(layout))
    }
}

impl Database {
    /// Returns all fences. The partition map can be rebuilt from them.
    pub async fn fences(&self) -> Result<Vec<Fence>, StoreError> {
        self.transact(Access::Read, async |transaction| transaction.all_fences().await)
            .await
    }
}
