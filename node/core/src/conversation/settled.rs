//! Notices that one device class has acknowledged, so that the account's other classes can skip them.
//!
//! Every class receives every message, whatever the others have read. Notices are different: most need no
//! action, and a client that connects once a week would show a series of them, some outdated. Clients load
//! their friends and rooms at login anyway. Pending requests are still delivered to every class, because
//! clients cannot query them.

use crate::conversation::{Entry, EntryKind, MemberCursor, Relations, Side};
use crate::id::{AccountId, DeviceClass, Seq};

/// Selects the notices of a conversation that a device class skips at login.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SettledNotices {
    /// The furthest cursor of the account's other classes.
    until: Seq,
    /// The relations between the two accounts of a direct conversation.
    relations: Relations,
}

impl SettledNotices {
    /// Builds the filter from the conversation's current cursors and relations.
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

    /// Returns whether an entry is a notice that the account can skip.
    #[must_use]
    pub fn covers(&self, account: &AccountId, entry: &Entry) -> bool {
        let is_settled = match entry.kind {
            // Only the sender's request counts: the account may have sent a request of its own since.
            EntryKind::FriendRequest => !self.relations.waits(Side::of(&entry.sender, account)),
            // Only the member rows show whether it is still pending. The reader drops it if it is not.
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
    fn acknowledged_notices_are_skipped_but_not_messages_or_pending_requests() {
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
