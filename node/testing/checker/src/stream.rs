//! Checks that every acknowledged message reaches every receiver once and in order.

use crate::mids::Mids;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// Counts of messages. All but `stored` count a message once per receiver.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Findings {
    /// Acknowledged.
    pub stored: u64,
    /// Delivered at least once.
    pub delivered: u64,
    /// Acknowledged and not delivered.
    pub lost: u64,
    /// Delivered again without a reconnect, or seen with two different `mid`s.
    pub duplicated: u64,
    /// Delivered after a later one.
    pub reordered: u64,
    /// Delivered again with the same `mid` after a reconnect. Allowed, because the confirmation may not have
    /// been durable.
    pub redelivered: u64,
    /// Delivered without an acknowledgement. Allowed, because the echo may have been lost with a connection.
    pub unacknowledged: u64,
}

impl Findings {
    /// Adds the counts of `other`.
    pub fn add(&mut self, other: Self) {
        self.stored += other.stored;
        self.delivered += other.delivered;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.redelivered += other.redelivered;
        self.unacknowledged += other.unacknowledged;
    }
}

/// Messages that must arrive in the order of their sequence numbers. A delivery may be recorded before its
/// acknowledgement. The counts are kept current, so reading them during a run is cheap.
#[derive(Debug)]
pub struct Stream {
    stored: Mids,
    highest_stored: Option<u64>,
    /// The number of receivers that each acknowledged message has yet to reach, if any.
    awaited: BTreeMap<u64, u64>,
    receivers: Vec<Receiver>,
    found: Findings,
}

#[derive(Debug, Default, Clone)]
struct Receiver {
    delivered: Mids,
    highest: u64,
    has_reconnected: bool,
}

impl Stream {
    /// Receivers are numbered from 0. The methods panic for any other number.
    pub fn new(n_receivers: usize) -> Self {
        Self {
            stored: Mids::default(),
            highest_stored: None,
            awaited: BTreeMap::new(),
            receivers: vec![Receiver::default(); n_receivers],
            found: Findings::default(),
        }
    }

    /// Records a message's first acknowledgement.
    pub fn stored(&mut self, sequence: u64, mid: Option<i64>) {
        if self.stored.get(sequence).is_some() {
            return;
        }
        self.stored.insert(sequence, mid);
        self.highest_stored = self.highest_stored.max(Some(sequence));
        self.found.stored += 1;
        let mut n_awaited = 0;
        for receiver in &self.receivers {
            if let Some(delivered) = receiver.delivered.get(sequence) {
                self.found.unacknowledged -= 1;
                self.found.duplicated += u64::from(differ(mid, delivered));
            } else {
                n_awaited += 1;
            }
        }
        if n_awaited > 0 {
            self.found.lost += n_awaited;
            self.awaited.insert(sequence, n_awaited);
        }
    }

    /// Records a delivery, and returns whether it is the message's first to this receiver.
    pub fn delivered(&mut self, receiver: usize, sequence: u64, mid: Option<i64>) -> bool {
        let is_first = self.delivered_in_any_order(receiver, sequence, mid);
        if is_first {
            let highest = &mut self.receivers[receiver].highest;
            self.found.reordered += u64::from(sequence < *highest);
            *highest = sequence.max(*highest);
        }
        is_first
    }

    /// As [`Stream::delivered`], for a caller that cannot observe the order of arrival.
    pub fn delivered_in_any_order(&mut self, receiver: usize, sequence: u64, mid: Option<i64>) -> bool {
        let receiver = &mut self.receivers[receiver];
        if let Some(first) = receiver.delivered.get(sequence) {
            if first == mid && receiver.has_reconnected {
                self.found.redelivered += 1;
            } else {
                self.found.duplicated += 1;
            }
            return false;
        }
        receiver.delivered.insert(sequence, mid);
        self.found.delivered += 1;
        if let Entry::Occupied(mut awaited) = self.awaited.entry(sequence) {
            self.found.lost -= 1;
            self.found.duplicated += u64::from(differ(self.stored.get(sequence).flatten(), mid));
            *awaited.get_mut() -= 1;
            if *awaited.get() == 0 {
                awaited.remove();
            }
        } else {
            self.found.unacknowledged += 1;
        }
        true
    }

    /// Records that a receiver has reconnected, which allows redeliveries from now on.
    pub fn reconnected(&mut self, receiver: usize) {
        self.receivers[receiver].has_reconnected = true;
    }

    /// Returns the counts so far. Messages in flight count as lost.
    pub fn found(&self) -> Findings {
        self.found
    }

    /// Returns whether every acknowledged message has reached every receiver.
    pub fn is_complete(&self) -> bool {
        self.awaited.is_empty()
    }

    /// Returns the highest acknowledged sequence number.
    pub fn highest_stored(&self) -> Option<u64> {
        self.highest_stored
    }

    /// Counts the acknowledged messages up to `sequence` that have not reached every receiver.
    pub fn n_missing_up_to(&self, sequence: u64) -> usize {
        self.awaited.range(..=sequence).count()
    }

    pub(crate) fn is_missing(&self, sequence: u64) -> bool {
        self.awaited.contains_key(&sequence)
    }
}

/// Returns whether sender and receiver both saw a `mid`, and not the same one.
fn differ(stored: Option<i64>, delivered: Option<i64>) -> bool {
    stored.is_some() && delivered.is_some() && stored != delivered
}
