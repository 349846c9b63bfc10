//! Where this node is in a database's change table. It only saves work: any value gives correct results.

use tim_core::id::Slot;

/// A backlog up to this size is counted after every batch.
const ALWAYS_COUNTED: u64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct DrainPosition {
    /// The slot of the next batch, so that it does not pass the deleted records again. `None` is the start of
    /// the range.
    pub(crate) next: Option<Slot>,
    /// The last count of the records.
    pub(crate) counted: u64,
    /// The records that were removed since.
    pub(crate) removed: u64,
}

impl DrainPosition {
    /// Returns the remaining records, or `None` if they are due to be counted. Counting thus costs a constant
    /// per removed record.
    pub(crate) fn estimate(&self) -> Option<u64> {
        let is_recent =
            self.next.is_some() && self.counted > ALWAYS_COUNTED && self.removed < self.counted / 8;
        is_recent.then(|| self.counted - self.removed)
    }
}
