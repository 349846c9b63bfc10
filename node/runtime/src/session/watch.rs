//! The filter that a session's `watch` request puts on `typing` and `read` events.
//!
//! It compares hashes, which keep a session small. A collision only passes an event that the session would
//! receive without `watch`.

use smallvec::SmallVec;
use std::num::NonZeroU32;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_wire::extension::{TimEvent, event};

fn hash(id: &str) -> NonZeroU32 {
    NonZeroU32::new(placement::hash(id.as_bytes()) as u32).unwrap_or(NonZeroU32::MIN)
}

/// A session's account, and the room that its app shows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Watch {
    account: NonZeroU32,
    room: Option<NonZeroU32>,
}

impl Watch {
    pub(super) fn new(account: &AccountId, room: Option<&RoomId>) -> Self {
        Self {
            account: hash(account.as_str()),
            room: room.map(|room| hash(room.as_str())),
        }
    }

    pub(super) fn passes(self, activity: &RoomActivity) -> bool {
        self.room == Some(activity.room) || activity.accounts.contains(&self.account)
    }
}

/// The room of a `typing` or `read` event, and the accounts that type or read.
#[derive(Debug)]
pub(super) struct RoomActivity {
    room: NonZeroU32,
    accounts: SmallVec<[NonZeroU32; 4]>,
}

impl RoomActivity {
    /// Returns `None` for an event that no [`Watch`] filters.
    pub(super) fn of(event: &TimEvent) -> Option<Self> {
        if ![event::TYPING, event::READ].contains(&event.kind.as_str()) {
            return None;
        }
        let room = hash(event.room.as_deref()?);
        let readers = event.receipts.iter().flatten().map(|receipt| &receipt.account);
        let accounts = readers.chain(&event.account).map(|account| hash(account));
        Some(Self {
            room,
            accounts: accounts.collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::extension::TimReceipt;

    fn event_of(kind: &str, room: Option<&str>, account: &str) -> TimEvent {
        TimEvent {
            kind: kind.to_owned(),
            room: room.map(str::to_owned),
            account: Some(account.to_owned()),
            ..TimEvent::default()
        }
    }

    fn alice_receives(shown: Option<&str>, event: &TimEvent) -> bool {
        let shown = shown.map(|room| RoomId::new(room).unwrap());
        let watch = Watch::new(&AccountId::new("alice").unwrap(), shown.as_ref());
        RoomActivity::of(event).is_none_or(|activity| watch.passes(&activity))
    }

    #[test]
    fn only_typing_and_reads_in_other_rooms_are_filtered() {
        for kind in [event::TYPING, event::READ] {
            let in_room = event_of(kind, Some("one"), "bob");
            assert!(alice_receives(Some("one"), &in_room));
            assert!(!alice_receives(Some("two"), &in_room));
            assert!(!alice_receives(None, &in_room));
            assert!(alice_receives(None, &event_of(kind, None, "bob")));
        }
        for kind in [event::CHANGED, event::PINS] {
            assert!(alice_receives(None, &event_of(kind, Some("one"), "bob")));
        }
    }

    #[test]
    fn own_receipt_passes_alone_and_among_others() {
        let own = event_of(event::READ, Some("one"), "alice");
        assert!(alice_receives(None, &own));
        let merged = |readers: [&str; 2]| {
            let receipts = readers.map(|reader| TimReceipt {
                account: reader.to_owned(),
                mid: 1,
            });
            TimEvent {
                account: None,
                receipts: Some(receipts.to_vec()),
                ..own.clone()
            }
        };
        assert!(alice_receives(None, &merged(["bob", "alice"])));
        assert!(!alice_receives(None, &merged(["bob", "carol"])));
    }

    #[test]
    fn watch_adds_eight_bytes_to_a_session() {
        assert_eq!(size_of::<Option<Watch>>(), 8);
    }
}
