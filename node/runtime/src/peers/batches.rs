//! Takes batches from a peer's send queues. Items leave at once. On a busy node, hints wait to ride along
//! with them, because a write costs far more than an item in it.

use crate::pacer::SharedPacer;
use std::sync::Arc;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep_until};

/// Maximum items per batch, and as many hints. No hint waits after a full one.
const ITEMS_MAX: usize = 256;

pub(super) struct Batches<T> {
    items: Receiver<T>,
    hints: Option<Receiver<T>>,
    pacer: Arc<SharedPacer>,
    /// Hints start no batch before this time.
    hints_due: Option<Instant>,
}

impl<T> Batches<T> {
    pub(super) fn new(items: Receiver<T>, hints: Option<Receiver<T>>, pacer: &Arc<SharedPacer>) -> Self {
        Self {
            items,
            hints,
            pacer: Arc::clone(pacer),
            hints_due: None,
        }
    }

    /// Returns `None` once the queue is closed and empty.
    pub(super) async fn next(&mut self) -> Option<Vec<T>> {
        let mut items = Vec::new();
        let mut hints = Vec::new();
        let first_hint = async {
            let queue = self.hints.as_mut()?;
            if let Some(due) = self.hints_due {
                sleep_until(due).await;
            }
            queue.recv().await
        };
        tokio::select! {
            biased;
            _ = self.items.recv_many(&mut items, ITEMS_MAX) => {}
            Some(hint) = first_hint => hints.push(hint),
        }
        let queued = std::iter::from_fn(|| self.hints.as_mut()?.try_recv().ok());
        hints.extend(queued.take(ITEMS_MAX - hints.len()));
        items.append(&mut hints);
        let may_defer = self.hints.is_some() && items.len() < ITEMS_MAX;
        self.hints_due = if may_defer {
            self.pacer.deferred_until()
        } else {
            None
        };
        (!items.is_empty()).then_some(items)
    }

    /// Discards the queued items.
    pub(super) fn clear(&mut self) {
        while self.items.try_recv().is_ok() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use tokio::sync::mpsc::channel;

    /// Queues a number of items and of hints at each time. Returns the time and size of each batch.
    async fn batches(is_busy: bool, arrivals: &'static [(u64, usize, usize)]) -> Vec<(u128, usize)> {
        let (items, item_queue) = channel(1_000);
        let (hints, hint_queue) = channel(1_000);
        let pacer = Arc::new(SharedPacer::default());
        for account in 0..if is_busy { 100 } else { 0 } {
            pacer.handle().lock().count(crate::clock::now(), account);
        }
        let mut batches = Batches::new(item_queue, Some(hint_queue), &pacer);
        let began = Instant::now();
        tokio::spawn(async move {
            for &(at_ms, item_count, hint_count) in arrivals {
                sleep_until(began + Duration::from_millis(at_ms)).await;
                (0..item_count).for_each(|_| items.try_send(()).unwrap());
                (0..hint_count).for_each(|_| hints.try_send(()).unwrap());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        });
        let mut taken = Vec::new();
        while let Some(batch) = batches.next().await {
            taken.push((began.elapsed().as_millis(), batch.len()));
        }
        taken
    }

    #[tokio::test(start_paused = true)]
    async fn only_hints_wait_and_only_on_a_busy_node() {
        let arrivals = &[
            (1, 1, 0),
            (2, 1, 0),
            (3, 1, 0),
            (20, 0, 1),
            (50, 1, 0),
            (60, 0, 1),
        ];
        assert_eq!(
            batches(false, arrivals).await,
            [1, 2, 3, 20, 50, 60].map(|at_ms| (at_ms, 1))
        );
        assert_eq!(
            batches(true, arrivals).await,
            [(1, 1), (2, 1), (3, 1), (50, 2), (150, 1)]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn no_pause_follows_a_full_batch() {
        assert_eq!(batches(true, &[(1, 300, 0)]).await, [(1, 256), (1, 44)]);
        assert_eq!(batches(true, &[(1, 0, 300)]).await, [(1, 256), (1, 44)]);
    }
}
