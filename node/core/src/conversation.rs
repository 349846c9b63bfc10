//! Conversations: submissions, stored entries, and the pure decision that turns one into the other.
//!
//! # Contract for the store
//!
//! The home (the node that owns a conversation) passes the store [`ConversationBatch`]es of one database. The
//! store processes all of them in **one** transaction:
//!
//! 1. Take the fences of their ranges. A conversation that a fence refuses becomes
//!    [`ConversationOutcome::Fenced`] and is left out; the others continue.
//! 2. Lock the conversation rows in key order (`SELECT … FOR UPDATE`; SQLite locks the whole file). A
//!    conversation without a row is [`ConversationState::default`]. Create its row first (insert-or-ignore),
//!    so that there is a row to lock.
//! 3. Load the [`ConversationState`] and, **under the lock**, the [`KnownEntry`]s: every entry whose key is
//!    among the batch's [`Submission::key`]s, or whose (sender, client ID, content hash) matches a submission
//!    that has a client ID. Also load the targets: the entries that operations refer to
//!    ([`Operation::target`]), with their [`Annotations`].
//! 4. Call [`decide`]. It compares the version, detects duplicates, checks permissions and assigns sequence
//!    numbers.
//! 5. Write the result. For [`Decision::Conflict`], or [`Decision::Apply`] with `changed == false`, there is
//!    nothing to write. Otherwise update the row to `state` (head, version, timestamp, relations) and insert
//!    the entry of each [`Verdict::Store`]. Entries that it erases become tombstones: the body is removed,
//!    and the fields that identify a retry stay. If a verdict has `becomes_friends`, both accounts'
//!    conversation lists must already be durable in their own partitions (see [`Operation`]). Also write a
//!    changed room, the rows in `members`, the changed `annotations`, a changed key epoch, and the [`Grants`]
//!    or [`MemberList`] in the body of a stored submission.
//! 6. Read the member rows of the conversation's accounts, for the cursors in [`ConversationOutcome::Done`];
//!    [`starting_cursor`] finds the position of an account and class. Skip this for a room, which may have
//!    any number of members.
//! 7. Commit. If the outcome of the commit is unknown, return only [`BatchResult::Unknown`].

mod annotations;
mod batch;
mod entry;
mod erasure;
pub mod import;
mod judge;
mod keys;
mod member_state;
mod pins;
mod reaction_counts;
mod refusal;
mod relation;
pub mod replica;
mod room;
mod settled;
mod submission;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{AccountId, DeviceClass, Seq, Version};

pub use annotations::{
    Annotations, FIRST_REACTIONS, MAX_EDITS, MAX_LISTED_REACTIONS, MAX_REACTIONS, Reaction, UnlistedReaction,
};
pub use batch::{BatchResult, ConversationBatch, ConversationOutcome, FenceRefusal, Verdict};
pub use entry::{Entry, EntryKind, KnownEntry};
pub use erasure::SentMessages;
pub use judge::{
    Decider, Decision, Found, Proposal, RecentWrites, decide, decide_with, may_send, may_send_between,
    may_send_preauthorised,
};
pub use keys::{
    Grants, KeyOperation, MAX_BOX_BYTES, MAX_BOXES, MAX_HEADER_BYTES, MAX_MEMBER_LIST_BYTES,
    MAX_SESSION_BYTES, MemberList, next_key_epoch, shown_key_epoch, stored_key_epoch,
};
pub use member_state::{ChangeTimes, Flag, MemberState, MemberStateChange, Prefix};
pub use pins::{MAX_PINS, PinChange, Pins};
pub use reaction_counts::{CountedAs, ReactionCounts};
pub use refusal::Refusal;
pub use relation::{Relation, Relations, Side};
pub use replica::{
    Baseline, Creation, CursorPosition, CursorWalk, EventHeader, EventRecord, EventRef, Floor, KnownEvent,
    Leaders, MalformedEvent, MemberRegisters, Part, Registers, Replica, Replicated, Replication,
    SettingRegisters, Unsolicited, VersionVector, Write,
};
pub use room::{
    Applied, Audience, Declaration, DeclaredState, Invitation, MAX_MANAGERS, MAX_PROFILE_BYTES,
    MAX_QUIET_RUNS, MAX_SLOW_MODE_SECONDS, MAX_WINDOWS, Mandates, QuietRun, QuietRuns, Rank, Redeclaration,
    Room, RoomBody, RoomChange, RoomConfiguration, RoomCreation, RoomMember, RoomMove, RoomMute,
    RoomOperation, RoomProfile, RoomSettings, Shown, Standing, Window, Windows, concerned,
};
pub use settled::SettledNotices;
pub use submission::{Operation, Submission};

/// The parts of a conversation's locked row that decisions need.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversationState {
    /// The sequence number of the newest entry; 0 for none.
    pub head: Seq,
    /// Counts the transactions that changed this row.
    pub version: Version,
    /// Timestamp of the newest entry in Unix nanoseconds; 0 for none.
    pub last_timestamp_ns: i64,
    /// The friendship and blocks between the two accounts of a direct conversation.
    pub relations: Relations,
    /// Set if the conversation is a room.
    pub room: Option<Arc<Room>>,
    /// The replication state, once the conversation has an event.
    pub replica: Option<Arc<Replica>>,
    /// 0 unless the conversation is end-to-end encrypted; see [`next_key_epoch`].
    pub key_epoch: u64,
    /// Stands in for [`Self::room`] when the row of an archived room is locked and rewritten without it.
    #[serde(skip)]
    pub is_archived_without_room: bool,
}

/// The delivery cursor of one device class of an account in a conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberCursor {
    pub account: AccountId,
    pub class: DeviceClass,
    /// All entries up to here are acknowledged.
    pub cursor: Seq,
}

/// Returns a device class's cursor, or 0 if it has none. A class gets its cursors at its first login; see
/// [`initial_cursor`].
#[must_use]
pub fn starting_cursor(cursors: &[MemberCursor], account: &AccountId, class: DeviceClass) -> Seq {
    own_cursor(cursors, account, class).unwrap_or_default()
}

/// Returns the initial cursor of a device class at its first login: the furthest cursor of the account's
/// other classes, so that it does not receive messages that were read long ago. A cursor of its own, left by
/// an interrupted login, takes precedence.
#[must_use]
pub fn initial_cursor(cursors: &[MemberCursor], account: &AccountId, class: DeviceClass) -> Seq {
    let of_account = cursors.iter().filter(|cursor| cursor.account == *account);
    own_cursor(cursors, account, class)
        .or_else(|| of_account.map(|cursor| cursor.cursor).max())
        .unwrap_or_default()
}

fn own_cursor(cursors: &[MemberCursor], account: &AccountId, class: DeviceClass) -> Option<Seq> {
    let mut cursors = cursors.iter();
    let own = cursors.find(|cursor| cursor.account == *account && cursor.class == class);
    own.map(|cursor| cursor.cursor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::account;

    #[test]
    fn only_a_new_device_class_inherits_a_cursor() {
        let cursor = |name, class, cursor| MemberCursor {
            account: account(name),
            class: DeviceClass(class),
            cursor: Seq(cursor),
        };
        let cursors = [cursor("me", 1, 7), cursor("me", 2, 9), cursor("peer", 3, 20)];
        let of = |begins: fn(&[MemberCursor], &AccountId, DeviceClass) -> Seq| {
            [1, 2, 3].map(|class| begins(&cursors, &account("me"), DeviceClass(class)).0)
        };
        assert_eq!(of(starting_cursor), [7, 9, 0]);
        assert_eq!(of(initial_cursor), [7, 9, 9]);
    }
}
