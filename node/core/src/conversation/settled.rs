//! Notices that one class of an account's devices has been told of, so that another need not tell its owner again.
//!
//! A class of devices misses no message, whatever the others have read. A notice is different: "you are friends now" asks for
//! nothing, and a client that comes once a week would show one after the other, some of them untrue since. Who is a friend and
//! which rooms there are every client asks at login. What wants an answer is told to each class, as nobody can ask for it.

use crate::conversation::{Entry, EntryKind, MemberCursor, Relations, Side};
use crate::id::{AccountId, DeviceClass, Seq};

/// What of a conversation's notices a class of devices is not told when it logs in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SettledNotices {
    /// The furthest that another class of the account has confirmed.
    until: Seq,
    /// Of the two accounts of a direct conversation.
    relations: Relations,
}

impl SettledNotices {
    /// As the cursors of a conversation's members and the relations of its accounts stand.
    #[must_use]
    pub fn of(
        cursors: &[MemberCursor],
        account: &AccountId,
        class: DeviceClass,
        relations: Relations,
    ) -> Self {
        let others = cursors
            .iter()
            .filter(|cursor| cursor.account == *account && cursor.class != class);
        Self {
            until: others.map(|cursor| cursor.cursor).max().unwrap_or_default(),
            relations,
        }
    }

    /// Whether an entry is a notice that the account need not be told again.
    #[must_use]
    pub fn covers(&self, account: &AccountId, entry: &Entry) -> bool {
        let is_settled = match entry.kind {
            // Another request may be open since, of the account itself.
            EntryKind::FriendRequest => !self.relations.waits(Side::of(&entry.sender, account)),
            // Whether it was answered the room's members say; who reads for a session leaves it out then.
            EntryKind::RoomApplied => false,
            kind => kind.notice_type().is_some(),
        };
        is_settled && entry.seq <= self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conversation::Relation;
    use crate::fixture::account;
    use crate::id::MessageKey;

    fn entry(seq: u64, kind: EntryKind) -> Entry {
        Entry {
            seq: Seq(seq),
            mid: None,
            kind,
            key: MessageKey([1; 16]),
            sender: account("peer"),
            sender_class: DeviceClass(1),
            client_id: None,
            timestamp_ns: 1,
            audience: Vec::new(),
            body: bytes::Bytes::new(),
        }
    }

    #[test]
    fn notices_that_another_class_has_confirmed_are_settled_but_no_message_and_no_open_request() {
        let cursor = |name, class, cursor| MemberCursor {
            account: account(name),
            class: DeviceClass(class),
            cursor: Seq(cursor),
        };
        let cursors = [cursor("me", 1, 4), cursor("me", 2, 9), cursor("peer", 1, 20)];
        let of =
            |class, relations| SettledNotices::of(&cursors, &account("me"), DeviceClass(class), relations);
        let settled = of(1, Relations::FRIENDS);
        for (seq, kind, is_covered) in [
            (9, EntryKind::FriendAccepted, true),
            (9, EntryKind::FriendRequest, true),
            (9, EntryKind::RoomPulled, true),
            (9, EntryKind::RoomApplied, false),
            (9, EntryKind::Message, false),
            (9, EntryKind::System, false),
            (9, EntryKind::Revoke, false),
            (10, EntryKind::FriendAccepted, false),
        ] {
            assert_eq!(
                settled.covers(&account("me"), &entry(seq, kind)),
                is_covered,
                "{seq} {kind:?}"
            );
        }
        let covers = |settled: SettledNotices, kind| settled.covers(&account("me"), &entry(5, kind));
        assert!(!covers(of(2, Relations::FRIENDS), EntryKind::FriendRemoved));
        let asked_by = |name| {
            let (one, other) = if name == "me" {
                ("me", "peer")
            } else {
                ("peer", "me")
            };
            let side = Side::of(&account(one), &account(other));
            of(1, Relations::default().with(side, Relation::Added))
        };
        assert!(!covers(asked_by("peer"), EntryKind::FriendRequest));
        assert!(covers(asked_by("peer"), EntryKind::FriendRemoved));
        assert!(
            covers(asked_by("me"), EntryKind::FriendRequest),
            "an old one of the peer"
        );
    }
}
