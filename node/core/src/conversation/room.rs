//! Rooms: the room's row, and one row per account that has a relation to it.
//!
//! A room is a conversation. Membership is checked under its lock, so a change takes effect at once. An
//! account sees the entries in its [`Windows`]: those stored while it was a member, and notices addressed to
//! it.

mod audience;
mod declaration;
mod judge;
mod mandates;
mod moderation;
mod quiet;
mod redeclaration;
mod shown;
#[cfg(test)]
mod tests;
mod windows;

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::conversation::{MemberRegisters, Operation, Pins, Relation, Submission, Write};
use crate::id::{AccountId, ContentHash, Mid, RoomId, Seq};

pub use audience::Audience;
pub use declaration::Declaration;
pub(crate) use judge::{Found, Step, judge};
pub use mandates::{Invitation, Mandates};
pub use moderation::{RoomConfiguration, RoomMute, RoomSettings};
pub use quiet::{MAX_QUIET_RUNS, QuietRun, QuietRuns};
pub use redeclaration::{DeclaredState, MAX_SLOW_MODE_SECONDS, Redeclaration};
pub use shown::Shown;
pub use windows::{MAX_WINDOWS, Window, Windows};

/// The maximum number of managers, excluding the founder. Each is notified of every join request.
pub const MAX_MANAGERS: usize = 256;
/// The largest encoded [`RoomProfile`].
pub const MAX_PROFILE_BYTES: usize = 64 << 10;

/// An operation on a room. If it concerns an account other than the sender, that is [`Submission::peer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RoomOperation {
    /// Sends a message to all members (tim msType 3, odType 1).
    Message,
    /// The sender revokes the message with this `mid` (odType 2): its own, or as a manager one of a lower
    /// rank.
    Revoke(Mid),
    /// Creates a room (tim rtype 8); the body is a [`RoomCreation`]. From the system, it creates an empty
    /// mirror or turns an existing room into a mirror.
    Create,
    /// Joins an open room, or requests to join a private one (rtype 9).
    Join,
    /// Rejects an account's join request (rtype 11).
    Refuse,
    /// Adds an account (rtype 12).
    Pull,
    /// Removes a member (rtype 13).
    /// From the system, it lifts a ban.
    Kick,
    /// Leaves the room and blocks it, so that the sender cannot be added again (rtype 14).
    Block,
    /// Removes an account and bans it (rtype 15).
    Ban,
    /// Leaves the room (rtype 16).
    Leave,
    /// Cancels the room. The sender must be its founder and last member (rtype 17).
    Cancel,
    /// Changes the room's profile or leaders (command 42, ntype 7); the body is a [`RoomChange`] or a
    /// [`Redeclaration`].
    Modify,
    /// The system adds an account to a mirror; see [`Room::is_mirror`]. Clients cannot request it.
    Admit,
    /// The system removes a member from a mirror. Clients cannot request it.
    Dismiss,
    /// The system replicates the room's leaders and whether it has ended, after an account deletion changed
    /// them.
    Restate,
    /// The sender replaces the content of its message with this `mid`.
    Edit(Mid),
    /// The sender sets its reaction to the message with this `mid`.
    React(Mid),
    /// An administrator revokes the message with this `mid`. The sender is the message's author.
    Delete(Mid),
    /// An application-defined message (odType 31 and above). It is not in history.
    Application,
    /// A manager or the system mutes a member or lifts a mute; the body is a [`RoomMute`].
    Mute,
    /// A manager or the system changes the room's settings; the body is a [`RoomConfiguration`].
    Configure,
    /// The founder enables end-to-end encryption in a private room without other members or messages.
    Encrypt,
    /// See [`Operation::Rekey`].
    Rekey,
    /// See [`Operation::Grants`]. Needs permission to send.
    Grants,
    /// The founder of an encrypted room stores its signed list; the body is a
    /// [`MemberList`](super::MemberList).
    MemberList,
    /// A [`Self::Pull`] that needs the account's consent.
    Invite,
    /// The sender accepts its invitation.
    Accept,
    /// The sender declines its invitation.
    Decline,
    /// The sender joins with a verified link. The peer is the link's creator.
    JoinByLink,
    /// A manager or the system pins or unpins a message; the body is a [`PinChange`](super::PinChange).
    Pin,
    /// Removes the sender's reaction to the message with this `mid`. The peer is the manager who asks for it,
    /// or the system.
    Unreact(Mid),
}

/// A room's descriptive fields, whose meaning is up to applications. `None` means unset.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomProfile {
    pub topic: Option<String>,
    pub cover: Option<String>,
    pub label: Option<String>,
    /// An application-defined number.
    pub kind: Option<i64>,
    /// Application-defined strings.
    pub extend: Option<BTreeMap<String, String>>,
    /// Application-defined byte strings.
    pub extra: Option<BTreeMap<String, Bytes>>,
}

impl RoomProfile {
    /// Returns the profile with the fields that are set in `given` replaced.
    #[must_use]
    pub fn changed_by(&self, given: &Self) -> Self {
        let given = given.clone();
        Self {
            topic: given.topic.or_else(|| self.topic.clone()),
            cover: given.cover.or_else(|| self.cover.clone()),
            label: given.label.or_else(|| self.label.clone()),
            kind: given.kind.or(self.kind),
            extend: given.extend.or_else(|| self.extend.clone()),
            extra: given.extra.or_else(|| self.extra.clone()),
        }
    }
}

/// A room's row, stored beside its conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// The ID by which clients address it.
    pub id: RoomId,
    /// Whether joining needs a leader's approval.
    pub private: bool,
    /// The account with the highest rank. It is the system account in a mirror, and in a room that was
    /// cancelled because its founder was deleted.
    pub founder: AccountId,
    /// The other accounts that may admit, reject, remove and ban members; sorted.
    pub managers: Vec<AccountId>,
    /// The number of members.
    pub members: u32,
    /// The `seq` of the last join or leave. Later entries are for the current members.
    pub members_since: Seq,
    /// The runs of entries that most members can skip; see [`Room::quiet_for`].
    pub quiet: QuietRuns,
    /// Whether the room has been cancelled.
    pub cancelled: bool,
    /// The creation time in Unix nanoseconds.
    pub created_ns: i64,
    pub profile: RoomProfile,
    /// Its moderation settings. Older rows lack them, so the store appends them to the encoded room.
    #[serde(skip)]
    pub settings: RoomSettings,
    /// Older rows lack them, so the store appends them to the encoded room.
    #[serde(skip)]
    pub mandates: Mandates,
}

/// An account's permission level in a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// May send, if it is a member.
    Plain,
    /// May also admit, reject, remove and ban members.
    Manager,
    /// May also appoint, remove and ban managers.
    Founder,
}

impl Room {
    /// Estimates its size in memory, for the limits of caches.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + postcard::experimental::serialized_size(self).unwrap_or(MAX_PROFILE_BYTES)
    }

    /// Returns whether the room mirrors an external member list. It has no founder, and only the system
    /// adds its members, unless it [is open](Self::is_open_declared).
    #[must_use]
    pub fn is_mirror(&self) -> bool {
        self.founder == AccountId::system() && !self.cancelled
    }

    /// Returns the founder, unless that is a reserved account.
    #[must_use]
    pub fn founder(&self) -> Option<&AccountId> {
        Some(&self.founder).filter(|founder| !founder.is_reserved())
    }

    /// Returns an account's rank.
    #[must_use]
    pub fn rank(&self, account: &AccountId) -> Rank {
        if self.founder == *account {
            Rank::Founder
        } else if self.managers.contains(account) {
            Rank::Manager
        } else {
            Rank::Plain
        }
    }

    /// Returns the runs of entries that an account can skip, except at the edges of its windows. Leaders
    /// receive join requests, so they skip nothing.
    #[must_use]
    pub fn quiet_for(&self, account: &AccountId) -> QuietRuns {
        match self.rank(account) {
            Rank::Plain => self.quiet.clone(),
            Rank::Manager | Rank::Founder => QuietRuns::default(),
        }
    }

    /// Returns the founder and the managers, who receive join requests.
    #[must_use]
    pub fn leaders(&self) -> Vec<AccountId> {
        self.founder()
            .into_iter()
            .chain(&self.managers)
            .cloned()
            .collect()
    }
}

/// The relation between a room and an account, from both sides.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// Whether the room has admitted or banned the account.
    pub room: Relation,
    /// Whether the account has joined (or asked to), or has blocked the room.
    pub account: Relation,
}

impl Standing {
    /// The account is a member.
    pub const MEMBER: Self = Self {
        room: Relation::Added,
        account: Relation::Added,
    };

    /// The account has a pending join request.
    pub const APPLIED: Self = Self {
        room: Relation::None,
        account: Relation::Added,
    };

    /// The account has an open invitation.
    pub const INVITED: Self = Self {
        room: Relation::Added,
        account: Relation::None,
    };

    #[must_use]
    pub fn is_invited(self) -> bool {
        self == Self::INVITED
    }

    #[must_use]
    pub fn is_member(self) -> bool {
        self == Self::MEMBER
    }

    /// Returns whether the room has banned the account.
    #[must_use]
    pub fn is_banned(self) -> bool {
        self.room == Relation::Blocked
    }

    /// Returns whether the account has blocked the room.
    #[must_use]
    pub fn has_blocked(self) -> bool {
        self.account == Relation::Blocked
    }

    /// Encodes the room's side in the high nibble and the account's in the low one: 1 for added, 2 for
    /// blocked.
    #[must_use]
    pub fn to_byte(self) -> u8 {
        self.room.to_nibble() << 4 | self.account.to_nibble()
    }

    /// Decodes the result of [`Self::to_byte`]. Returns `None` for any other byte.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        Some(Self {
            room: Relation::from_nibble(byte >> 4)?,
            account: Relation::from_nibble(byte & 0xf)?,
        })
    }
}

/// A pending join request. It is stored after the rest of the member's row. Add fields only at the end, where
/// older versions ignore them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// The hash of the request's content.
    pub words: ContentHash,
    /// When it was made, in Unix nanoseconds.
    pub at_ns: i64,
}

/// The row of an account that has, or had, a relation to a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomMember {
    pub account: AccountId,
    /// The relation between the account and the room.
    pub standing: Standing,
    /// The entries that the account sees.
    pub windows: Windows,
    /// The pending join request. `None` also if an older version stored it without a time.
    pub applied: Option<Applied>,
    /// The registers that `standing` follows from, once an event has changed the row.
    pub registers: Option<MemberRegisters>,
    /// When its mute ends, in Unix milliseconds; 0 for none. Leaving the room does not end it.
    pub muted_until_ms: i64,
    /// Whether an administrator has set the mute, so that the room's leaders cannot change it.
    pub is_mute_locked: bool,
    /// The silent entry of its latest invitation, whose sender is the inviter; 0 for none.
    pub invited_at: Seq,
    /// The conversation's pinned messages. Only the row of [`AccountId::system`] has any.
    pub pins: Pins,
    /// The end of the last mute that an import has set, in Unix milliseconds; 0 for none. A repeated import
    /// does not renew it.
    pub imported_mute_ms: i64,
}

impl RoomMember {
    /// Returns the row of an account that has never had a relation to the room.
    #[must_use]
    pub fn non_member(account: AccountId) -> Self {
        Self {
            account,
            standing: Standing::default(),
            windows: Windows::default(),
            applied: None,
            registers: None,
            muted_until_ms: 0,
            is_mute_locked: false,
            imported_mute_ms: 0,
            invited_at: Seq(0),
            pins: Pins::default(),
        }
    }
}

/// A join or leave that an entry caused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoomMove {
    /// The account is a member from this entry on.
    Joined(AccountId),
    /// The account's membership ends with this entry.
    Left(AccountId),
}

/// The body of [`RoomOperation::Create`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomCreation {
    /// The random ID by which clients will address the room.
    pub id: RoomId,
    /// Whether joining needs a leader's approval.
    pub private: bool,
    pub profile: RoomProfile,
}

/// The body of [`RoomOperation::Modify`]. `None` keeps a value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomChange {
    /// The account to which the founder hands the room over.
    pub founder: Option<AccountId>,
    /// The new list of managers.
    pub managers: Option<Vec<AccountId>>,
    pub profile: RoomProfile,
}

/// The body of a submission that creates or changes a room.
pub trait RoomBody: Serialize + for<'a> Deserialize<'a> {
    /// Encodes the body for the trip from the session's node to the home.
    #[must_use]
    fn to_body(&self) -> Bytes {
        // These types always serialise; an empty body would be refused as malformed.
        postcard::to_stdvec(self).map_or_else(|_| Bytes::new(), Bytes::from)
    }

    /// Decodes the result of [`Self::to_body`].
    #[must_use]
    fn from_body(body: &Bytes) -> Option<Self> {
        postcard::from_bytes(body).ok()
    }
}

impl RoomBody for RoomCreation {}
impl RoomBody for RoomChange {}
impl RoomBody for RoomProfile {}

/// Returns the accounts whose [`RoomMember`] rows are needed to decide a submission.
#[must_use]
pub fn concerned(submission: &Submission) -> Vec<AccountId> {
    let mut writes = submission.replicated.iter().flat_map(|one| one.writes());
    if submission.operation.is_pin() || writes.any(|write| matches!(write, Write::Pins(_))) {
        return vec![submission.sender.clone(), AccountId::system()];
    }
    let Operation::Room(operation) = submission.operation else {
        // In a direct conversation, a row marks where the history of a reused ID begins.
        let has_target = submission.operation.target().is_some() && submission.replicated.is_none();
        return Vec::from_iter(has_target.then(|| submission.sender.clone()));
    };
    let mut accounts = vec![submission.sender.clone()];
    if submission.peer != submission.sender {
        accounts.push(submission.peer.clone());
    }
    for write in submission
        .replicated
        .iter()
        .flat_map(|replicated| replicated.writes())
    {
        accounts.extend(write.member().into_iter().chain(write.leaders()).cloned());
    }
    // Reserved accounts are never members.
    accounts.retain(|account| !account.is_reserved());
    if operation == RoomOperation::Modify
        && let Some(change) = RoomChange::from_body(&submission.body)
    {
        accounts.extend(change.founder);
        accounts.extend(change.managers.into_iter().flatten().take(MAX_MANAGERS + 1));
    }
    if submission.replicated.is_none() {
        accounts.extend(submission.grant_accounts());
    }
    accounts
}
