//! The events that have been read for one bot, and that its endpoint has yet to accept. They hold no content.

use crate::webhooks::request::CONTENT_BYTES_PER_REQUEST_MAX;
use serde_json::Value;
use std::collections::HashMap;
use tim_core::conversation::Entry;
use tim_core::id::{ConversationId, MessageKey, Seq};
use tim_core::time::Moment;
use tim_core::webhook::Step;

/// No further entries are read while this many events wait.
const EVENTS_MAX: usize = 1_000;
/// A deferred event holds its conversation's cursor back, so it is dropped after this time.
const DEFERRED_MS_MAX: u64 = 10 * 60 * 1_000;

/// One event.
#[derive(Clone)]
pub(super) struct Queued {
    /// Its place in the order of delivery.
    pub(super) position: u64,
    /// Where its entry is stored.
    pub(super) place: (ConversationId, Seq),
    pub(super) key: MessageKey,
    pub(super) event: Value,
    /// The size of its entry.
    bytes: usize,
    deferred_since: Option<Moment>,
}

#[derive(Default)]
pub(super) struct Backlog {
    events: Vec<Queued>,
    /// The latest position.
    position: u64,
    /// The last entry that has been read, for each conversation whose cursor may be behind it.
    pub(super) read: HashMap<ConversationId, Seq>,
}

impl Backlog {
    pub(super) fn is_full(&self) -> bool {
        self.events.len() >= EVENTS_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub(super) fn push(&mut self, conversation: ConversationId, entry: &Entry, event: Value) {
        self.position += 1;
        self.events.push(Queued {
            position: self.position,
            place: (conversation, entry.seq),
            key: entry.key,
            event,
            bytes: entry.body.len(),
            deferred_since: None,
        });
    }

    /// Returns how far a conversation's cursor may advance: over all entries that have been read, but not
    /// over a waiting event.
    pub(super) fn settled(&self, conversation: &ConversationId) -> Seq {
        let read = self.read.get(conversation).copied().unwrap_or_default();
        let waiting = self.events.iter().filter(|one| one.place.0 == *conversation);
        waiting.fold(read, |settled, one| {
            settled.min(Seq(one.place.1.0.saturating_sub(1)))
        })
    }

    /// Returns the events for the request of a step.
    pub(super) fn select(&self, step: Step<u64>) -> Vec<Queued> {
        let range = step.after.map_or(0, |after| after + 1)..=step.until.unwrap_or(u64::MAX);
        let mut batch = Vec::new();
        let mut bytes = 0;
        for one in self.events.iter().filter(|one| range.contains(&one.position)) {
            bytes += one.bytes;
            if batch.len() >= step.limit as usize
                || (bytes > CONTENT_BYTES_PER_REQUEST_MAX && !batch.is_empty())
            {
                break;
            }
            batch.push(one.clone());
        }
        batch
    }

    /// Removes the accepted events from the position `first` to `last`.
    pub(super) fn remove(&mut self, first: u64, last: u64) {
        self.events.retain(|one| !(first..=last).contains(&one.position));
    }

    /// Notes that the events up to a position are deferred. Drops those that have been for too long, and
    /// returns their number.
    pub(super) fn expire(&mut self, deferred: u64, now: Moment) -> usize {
        let before = self.events.len();
        self.events.retain_mut(|one| {
            one.position > deferred || now.since_ms(*one.deferred_since.get_or_insert(now)) < DEFERRED_MS_MAX
        });
        before - self.events.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::conversation::EntryKind;
    use tim_core::id::{AccountId, DeviceClass};
    use tim_core::placement;
    use tim_core::webhook::Kind;

    /// Returns a backlog with events for the entries 11 to 13 of a conversation that has been read up to 15.
    fn three_events(bytes: usize) -> (Backlog, ConversationId) {
        let sender = AccountId::new("alice").unwrap();
        let mut backlog = Backlog::default();
        let conversation = placement::system_conversation(&sender);
        for seq in 11..=13 {
            let entry = Entry {
                seq: Seq(seq),
                mid: None,
                kind: EntryKind::Message,
                key: MessageKey([0; 16]),
                sender: sender.clone(),
                sender_class: DeviceClass(0),
                client_id: None,
                timestamp_ns: 0,
                audience: Vec::new(),
                body: vec![0_u8; bytes].into(),
            };
            backlog.push(conversation, &entry, Value::Null);
        }
        backlog.read.insert(conversation, Seq(15));
        (backlog, conversation)
    }

    #[test]
    fn cursor_waits_for_a_deferred_event_until_it_expires() {
        let (mut backlog, conversation) = three_events(1);
        backlog.remove(1, 1);
        backlog.remove(3, 3);
        assert_eq!(backlog.expire(1, Moment(0)), 0);
        let outage = Moment(5 * DEFERRED_MS_MAX);
        assert_eq!(
            (backlog.expire(2, outage), backlog.settled(&conversation)),
            (0, Seq(11))
        );
        let later = outage.plus_ms(DEFERRED_MS_MAX);
        assert_eq!(
            (backlog.expire(2, later), backlog.settled(&conversation)),
            (1, Seq(15))
        );
    }

    #[test]
    fn request_is_limited_by_range_count_and_size() {
        let select = |bytes: usize, after: Option<u64>, until: Option<u64>, limit: u32| {
            let step = Step {
                kind: Kind::Head,
                after,
                until,
                limit,
            };
            Vec::from_iter(three_events(bytes).0.select(step).iter().map(|one| one.position))
        };
        assert_eq!(select(1, None, None, 2), [1, 2]);
        assert_eq!(select(1, Some(1), Some(2), 9), [2]);
        assert_eq!(select(CONTENT_BYTES_PER_REQUEST_MAX + 1, Some(1), None, 9), [2]);
    }
}
