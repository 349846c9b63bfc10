//! Where the slow messages of one shard have waited. Every message leaves only its time of arrival here.

use crate::databases::Databases;
use std::collections::HashMap;
use std::time::Duration;
use tim_core::id::{ConversationId, DatabaseName, MessageKey, NodeName};
use tim_core::placement;
use tim_telemetry::slow;
use tim_telemetry::waits::{self, Cause, Wait};
use tokio::task;
use tokio::time::Instant;

/// A message without a response after this long has lost its sender, or was refused by this home.
const KEPT: Duration = Duration::from_secs(120);
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);
/// Most messages in flight. Further ones get no explanation.
const MESSAGES_MAX: usize = 65_536;
/// Most messages per second that get an explanation although their time in the shard is not slow by itself.
/// On a saturated node, every message is such a one, and hardly any is recorded.
const BORDERLINE_MAX: u32 = 32;

#[derive(Debug)]
struct Arrival {
    at: Instant,
    conversation: ConversationId,
    /// The first other node that it was sent to.
    home: Option<NodeName>,
}

#[derive(Debug)]
pub(super) struct Delays {
    arrivals: HashMap<MessageKey, Arrival>,
    /// When the shard began its current turn.
    now: Instant,
    /// When a fence last refused a statement.
    fenced: Option<Instant>,
    swept: Instant,
    /// When the current second of [`BORDERLINE_MAX`] began, and its count.
    borderline: (Instant, u32),
}

impl Delays {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self {
            arrivals: HashMap::new(),
            now,
            fenced: None,
            swept: now,
            borderline: (now, 0),
        }
    }

    pub(super) fn begin_turn(&mut self, databases: &Databases) {
        let now = Instant::now();
        self.now = now;
        if now.duration_since(self.swept) >= SWEEP_INTERVAL {
            self.swept = now;
            self.arrivals
                .retain(|_, arrival| now.duration_since(arrival.at) < KEPT);
            self.arrivals.shrink_to(1_024);
            for key in waits::sweep() {
                self.explain_abandoned(MessageKey(key), databases);
            }
        }
    }

    pub(super) fn turn_began(&self) -> Instant {
        self.now
    }

    pub(super) fn arrived(&mut self, key: MessageKey, conversation: ConversationId) {
        if self.arrivals.len() < MESSAGES_MAX {
            self.arrivals.entry(key).or_insert(Arrival {
                at: self.now,
                conversation,
                home: None,
            });
        }
    }

    pub(super) fn sent(&mut self, key: MessageKey, to: &NodeName) {
        if let Some(arrival) = self.arrivals.get_mut(&key) {
            arrival.home.get_or_insert_with(|| to.clone());
        }
    }

    pub(super) fn fenced(&mut self) {
        self.fenced = Some(self.now);
    }

    fn admits_borderline(&mut self) -> bool {
        let (began, count) = &mut self.borderline;
        if self.now >= *began + Duration::from_secs(1) {
            (*began, *count) = (self.now, 0);
        }
        *count = count.saturating_add(1);
        *count <= BORDERLINE_MAX
    }

    /// Files the waits of a message that leaves the shard, if it was slow.
    pub(super) fn left(&mut self, key: MessageKey, databases: &Databases) {
        let Some(arrival) = self.arrivals.remove(&key) else {
            return;
        };
        let took = self.now.duration_since(arrival.at);
        let is_slow = slow::is_worth_explaining(took) && (slow::is_slow(took) || self.admits_borderline());
        if is_slow || waits::is_awaited(key.0) {
            self.explain(key, &arrival, databases);
        }
    }

    /// Files the waits of a message so far, if its sender has left. Such a message gets no outcome.
    pub(super) fn explain_abandoned(&self, key: MessageKey, databases: &Databases) {
        if waits::is_awaited(key.0)
            && let Some(arrival) = self.arrivals.get(&key)
        {
            self.explain(key, arrival, databases);
        }
    }

    fn explain(&self, key: MessageKey, arrival: &Arrival, databases: &Databases) {
        let at = arrival.at;
        waits::attach(key.0, || {
            if let Some(home) = &arrival.home {
                return vec![Wait::new(Cause::Peer, home.as_str(), at, self.now)];
            }
            // The shard's statements in that database are the message's own, or those that it has queued
            // behind.
            let (database, _) = databases.place_slot(placement::slot(&arrival.conversation.0));
            let mut found = waits::of_task(at);
            found.retain(|wait| wait.place == database.as_str());
            found.extend(databases.outages(&database, at));
            let has_met_fence = self.fenced.is_some_and(|fenced| fenced >= at);
            let rest = if has_met_fence {
                Cause::Cutover
            } else {
                Cause::Queue
            };
            found.push(Wait::new(rest, database.as_str(), at, self.now));
            found
        });
        waits::complete(key.0);
    }
}

/// Files the waits of a task under the shard that has spawned it.
#[derive(Debug, Clone, Copy)]
pub(super) struct ForShard {
    shard: Option<task::Id>,
    since: Instant,
}

impl ForShard {
    /// Call it in the shard's task.
    pub(super) fn begin() -> Self {
        Self {
            shard: task::try_id(),
            since: Instant::now(),
        }
    }

    /// Call it in the spawned task, before the shard learns the result.
    pub(super) fn end(self, database: &DatabaseName) {
        if let Some(shard) = self.shard
            && self.since.elapsed() >= waits::WAIT_MIN
        {
            // This covers whatever the more specific waits of the task leave out.
            waits::note(Cause::Database, database.as_str(), self.since, Instant::now());
            waits::hand_over(shard);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn borderline_messages_are_explained_at_a_limited_rate() {
        let mut delays = Delays::new();
        let mut admitted = 0;
        for _ in 0..3_000 {
            admitted += u32::from(delays.admits_borderline());
            delays.now += Duration::from_millis(1);
        }
        assert_eq!(admitted, 3 * BORDERLINE_MAX);
    }
}
