//! Keeps an item that fails from stopping the others.

use super::{Run, Stopped};
use futures::future::BoxFuture;
use tim_catalogue::Report;
use tim_catalogue::storage::{DAMAGED_ROW, ENGINE, ROW_TOO_NEW, TIMEOUT, TOO_LARGE};
use tim_core::id::Slot;

/// This many items in a row that time out alone suggest that the whole table is slow.
const TIMEOUTS_MAX: u32 = 4;

/// Returns whether other items may succeed after this error. In an outage, a job would only skip them all.
pub fn may_concern_one_item(error: &Report) -> bool {
    [&DAMAGED_ROW, &ENGINE, &ROW_TOO_NEW, &TIMEOUT, &TOO_LARGE].contains(&error.cause())
}

/// Handles some items together. It must be safe to repeat.
type Work<'a, 'i, T> = &'a (dyn Fn(&'i [T]) -> BoxFuture<'i, Result<(), Report>> + Sync);

impl Run<'_> {
    /// Returns the result of one item, or skips the item and returns `None`. An outage stops the pass.
    pub fn item<T>(
        &mut self,
        item: &str,
        slot: Slot,
        result: Result<T, Report>,
    ) -> Result<Option<T>, Stopped> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(error) if may_concern_one_item(&error) => {
                self.skip(item, slot, &error);
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Handles items together. If that fails, it halves the batch until it has found the items to skip. An
    /// outage stops the pass, and so do several items in a row that time out.
    pub async fn batch<'i, T: Sync>(
        &mut self,
        item: &str,
        items: &'i [T],
        slot_of: fn(&T) -> Slot,
        work: Work<'_, 'i, T>,
    ) -> Result<(), Stopped> {
        // The next pass meets the same items, so each stop raises the limit until a pass gets past them.
        let timeouts_max = TIMEOUTS_MAX.saturating_mul(self.timeout_stops.saturating_add(1));
        let mut timeouts = 0;
        let mut parts = vec![items];
        while let Some(part @ [first, others @ ..]) = parts.pop() {
            match work(part).await {
                Ok(()) => {
                    timeouts = 0;
                    continue;
                }
                Err(error) if !may_concern_one_item(&error) => return Err(error.into()),
                Err(error) if others.is_empty() => {
                    self.skip(item, slot_of(first), &error);
                    timeouts += u32::from(*error.cause() == TIMEOUT);
                    if timeouts >= timeouts_max && !parts.is_empty() {
                        self.timeout_stops += 1;
                        return Err(error.into());
                    }
                }
                Err(_) => {
                    let (front, back) = part.split_at(part.len() / 2);
                    parts.extend([back, front]);
                }
            }
            self.pace_at(slot_of(first)).await?;
        }
        Ok(())
    }
}
