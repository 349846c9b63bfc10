//! The requests that wait for a read of one journal.

use crate::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::time::Moment;
use tokio::sync::{Notify, oneshot};

/// A request wakes once, when the last of its journals drops this.
pub(super) type Waiter = Arc<oneshot::Sender<()>>;

#[derive(Default)]
struct State {
    /// By the earliest start of their read. An earlier read leaves them waiting, so that it does not split
    /// their batch.
    waiters: BTreeMap<Moment, Vec<Waiter>>,
    is_stalled: bool,
}

#[derive(Default)]
pub(super) struct Demand {
    state: Mutex<State>,
    sooner: Notify,
}

impl Demand {
    pub(super) fn add(&self, due: Moment, waiter: &Waiter) {
        let mut state = self.state.lock();
        if state.is_stalled {
            return;
        }
        if state.waiters.keys().next().is_none_or(|first| due < *first) {
            self.sooner.notify_one();
        }
        state.waiters.entry(due).or_default().push(Arc::clone(waiter));
    }

    /// No request waits for a stalled journal.
    pub(super) fn set_stalled(&self, is_stalled: bool) {
        let mut state = self.state.lock();
        state.is_stalled = is_stalled;
        if is_stalled {
            state.waiters.clear();
        }
    }

    /// Waits until a read is due, at the latest until `poll_at`, and returns the requests that it serves.
    pub(super) async fn next(&self, poll_at: Moment) -> Vec<Waiter> {
        loop {
            let left_ms = {
                let mut state = self.state.lock();
                let now = clock::now();
                let due = state
                    .waiters
                    .keys()
                    .next()
                    .map_or(poll_at, |first| poll_at.min(*first));
                if due <= now {
                    let later = state.waiters.split_off(&now.plus_ms(1));
                    return std::mem::replace(&mut state.waiters, later)
                        .into_values()
                        .flatten()
                        .collect();
                }
                due.since_ms(now)
            };
            let _ = tokio::time::timeout(Duration::from_millis(left_ms), self.sooner.notified()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn read_serves_only_the_due_requests_and_a_stall_releases_all() {
        let demand = Demand::default();
        let waiter = Arc::new(oneshot::channel().0);
        let now = Moment(0);
        let never = Moment(u64::MAX);
        for due in [never, now, now] {
            demand.add(due, &waiter);
        }
        assert_eq!(demand.next(never).await.len(), 2);
        assert!(demand.next(now).await.is_empty());
        assert_eq!(Arc::strong_count(&waiter), 2);

        demand.set_stalled(true);
        demand.add(now, &waiter);
        assert_eq!(Arc::strong_count(&waiter), 1);
        demand.set_stalled(false);
        demand.add(now, &waiter);
        assert_eq!(demand.next(never).await.len(), 1);
    }
}
