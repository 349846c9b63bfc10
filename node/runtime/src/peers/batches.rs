//! Takes batches from a peer's send queue. A busy node spaces them, because a write costs far more than an
//! item in it.

use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::time::{Instant, sleep_until};

/// Maximum items per batch, and as many hints. No pause follows a full one.
const ITEMS_MAX: usize = 256;
/// The least time between two batches of a busy node. A message crosses up to six queues on its way to a
/// recipient.
const INTERVAL: Duration = Duration::from_millis(8);
/// The same, before a batch that has only hints.
const HINT_INTERVAL: Duration = Duration::from_millis(100);

/// Returns whether the node is busy.
pub type IsBusy = Arc<dyn Fn() -> bool + Send + Sync>;

pub(super) struct Batches<T> {
    items: Receiver<T>,
    hints: Option<Receiver<T>>,
    is_busy: IsBusy,
    /// The time of the last batch, if a pause follows it.
    paused_at: Option<Instant>,
}

impl<T> Batches<T> {
    pub(super) fn new(items: Receiver<T>, hints: Option<Receiver<T>>, is_busy: &IsBusy) -> Self {
        Self {
            items,
            hints,
            is_busy: Arc::clone(is_busy),
            paused_at: None,
        }
    }

    /// Returns `None` once the queue is closed and empty.
    pub(super) async fn next(&mut self) -> Option<Vec<T>> {
        pause(self.paused_at, INTERVAL).await;
        let mut items = Vec::new();
        let mut hints = Vec::new();
        let first_hint = async {
            let queue = self.hints.as_mut()?;
            pause(self.paused_at, HINT_INTERVAL).await;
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
        self.paused_at = (items.len() < ITEMS_MAX && (self.is_busy)()).then(Instant::now);
        (!items.is_empty()).then_some(items)
    }

    /// Discards the queued items.
    pub(super) fn clear(&mut self) {
        while self.items.try_recv().is_ok() {}
    }
}

async fn pause(since: Option<Instant>, interval: Duration) {
    if let Some(since) = since {
        sleep_until(since + interval).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc::channel;

    /// Queues a number of items and of hints at each time. Returns the time and size of each batch.
    async fn batches(is_busy: bool, arrivals: &'static [(u64, usize, usize)]) -> Vec<(u128, usize)> {
        let (items, item_queue) = channel(1_000);
        let (hints, hint_queue) = channel(1_000);
        let is_busy: IsBusy = Arc::new(move || is_busy);
        let mut batches = Batches::new(item_queue, Some(hint_queue), &is_busy);
        let began = Instant::now();
        tokio::spawn(async move {
            for &(at_ms, item_count, hint_count) in arrivals {
                sleep_until(began + Duration::from_millis(at_ms)).await;
                (0..item_count).for_each(|_| items.try_send(()).unwrap());
                (0..hint_count).for_each(|_| hints.try_send(()).unwrap());
            }
            tokio::time::sleep(2 * HINT_INTERVAL).await;
        });
        let mut taken = Vec::new();
        while let Some(batch) = batches.next().await {
            taken.push((began.elapsed().as_millis(), batch.len()));
        }
        taken
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_busy_node_spaces_batches_and_holds_hints() {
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
        assert_eq!(batches(true, arrivals).await, [(1, 1), (9, 2), (50, 2), (150, 1)]);
    }

    #[tokio::test(start_paused = true)]
    async fn no_pause_follows_a_full_batch() {
        assert_eq!(batches(true, &[(1, 300, 0)]).await, [(1, 256), (1, 44)]);
        assert_eq!(batches(true, &[(1, 0, 300)]).await, [(1, 256), (1, 44)]);
    }
}
