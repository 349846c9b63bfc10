//! Merges the `read` events that a busy node holds for its sessions, whichever nodes have sent them.

use std::time::Duration;
use tim_core::id::SessionId;
use tim_wire::extension::{TimEvent, TimReceipt};

/// The longest that an event is held before it is posted.
pub(super) const HOLD: Duration = Duration::from_millis(250);
/// With this many held events, further ones are dropped.
pub(super) const HELD_MAX: usize = 10_000;

/// A `read` event and its recipients on this node.
#[derive(Debug)]
pub(super) struct HeldRead {
    pub(super) event: TimEvent,
    pub(super) sessions: Vec<SessionId>,
}

impl HeldRead {
    pub(super) fn new(event: TimEvent, sessions: impl Iterator<Item = SessionId>) -> Self {
        let mut sessions = Vec::from_iter(sessions);
        sessions.sort_unstable();
        Self { event, sessions }
    }
}

/// Merges a room's consecutive events that have the same recipients, so that no session sees a position that
/// was not sent to it. Each conversation's events keep their order.
pub(super) fn merge(mut held: Vec<HeldRead>) -> Vec<HeldRead> {
    held.sort_by(|one, other| one.event.room.cmp(&other.event.room));
    held.dedup_by(|later, kept| {
        let is_merged = kept.event.room.is_some()
            && kept.event.room == later.event.room
            && kept.sessions == later.sessions;
        if is_merged {
            move_receipts(&mut later.event, &mut kept.event);
        }
        is_merged
    });
    held
}

/// Keeps the highest position of each reader.
fn move_receipts(from: &mut TimEvent, to: &mut TimEvent) {
    let mut receipts = to.receipts.take().unwrap_or_default();
    let singles = [take_single(to), take_single(from)].into_iter().flatten();
    for receipt in singles.chain(from.receipts.take().unwrap_or_default()) {
        match receipts.iter_mut().find(|known| known.account == receipt.account) {
            Some(known) => known.mid = known.mid.max(receipt.mid),
            None => receipts.push(receipt),
        }
    }
    to.receipts = Some(receipts);
}

fn take_single(event: &mut TimEvent) -> Option<TimReceipt> {
    Some(TimReceipt {
        account: event.account.take()?,
        mid: event.mid.take()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(room: Option<&str>, reader: &str, mid: i64, sessions: &[u64]) -> HeldRead {
        let event = TimEvent {
            room: room.map(str::to_owned),
            account: Some(reader.to_owned()),
            mid: Some(mid),
            ..TimEvent::default()
        };
        HeldRead::new(event, sessions.iter().copied().map(SessionId))
    }

    /// Returns the positions in each merged event.
    fn merged(held: Vec<HeldRead>) -> Vec<String> {
        let positions = |mut held: HeldRead| {
            let receipts = take_single(&mut held.event).into_iter();
            let receipts = receipts.chain(held.event.receipts.unwrap_or_default());
            Vec::from_iter(receipts.map(|receipt| format!("{}{}", receipt.account, receipt.mid))).join(" ")
        };
        merge(held).into_iter().map(positions).collect()
    }

    #[test]
    fn room_gets_one_event_with_the_highest_position_of_each_reader() {
        let one = Some("one");
        let mut held = vec![read(one, "a", 5, &[1, 2]), read(Some("two"), "a", 9, &[1, 2])];
        held.extend(merge(vec![
            read(one, "b", 3, &[2, 1]),
            read(one, "a", 4, &[1, 2]),
        ]));
        held.push(read(one, "b", 6, &[1, 2]));
        assert_eq!(merged(held), ["a5 b6", "a9"]);
    }

    #[test]
    fn direct_events_and_those_with_other_recipients_stay_apart_and_in_order() {
        let held = vec![
            read(None, "a", 1, &[1]),
            read(None, "b", 2, &[1]),
            read(Some("one"), "a", 3, &[1, 2]),
            read(Some("one"), "a", 4, &[1]),
            read(Some("one"), "a", 5, &[1, 2]),
        ];
        assert_eq!(merged(held), ["a1", "b2", "a3", "a4", "a5"]);
    }
}
