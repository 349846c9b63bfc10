//! Passes the times of a database's newly queued rows from its journal to the readers of those queues.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use tim_core::journal::{Queue, Reader, Update};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    pub(crate) journal: Reader,
    /// When the last read of the journal began.
    pub(crate) read_at: Option<Instant>,
    subscribers: Vec<(Queue, Weak<AtomicI64>)>,
}

impl Arrivals {
    /// Keeps `earliest` at or below the time of each row that the queue gains. A new subscriber may have
    /// missed any.
    pub(crate) fn subscribe(&mut self, queue: Queue, earliest: &Arc<AtomicI64>) {
        let subscriber = Arc::downgrade(earliest);
        self.subscribers.retain(|(_, known)| known.strong_count() > 0);
        if !self
            .subscribers
            .iter()
            .any(|(of, known)| *of == queue && known.ptr_eq(&subscriber))
        {
            earliest.store(i64::MIN, Ordering::SeqCst);
            self.subscribers.push((queue, subscriber));
        }
    }

    pub(crate) fn publish(&self, update: &Update) {
        for (queue, subscriber) in &self.subscribers {
            let time = match update {
                Update::Changed(record) => record.queued.get(queue).copied(),
                Update::Reset => Some(i64::MIN),
            };
            if let (Some(time), Some(earliest)) = (time, subscriber.upgrade()) {
                earliest.fetch_min(time, Ordering::SeqCst);
            }
        }
    }
}
