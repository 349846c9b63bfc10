//! Checks that every acknowledged message arrived exactly once and in order. Independent of the client and the
//! workloads: it sees only sequence numbers and message IDs.

use std::collections::{BTreeSet, HashMap};

/// The messages that one account sent to another.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// The `mid` of each acknowledged message, by sequence number.
    stored: HashMap<u64, Option<i64>>,
    /// The `mid` of each delivered message, by sequence number.
    delivered: HashMap<u64, Option<i64>>,
    /// Acknowledged but not delivered yet. Maintained incrementally, because it is read during the run.
    awaited: BTreeSet<u64>,
    highest_stored: Option<u64>,
    highest_delivered: Option<u64>,
    reconnected: bool,
    counts: Counts,
}

#[derive(Debug, Default, Clone, Copy)]
struct Counts {
    duplicated: u64,
    reordered: u64,
    redelivered: u64,
    renumbered: u64,
    unacknowledged: u64,
}

/// The results of the checks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// Acknowledged.
    pub(super) stored: u64,
    /// Delivered at least once.
    pub(super) delivered: u64,
    /// Acknowledged and never delivered.
    pub(super) lost: u64,
    /// Delivered twice on one connection, or with two different `mid`s.
    pub(super) duplicated: u64,
    /// Delivered after one that was sent later.
    pub(super) reordered: u64,
    /// Delivered again with the same `mid` after a reconnect. Allowed, because the confirmation may not have been
    /// durable.
    pub(super) redelivered: u64,
    /// Delivered without an acknowledgement, whose echo was lost with a connection.
    pub(super) unacknowledged: u64,
}

impl Lane {
    /// Records an acknowledgement.
    pub(super) fn stored(&mut self, sequence: u64, mid: Option<i64>) {
        let is_first = self.stored.insert(sequence, mid).is_none();
        if is_first && self.delivered.contains_key(&sequence) {
            self.counts.unacknowledged -= 1;
        } else if is_first {
            self.awaited.insert(sequence);
        }
        self.highest_stored = self.highest_stored.max(Some(sequence));
        self.compare_numbers(sequence);
    }

    /// Records a delivery.
    pub(super) fn delivered(&mut self, sequence: u64, mid: Option<i64>) {
        if let Some(before) = self.delivered.get(&sequence) {
            if *before == mid && self.reconnected {
                self.counts.redelivered += 1;
            } else {
                self.counts.duplicated += 1;
            }
            return;
        }
        self.delivered.insert(sequence, mid);
        if self.stored.contains_key(&sequence) {
            self.awaited.remove(&sequence);
        } else {
            self.counts.unacknowledged += 1;
        }
        match self.highest_delivered {
            Some(highest) if sequence < highest => self.counts.reordered += 1,
            _ => self.highest_delivered = Some(sequence),
        }
        self.compare_numbers(sequence);
    }

    /// Records that the receiver has reconnected.
    pub(super) fn reconnected(&mut self) {
        self.reconnected = true;
    }

    /// Returns whether every acknowledged message has arrived.
    pub(super) fn is_complete(&self) -> bool {
        self.awaited.is_empty()
    }

    pub(super) fn n_delivered(&self) -> usize {
        self.delivered.len()
    }

    /// Returns the highest acknowledged sequence number.
    pub(super) fn highest_stored(&self) -> Option<u64> {
        self.highest_stored
    }

    /// Counts the acknowledged messages up to `sequence` that have not arrived.
    pub(super) fn n_missing_up_to(&self, sequence: u64) -> usize {
        self.awaited.range(..=sequence).count()
    }

    /// Checks that sender and receiver saw the same `mid` for a message.
    fn compare_numbers(&mut self, sequence: u64) {
        if let (Some(Some(stored)), Some(Some(delivered))) =
            (self.stored.get(&sequence), self.delivered.get(&sequence))
            && stored != delivered
        {
            self.counts.renumbered += 1;
        }
    }

    pub(super) fn found(&self) -> Findings {
        let count = |number: usize| u64::try_from(number).unwrap_or(u64::MAX);
        Findings {
            stored: count(self.stored.len()),
            delivered: count(self.delivered.len()),
            lost: count(self.awaited.len()),
            duplicated: self.counts.duplicated + self.counts.renumbered,
            reordered: self.counts.reordered,
            redelivered: self.counts.redelivered,
            unacknowledged: self.counts.unacknowledged,
        }
    }
}

impl Findings {
    pub(super) fn add(&mut self, other: Self) {
        self.stored += other.stored;
        self.delivered += other.delivered;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.reordered += other.reordered;
        self.redelivered += other.redelivered;
        self.unacknowledged += other.unacknowledged;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lane(stored: &[u64], delivered: &[u64]) -> Findings {
        let mut lane = Lane::default();
        for sequence in stored {
            lane.stored(*sequence, Some(i64::try_from(*sequence).unwrap()));
        }
        for sequence in delivered {
            lane.delivered(*sequence, Some(i64::try_from(*sequence).unwrap()));
        }
        lane.found()
    }

    #[test]
    fn correct_delivery_has_no_findings() {
        let found = lane(&[0, 1, 2], &[0, 1, 2]);
        assert_eq!((found.lost, found.duplicated, found.reordered), (0, 0, 0));
        assert_eq!((found.stored, found.delivered), (3, 3));
    }

    #[test]
    fn each_fault_is_found() {
        assert_eq!(lane(&[0, 1, 2], &[0, 2]).lost, 1);
        assert_eq!(lane(&[0, 1], &[0, 0, 1]).duplicated, 1);
        assert_eq!(lane(&[0, 1, 2], &[0, 2, 1]).reordered, 1);
        assert_eq!(lane(&[0], &[0, 1]).unacknowledged, 1);
    }

    #[test]
    fn missing_messages_are_distinguished_from_in_flight_ones() {
        let mut lane = Lane::default();
        assert_eq!(lane.highest_stored(), None);
        for sequence in 0..4 {
            lane.stored(sequence, None);
        }
        lane.delivered(0, None);
        assert_eq!(
            (
                lane.highest_stored(),
                lane.n_missing_up_to(2),
                lane.n_missing_up_to(0)
            ),
            (Some(3), 2, 0)
        );
    }

    #[test]
    fn redelivery_needs_reconnect_and_same_mid() {
        let mut lane = Lane::default();
        lane.stored(0, Some(7));
        lane.delivered(0, Some(7));
        lane.reconnected();
        lane.delivered(0, Some(7));
        assert_eq!((lane.found().redelivered, lane.found().duplicated), (1, 0));
        lane.delivered(0, Some(8));
        assert_eq!(lane.found().duplicated, 1, "stored twice");
    }

    #[test]
    fn two_mids_for_one_message_count_as_duplicate() {
        let mut lane = Lane::default();
        lane.stored(0, Some(7));
        lane.delivered(0, Some(8));
        assert_eq!(lane.found().duplicated, 1);
    }
}
