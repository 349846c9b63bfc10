//! Restricts table scans to the ranges that a database serves.
//!
//! A database may also hold an incoming copy, rows retained for a rollback, or rows that await cleanup.

use sea_orm::Value;
use tim_core::id::Slot;
use tim_core::placement::SLOT_COUNT;

use super::Fence;
use crate::sql::error::StoreError;
use crate::sql::param::params;
use crate::sql::transaction::Transaction;

impl Transaction {
    /// Returns an `AND` clause on the `slot` column and appends its parameters to `values`. The clause is
    /// empty if the database serves every slot.
    pub(crate) async fn and_served(&self, values: &mut Vec<Value>) -> Result<String, StoreError> {
        let ranges = served_ranges(&self.all_fences().await?);
        if ranges.is_empty() {
            return Ok(" AND 1 = 0".to_owned());
        }
        if ranges == [(Slot(0), Slot(SLOT_COUNT))] {
            return Ok(String::new());
        }
        for (from, to) in &ranges {
            values.extend(params![from, to]);
        }
        let condition = vec!["slot >= ? AND slot < ?"; ranges.len()].join(" OR ");
        Ok(format!(" AND ({condition})"))
    }
}

/// Returns the served ranges, with adjacent ones combined.
fn served_ranges(fences: &[Fence]) -> Vec<(Slot, Slot)> {
    let mut ranges: Vec<(Slot, Slot)> = Vec::new();
    for fence in fences.iter().filter(|fence| fence.is_serving()) {
        match ranges.last_mut() {
            Some((_, to)) if *to == fence.from => *to = fence.to,
            _ => ranges.push((fence.from, fence.to)),
        }
    }
    ranges
}
