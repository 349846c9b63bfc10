//! Prepares a scan over the slots of one range.

use tim_core::id::{Epoch, Slot};

use crate::sql::dsn::Engine;
use crate::sql::error::StoreError;
use crate::sql::fence::Access;
use crate::sql::param::params;
use crate::sql::rows::SlotRange;
use crate::sql::schema::Table;
use crate::sql::transaction::{Transaction, summary};

impl Transaction {
    /// Prepares a scan in key order: takes the fence of `from` for reading, and returns the part of
    /// `[from, until)` that it covers.
    pub(crate) async fn admit_range(
        &mut self,
        from: Slot,
        until: Slot,
        epoch: Epoch,
    ) -> Result<SlotRange, StoreError> {
        self.admit_all(&[from], epoch, Access::Read).await?;
        self.order_by_index().await?;
        let fence = self.held_fence(from);
        let until = fence.map_or(until, |fence| fence.to.min(until));
        Ok(SlotRange { from, until })
    }

    /// Shortens a range to the slots of its first `limit` rows, but not below one slot.
    pub(crate) async fn first_slots(
        &self,
        table: &'static Table,
        range: SlotRange,
        limit: usize,
    ) -> Result<SlotRange, StoreError> {
        let text = format!(
            "SELECT slot FROM {} WHERE slot >= ? AND slot < ? ORDER BY slot LIMIT 1 OFFSET {limit}",
            table.name
        );
        let until: Option<Slot> = self.first(table.select(), &text, range.values()).await?;
        let until = until.map_or(range.until, |slot| slot.max(Slot(range.from.0 + 1)));
        Ok(SlotRange { until, ..range })
    }

    /// Takes the fence over a slot, and returns the end of its range.
    pub(crate) async fn admit_rest_of_range(
        &mut self,
        from: Slot,
        epoch: Epoch,
        access: Access,
    ) -> Result<Slot, StoreError> {
        self.admit_slot(from, epoch, access).await?;
        let fence = self.held_fence(from);
        fence
            .map(|fence| fence.to)
            .ok_or_else(|| self.database.damaged("tim_fence"))
    }

    /// Makes PostgreSQL take the order of the following queries from an index. While its statistics show a
    /// small table, it would scan the whole primary key and sort. In [`crate::Database::read`], that lasts
    /// for the next round trip only.
    pub(crate) async fn order_by_index(&self) -> Result<(), StoreError> {
        match self.engine() {
            Engine::Postgres => {
                let text = "SELECT set_config('enable_sort', ?, true)";
                self.run_later(summary("SET", ""), text, params!["off"]).await
            }
            Engine::Sqlite | Engine::MySql => Ok(()),
        }
    }
}
