//! The oldest unconfirmed delivery of each session, for the metric `tim.undelivered.age`.

use parking_lot::Mutex;
use std::collections::HashMap;
use tim_core::id::SessionId;
use tim_core::time::Moment;

/// Shards, so that sessions seldom contend for a lock.
const SHARDS: usize = 32;

/// Holds only sessions with unconfirmed deliveries.
#[derive(Debug, Default)]
pub struct Unconfirmed([Mutex<HashMap<SessionId, Moment>>; SHARDS]);

impl Unconfirmed {
    /// Records when a session's oldest unconfirmed delivery was first sent.
    pub fn set(&self, session: SessionId, oldest: Option<Moment>) {
        let index = usize::try_from(session.0 % SHARDS as u64).unwrap_or(0);
        let mut shard = self.0[index].lock();
        match oldest {
            Some(oldest) => shard.insert(session, oldest),
            None => shard.remove(&session),
        };
    }

    /// Returns the age of the oldest delivery in seconds, or 0 if all are confirmed.
    pub fn age_seconds(&self, now: Moment) -> f64 {
        let oldest = self
            .0
            .iter()
            .filter_map(|shard| shard.lock().values().copied().min())
            .min();
        oldest.map_or(0, |oldest| now.since_ms(oldest)) as f64 / 1_000.0
    }
}
