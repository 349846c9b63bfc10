//! Passes a room's messages to the checker, and times their deliveries.

use super::measured::Times;
use std::time::Duration;
use tim_checker::Stream;

/// The member that writes.
const SENDER: usize = 0;

/// State shared by all members of a room. An absent `mid` counts as 0, so it must be absent for all members
/// or none.
#[derive(Debug)]
pub(super) struct RoomLane {
    pub(super) stream: Stream,
    members: usize,
    /// The number of members that each message has reached.
    arrivals: Vec<usize>,
    /// Latency of each delivery.
    pub(super) delivery: Times,
    /// Latency of each message's last delivery.
    pub(super) last: Times,
}

impl RoomLane {
    /// `members` counts the online members.
    pub(super) fn new(members: usize) -> Self {
        Self {
            stream: Stream::new(members),
            members,
            arrivals: Vec::new(),
            delivery: Times::new(),
            last: Times::new(),
        }
    }

    /// Records an acknowledgement, which also counts as a delivery to the sender. Returns whether that is the
    /// first.
    pub(super) fn stored(&mut self, sequence: u64, mid: Option<i64>) -> bool {
        let mid = mid.or(Some(0));
        self.stream.stored(sequence, mid);
        // Acknowledgements that complete together are polled in any order.
        self.stream.delivered_in_any_order(SENDER, sequence, mid)
    }

    /// Records a delivery, and returns whether it is the first to this member.
    pub(super) fn delivered(&mut self, member: usize, sequence: u64, mid: Option<i64>) -> bool {
        self.stream.delivered(member, sequence, mid.or(Some(0)))
    }

    /// Times the first delivery to one more member, `after` the message was sent.
    pub(super) fn arrived(&mut self, sequence: u64, after: Duration) {
        let place = usize::try_from(sequence).unwrap_or(usize::MAX);
        if self.arrivals.len() <= place {
            self.arrivals.resize(place.saturating_add(1), 0);
        }
        self.delivery.record(after);
        if let Some(arrivals) = self.arrivals.get_mut(place) {
            *arrivals += 1;
            if *arrivals == self.members {
                self.last.record(after);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acknowledgement_order_is_not_checked() {
        let mut room = RoomLane::new(1);
        for (sequence, mid) in [(1, 2), (0, 1)] {
            assert!(room.stored(sequence, Some(mid)));
        }
        let found = room.stream.found();
        assert_eq!((found.stored, found.lost, found.reordered), (2, 0, 0));
    }

    #[test]
    fn delivery_without_the_acknowledged_mid_is_a_duplicate() {
        let mut room = RoomLane::new(2);
        room.stored(0, Some(1));
        room.delivered(1, 0, None);
        assert_eq!(room.stream.found().duplicated, 1);
    }

    #[test]
    fn last_delivery_is_timed_at_last_member() {
        let mut room = RoomLane::new(2);
        room.stored(0, Some(1));
        room.arrived(0, Duration::from_millis(1));
        assert!(!room.stream.is_complete());
        room.delivered(1, 0, Some(1));
        room.arrived(0, Duration::from_millis(5));
        assert!(room.stream.is_complete());
        let last = room.last.percentiles().unwrap();
        assert!(last.count == 1 && (last.max_milliseconds - 5.0).abs() < 0.1);
    }
}
