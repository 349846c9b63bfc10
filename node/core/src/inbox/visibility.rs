//! Decides which messages of a conversation an account may read. Every path that returns a message to an
//! account applies this.

use crate::conversation::{Entry, Prefix, Room, RoomMember, Windows};
use crate::id::{AccountId, Mid, Seq};

/// Where a page of history starts, and in which direction it runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HistoryRange {
    /// Newest first.
    Back {
        /// The highest `mid` to return.
        up_to: Option<Mid>,
        /// The latest timestamp to return, in Unix nanoseconds.
        not_after_ns: Option<i64>,
    },
    /// The messages after this `mid`, oldest first.
    After(Mid),
}

impl HistoryRange {
    /// Returns the messages up to a `mid` inclusive, or all of them, newest first.
    #[must_use]
    pub fn up_to(up_to: Option<Mid>) -> Self {
        let not_after_ns = None;
        Self::Back { up_to, not_after_ns }
    }
}

/// The messages that an account may read.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Visibility {
    /// The readable ranges of the log, unless all of it is readable.
    pub windows: Option<Windows>,
    /// The messages that the account has cleared.
    pub cleared: Prefix,
    /// The member of a room who reads. `None` for an administrator, and in a direct conversation.
    member: Option<AccountId>,
}

impl Visibility {
    /// Shows everything.
    #[must_use]
    pub fn all() -> Self {
        Self::default()
    }

    /// Shows the entries after `seq`.
    #[must_use]
    pub fn after(seq: Seq) -> Self {
        let mut windows = Windows::default();
        windows.open(seq);
        Self::within((seq > Seq(0)).then_some(windows))
    }

    /// Shows the messages that are for a member: all of them, or only those from the periods of its
    /// membership if the room hides its history.
    #[must_use]
    pub fn of(room: &Room, member: &RoomMember) -> Self {
        Self {
            member: Some(member.account.clone()),
            ..Self::within(room.settings.history_hidden.then(|| member.windows.clone()))
        }
    }

    /// Shows the messages that are for all members, as a room's audience reads them.
    #[must_use]
    pub fn of_audience() -> Self {
        Self {
            // No message is addressed to this ID.
            member: Some(AccountId::vacant()),
            ..Self::all()
        }
    }

    /// Shows the entries inside `windows`, or all of them.
    #[must_use]
    pub fn within(windows: Option<Windows>) -> Self {
        Self {
            windows,
            cleared: Prefix::default(),
            member: None,
        }
    }

    /// Also leaves out the cleared messages.
    #[must_use]
    pub fn without(self, cleared: Prefix) -> Self {
        Self { cleared, ..self }
    }

    /// Returns whether the account may read an entry.
    #[must_use]
    pub fn shows(&self, entry: &Entry) -> bool {
        self.shows_at(entry.seq, entry.mid()) && !self.withholds(entry)
    }

    /// Returns whether a message is only for other members, which its position does not tell.
    #[must_use]
    pub fn withholds(&self, entry: &Entry) -> bool {
        self.member.as_ref().is_some_and(|member| !entry.is_for(member))
    }

    /// [`Self::shows`] for an entry that has not been read. It may still be [withheld](Self::withholds).
    #[must_use]
    pub fn shows_at(&self, seq: Seq, mid: Mid) -> bool {
        let is_inside = self.windows.as_ref().is_none_or(|all| all.contains(seq));
        is_inside && !self.cleared.contains(mid)
    }

    /// Returns whether the entries from `first` to `last` lie in one readable range, and none is cleared. The
    /// conversation must not be replicated.
    #[must_use]
    pub fn shows_all(&self, first: Seq, last: Seq) -> bool {
        let is_inside = self.windows.as_ref().is_none_or(|all| {
            let mut windows = all.as_slice().iter();
            windows.any(|window| window.after < first && window.until.is_none_or(|until| until >= last))
        });
        is_inside && self.cleared.last_seq() < first
    }
}
