//! Conversations: what is submitted, what is stored, and the pure decision between the two.
//!
//! # For the store: one transaction of a batch
//!
//! The home hands over [`ConversationBatch`]es of one database. For all of them in **one** transaction:
//!
//! 1. Take the fences of their ranges. What a fence refuses becomes [`ConversationOutcome::Fenced`] and leaves the
//!    transaction; the rest goes on.
//! 2. Lock the conversation rows in key order (`SELECT … FOR UPDATE`; SQLite has the whole file). A conversation
//!    without a row is [`ConversationState::default`]; make its row first (insert-or-ignore), so that there is
//!    something to lock.
//! 3. Load the [`ConversationState`] and, **under the lock**, every entry whose key is among the batch's
//!    [`Submission::key`]s or whose (sender, client id, content hash) matches a submission that has a client id.
//!    Those are the [`KnownEntry`]s. Load the entries that operations refer to
//!    ([`Operation::target`]) as well, with their [`Annotations`]: those are the targets.
//! 4. Call [`decide`]. It compares the version, looks for ids, judges rights, numbers.
//! 5. Write what it says:
//!    * On a [`Decision::Conflict`]: nothing.
//!    * [`Decision::Apply`] with `changed == false`: nothing (everything was known, or refused for free).
//!    * [`Decision::Apply`] with `changed == true`: the row becomes `state` (head, version, timestamp, relations),
//!      and for each [`Verdict::Store`] the entry is inserted; those it erases become tombstones: the body goes,
//!      what a retry is recognised by stays. When the verdict's `becomes_friends` is set, both
//!      accounts' lists of conversations must already be durable in their own partitions (see [`Operation`]). A room
//!      that differs, the rows of its `members` and the changed `annotations` are written, too. So are a changed key
//!      epoch, and the [`Grants`] or [`MemberList`] in the body of a stored submission.
//! 6. Read the member rows of the conversation's accounts, for [`ConversationOutcome::Done`]'s cursors; where an account
//!    and class stand is said by [`starting_cursor`]. None for a room, which may have any number of them.
//! 7. Commit. When the commit's fate is not known, say [`BatchResult::Unknown`] and nothing else.

mod annotations;
mod batch;
mod entry;
mod erasure;
mod judge;
mod keys;
mod member_state;
mod pins;
mod refusal;
mod relation;
pub mod replica;
mod room;
mod settled;
mod submission;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{AccountId, DeviceClass, Seq, Version};

pub use annotations::{Annotations, MAX_EDITS, MAX_REACTIONS, Reaction};
pub use batch::{BatchResult, ConversationBatch, ConversationOutcome, FenceRefusal, Verdict};
pub use entry::{Entry, EntryKind, KnownEntry};
pub use erasure::SentMessages;
pub use judge::{
    Decision, Found, Judge, Proposal, decide, decide_with, may_send, may_send_as_vouched, may_send_between,
};
pub use keys::{
    Grants, KeyOperation, MAX_BOX_BYTES, MAX_BOXES, MAX_HEADER_BYTES, MAX_MEMBER_LIST_BYTES,
    MAX_SESSION_BYTES, MemberList, next_key_epoch,
};
pub use member_state::{Flag, MemberState, MemberStateChange, Prefix};
pub use pins::{MAX_PINS, PinChange, Pins};
pub use refusal::Refusal;
pub use relation::{Relation, Relations, Side};
pub use replica::{
    Baseline, Creation, CursorPosition, CursorWalk, EventHeader, EventRecord, EventRef, Floor, KnownEvent,
    Leaders, MalformedEvent, MemberRegisters, Part, Registers, Replica, Replicated, Replication,
    SettingRegisters, Unsolicited, VersionVector, Write,
};
pub use room::{
    Applied, MAX_MANAGERS, MAX_PROFILE_BYTES, MAX_QUIET_RUNS, MAX_WINDOWS, QuietRun, QuietRuns, Rank, Room,
    RoomBody, RoomChange, RoomConfiguration, RoomCreation, RoomMember, RoomMove, RoomMute, RoomOperation,
    RoomProfile, RoomSettings, Shown, Standing, Window, Windows, concerned,
};
pub use settled::SettledNotices;
pub use submission::{Operation, Submission};

/// The locked row of a conversation, as far as decisions need it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConversationState {
    /// Number of the newest entry; 0 for none.
    pub head: Seq,
    /// Counts the transactions that changed this row.
    pub version: Version,
    /// Timestamp of the newest entry in Unix nanoseconds; 0 for none.
    pub last_timestamp_ns: i64,
    /// What the two accounts of a direct conversation are to each other.
    pub relations: Relations,
    /// The room that the conversation is.
    pub room: Option<Arc<Room>>,
    /// The replication state, once the conversation has an event.
    pub replica: Option<Arc<Replica>>,
    /// 0 unless the conversation is end-to-end encrypted; see [`next_key_epoch`].
    pub key_epoch: u64,
}

/// How far one class of an account's devices has confirmed a conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberCursor {
    /// Whose.
    pub account: AccountId,
    /// Which class of devices.
    pub class: DeviceClass,
    /// Everything up to here is confirmed.
    pub cursor: Seq,
}

/// Where a class of devices stands: at its own cursor. Without one it has missed everything so far: classes that log in for
/// the first time get theirs then, see [`newcomers_cursor`].
#[must_use]
pub fn starting_cursor(cursors: &[MemberCursor], account: &AccountId, class: DeviceClass) -> Seq {
    own_cursor(cursors, account, class).unwrap_or_default()
}

/// Where a class of devices begins that logs in for the first time: at what the account's other devices have confirmed, so that
/// it is not given what was read long ago. A cursor of its own, from an attempt that was broken off, comes first.
#[must_use]
pub fn newcomers_cursor(cursors: &[MemberCursor], account: &AccountId, class: DeviceClass) -> Seq {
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
    fn only_a_class_that_is_new_begins_where_others_are() {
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
        assert_eq!(of(newcomers_cursor), [7, 9, 9]);
    }
}
