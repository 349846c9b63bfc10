//! The counters of storage budgets, and the measurements behind them.

use super::Databases;
use super::forward::forward;
use tim_catalogue::Report;
use tim_core::budget::{Charge, Lease, Usage};
use tim_core::id::{AccountId, ConversationId, Slot};
use tim_core::placement::SLOT_COUNT;
use tim_store::{CountPosition, Pool, budget};

forward! {
    pub fn storage_usage(account: &AccountId) -> Usage => budget::storage_usage, read(account.as_bytes());
    pub fn lease_storage(account: &AccountId, charge: Charge, limit: u64) -> Lease
        => budget::lease_storage, write(account.as_bytes());
    pub fn record_storage_count(account: &AccountId, before: Usage, bytes: u64) -> ()
        => budget::record_storage_count, write(account.as_bytes());
    pub fn count_storage(conversation: &ConversationId, account: &AccountId, position: CountPosition)
        -> (u64, Option<CountPosition>) => budget::count_storage, read(&conversation.0);
    fn pool_bytes(pool: Pool, from: Slot) -> (u64, Slot) => budget::pool_bytes, read_slot(from);
}

impl Databases {
    /// Sums a pool over all databases.
    #[crate::boxed]
    pub async fn measure_pool(&self, pool: Pool) -> Result<u64, Report> {
        let mut from = Slot(0);
        let mut total = 0_u64;
        while from.0 < SLOT_COUNT {
            let (bytes, until) = self.pool_bytes(pool, from).await?;
            from = until;
            total += bytes;
        }
        Ok(total)
    }
}
