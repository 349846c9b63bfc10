//! Rules for removing a deleted account from its conversations. The store applies them.
//!
//! | In a conversation | Result |
//! |---|---|
//! | Entries that the account sent, including edits and reactions | Anonymous tombstones, unless its messages are kept |
//! | Entries for the account alone (notices, responses to its join requests) | Tombstones |
//! | Entries for the account and others | Kept for the others |
//! | Messages that others sent | Kept |
//! | Its rank in a room | Removed. A room that it founded gets a new founder or is cancelled. |

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::conversation::{Entry, EntryKind, Room, RoomMember};
use crate::id::{AccountId, Seq};

/// What happens to the messages that a deleted account sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum SentMessages {
    /// They stay readable for their recipients, with the account's ID as the sender.
    Kept,
    /// Their content and sender are removed. They keep their `seq`s, so that a gap always means loss.
    Erased,
}

impl Entry {
    /// Returns the entry without a deleted account, or `None` if nothing changes. In a direct conversation
    /// (`is_room` is false), a notice is addressed to the account that did not cause it.
    #[must_use]
    pub fn without_account(&self, account: &AccountId, sent: SentMessages, is_room: bool) -> Option<Self> {
        if self.sender == *account {
            let stays = sent == SentMessages::Kept && self.kind.is_of_people();
            return (!stays).then(|| self.anonymous_tombstone());
        }
        if is_room {
            return self.without_audience(account);
        }
        self.kind.concerns_both_parties().then(|| self.erased())
    }

    /// Returns a tombstone that names no account.
    fn anonymous_tombstone(&self) -> Self {
        Self {
            sender: AccountId::system(),
            client_id: None,
            audience: Vec::new(),
            kind: EntryKind::Tombstone,
            body: Bytes::new(),
            ..self.clone()
        }
    }

    fn without_audience(&self, account: &AccountId) -> Option<Self> {
        let mut left = self.clone();
        left.audience.retain(|told| told != account);
        if left.audience.len() == self.audience.len() {
            return None;
        }
        // No recipient is left, and an empty audience must not come to mean all members.
        if left.audience.is_empty() {
            left = left.erased();
        }
        Some(left)
    }
}

impl EntryKind {
    /// Whether the deletion of either account of a direct conversation erases the entry.
    #[must_use]
    pub fn concerns_both_parties(self) -> bool {
        (self.notice_type().is_some() || self == Self::Unannounced) && self != Self::Tombstone
    }

    /// Whether the entry becomes unreadable when its room is cancelled. Notices and revokes are still
    /// delivered.
    #[must_use]
    pub fn ends_with_room(self) -> bool {
        matches!(
            self,
            Self::RoomMessage | Self::RoomEdit | Self::RoomReaction | Self::RoomApplication
        )
    }

    /// Returns whether a user wrote it, as opposed to a notice or a silent entry.
    fn is_of_people(self) -> bool {
        match self {
            Self::Message
            | Self::Application
            | Self::RoomMessage
            | Self::Revoke
            | Self::Burn
            | Self::RoomRevoke
            | Self::Edit
            | Self::Reaction
            | Self::RoomEdit
            | Self::RoomReaction
            | Self::RoomApplication => true,
            Self::FriendRequest
            | Self::FriendAccepted
            | Self::FriendRepeated
            | Self::Tombstone
            | Self::FriendRemoved
            | Self::AccountBlocked
            | Self::Unannounced
            | Self::RoomApplied
            | Self::RoomPassed
            | Self::RoomRefused
            | Self::RoomPulled
            | Self::RoomKicked
            | Self::System => false,
        }
    }
}

impl Room {
    /// Returns the room without a deleted account. `head` is the room's newest entry. If the account was the
    /// founder, the room passes to `successor`, or is cancelled if there is none.
    #[must_use]
    pub fn without_account(
        &self,
        account: &AccountId,
        was_member: bool,
        successor: Option<&AccountId>,
        head: Seq,
    ) -> Self {
        let mut left = self.clone();
        left.managers.retain(|manager| manager != account);
        left.end_mandate(account);
        if was_member {
            left.members = left.members.saturating_sub(1);
            // No entry records this removal, so having received the head must not prove membership.
            left.members_since = head.next();
        }
        if self.founder == *account {
            match successor.filter(|_| !self.cancelled) {
                Some(successor) => {
                    left.managers.retain(|manager| manager != successor);
                    left.founder = successor.clone();
                }
                None => {
                    left.cancelled = true;
                    left.founder = AccountId::system();
                }
            }
        }
        left
    }
}

impl RoomMember {
    /// Returns the row of a member who inherits a room, or `None` if nothing changes. A leader's mute ends,
    /// because no leader outranks it.
    #[must_use]
    pub fn as_successor(&self) -> Option<Self> {
        let mut row = self.clone();
        row.muted_until_ms = 0;
        if let Some(registers) = &mut row.registers {
            registers.muted.value = 0;
        }
        (!self.is_mute_locked && row != *self).then_some(row)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conversation::{Mandates, QuietRuns, RoomProfile, RoomSettings};
    use crate::fixture::account;
    use crate::id::{DeviceClass, MessageKey, RoomId};

    fn entry(kind: EntryKind, sender: &str, audience: &[&str]) -> Entry {
        Entry {
            seq: Seq(3),
            mid: None,
            kind,
            key: MessageKey([1; 16]),
            sender: account(sender),
            sender_class: DeviceClass(1),
            client_id: Some(9),
            timestamp_ns: 5,
            audience: audience.iter().map(|name| account(name)).collect(),
            body: Bytes::from_static(b"hello"),
        }
    }

    #[test]
    fn sent_entries_become_anonymous_tombstones() {
        let left = entry(EntryKind::Message, "alice", &[])
            .without_account(&account("alice"), SentMessages::Erased, false)
            .unwrap();
        assert_eq!(
            (left.kind, left.sender, left.client_id, left.body.len(), left.seq),
            (EntryKind::Tombstone, AccountId::system(), None, 0, Seq(3))
        );
    }

    #[test]
    fn messages_can_be_kept_but_notices_are_erased() {
        let left =
            |kind| entry(kind, "alice", &[]).without_account(&account("alice"), SentMessages::Kept, false);
        assert_eq!(left(EntryKind::Message), None);
        assert_eq!(left(EntryKind::FriendRequest).unwrap().kind, EntryKind::Tombstone);
    }

    #[test]
    fn received_messages_stay_and_received_notices_are_erased() {
        let left =
            |kind| entry(kind, "bob", &[]).without_account(&account("alice"), SentMessages::Erased, false);
        assert_eq!(left(EntryKind::Message), None);
        let notice = left(EntryKind::FriendAccepted).unwrap();
        assert_eq!((notice.kind, notice.body.len()), (EntryKind::Tombstone, 0));
    }

    #[test]
    fn room_notice_keeps_its_other_recipients() {
        let left = |audience: &[&str]| {
            entry(EntryKind::RoomApplied, "bob", audience).without_account(
                &account("alice"),
                SentMessages::Erased,
                true,
            )
        };
        assert_eq!(left(&["carol"]), None);
        assert_eq!(left(&["alice", "carol"]).unwrap().audience, [account("carol")]);
        assert_eq!(left(&["alice"]).unwrap().kind, EntryKind::Tombstone);
        // A message has no audience to change.
        let said = entry(EntryKind::RoomMessage, "bob", &[]);
        assert_eq!(
            said.without_account(&account("alice"), SentMessages::Erased, true),
            None
        );
    }

    fn room(founder: &str, managers: &[&str]) -> Room {
        Room {
            id: RoomId::new("room").unwrap(),
            private: true,
            founder: account(founder),
            managers: managers.iter().map(|name| account(name)).collect(),
            members: 3,
            members_since: Seq(2),
            quiet: QuietRuns::default(),
            cancelled: false,
            created_ns: 0,
            profile: RoomProfile::default(),
            settings: RoomSettings::default(),
            mandates: Mandates::default(),
        }
    }

    #[test]
    fn founded_room_passes_to_a_successor_or_is_cancelled() {
        let alice = account("alice");
        let bob = account("bob");
        let handed = room("alice", &["bob"]).without_account(&alice, true, Some(&bob), Seq(7));
        assert_eq!(
            (&handed.founder, handed.managers.len(), handed.members),
            (&bob, 0, 2)
        );
        assert_eq!((handed.members_since, handed.cancelled), (Seq(8), false));
        let ended = room("alice", &[]).without_account(&alice, true, None, Seq(7));
        assert_eq!((ended.founder, ended.cancelled), (AccountId::system(), true));
        let left = room("bob", &["alice"]).without_account(&alice, true, None, Seq(7));
        assert_eq!(
            (left.founder, left.managers.len(), left.cancelled),
            (bob, 0, false)
        );
    }
}
