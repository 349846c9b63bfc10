//! Rooms: what stands in a room's row and in the rows of the accounts that have to do with it.
//!
//! A room is a conversation. Who takes part is judged under its lock, so that a change takes effect at once. An account
//! sees the entries of its [`Windows`]: those stored while it took part, and notices that are meant for it alone.

mod judge;
mod moderation;
mod quiet;
mod shown;
#[cfg(test)]
mod tests;
mod windows;

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::conversation::{MemberRegisters, Operation, Pins, Relation, Submission, Write};
use crate::id::{AccountId, ContentHash, Mid, RoomId, Seq};

pub(crate) use judge::{Found, Step, judge};
pub use moderation::{RoomConfiguration, RoomMute, RoomSettings};
pub use quiet::{MAX_QUIET_RUNS, QuietRun, QuietRuns};
pub use shown::Shown;
pub use windows::{MAX_WINDOWS, Window, Windows};

/// Most managers of a room, the founder not counted: each of them is told of every application.
pub const MAX_MANAGERS: usize = 256;
/// The largest encoded [`RoomProfile`].
pub const MAX_PROFILE_BYTES: usize = 64 << 10;

/// What a session asks of a room. The account that it concerns, if another than the caller, is [`Submission::peer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum RoomOperation {
    /// A message to everybody in it (tim msType 3, odType 1).
    Message,
    /// The sender revokes the message with this `mid` (odType 2): its own, or as a manager one of a lower rank.
    Revoke(Mid),
    /// A new room (tim rtype 8); the body is a [`RoomCreation`]. Of the system: a mirror without members, which a room
    /// that is there becomes, too.
    Create,
    /// To join an open room, to apply to a private one (rtype 9).
    Join,
    /// To turn down the application of an account (rtype 11).
    Refuse,
    /// To take an account in (rtype 12).
    Pull,
    /// To remove a member (rtype 13).
    Kick,
    /// To leave, and not to be pulled in again (rtype 14).
    Block,
    /// To remove an account and keep it out (rtype 15).
    Ban,
    /// To leave (rtype 16).
    Leave,
    /// To end the room as its last member (rtype 17).
    Cancel,
    /// To change what is said about the room (command 42, ntype 7); the body is a [`RoomChange`].
    Modify,
    /// The system takes an account into a mirror, see [`Room::is_mirror`]. No client can ask for it.
    Admit,
    /// The system takes a member out of a mirror. No client can ask for it.
    Dismiss,
    /// The system replicates the room's leaders and whether it has ended, after an account deletion changed them.
    Restate,
    /// The sender replaces the content of its message with this `mid`.
    Edit(Mid),
    /// The sender sets its reaction to the message with this `mid`.
    React(Mid),
    /// An administrator revokes the message with this `mid`. The sender is the message's author.
    Delete(Mid),
    /// A message whose meaning applications agree on (odType 31 and above). It is not history.
    Application,
    /// A manager or the system mutes a member or lifts a mute; the body is a [`RoomMute`].
    Mute,
    /// A manager or the system changes the room's settings; the body is a [`RoomConfiguration`].
    Configure,
    /// The founder enables end-to-end encryption in a private room without other members or messages.
    Encrypt,
    /// See [`Operation::Rekey`].
    Rekey,
    /// See [`Operation::Grants`]. Needs the right to send.
    Grants,
    /// The founder of an encrypted room stores its signed list; the body is a [`MemberList`](super::MemberList).
    MemberList,
    /// A [`Self::Pull`] that needs the account's consent. This and the following operations need
    /// [`Feature::Invitations`](crate::feature::Feature::Invitations).
    Invite,
    /// The sender accepts its invitation.
    Accept,
    /// The sender declines its invitation.
    Decline,
    /// The sender joins with a verified link. The peer is the link's creator.
    JoinByLink,
    /// A manager or the system pins or unpins a message; the body is a [`PinChange`](super::PinChange).
    Pin,
    /// Removes the sender's reaction to the message with this `mid`. The peer is the manager who asks for it, or the system.
    Unreact(Mid),
}

/// What is told about a room. All of it is free for applications; `None` is "not said".
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomProfile {
    /// What it is about.
    pub topic: Option<String>,
    /// A picture.
    pub cover: Option<String>,
    /// A label.
    pub label: Option<String>,
    /// A number for applications.
    pub kind: Option<i64>,
    /// Texts for applications.
    pub extend: Option<BTreeMap<String, String>>,
    /// Bytes for applications.
    pub extra: Option<BTreeMap<String, Bytes>>,
}

impl RoomProfile {
    /// What is given replaces what is there; the rest stays.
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

/// A room, as it stands beside its conversation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// As clients address it.
    pub id: RoomId,
    /// Whoever wants to join must be let in.
    pub private: bool,
    /// Who may do everything. The system where that is nobody: of a mirror, and of a room that ended without its founder.
    pub founder: AccountId,
    /// Who else may let in, refuse, remove and ban; in order.
    pub managers: Vec<AccountId>,
    /// How many take part.
    pub members: u32,
    /// Place of the entry with which somebody came or went last: entries behind it concern the present members.
    pub members_since: Seq,
    /// Where entries are news to few; see [`Room::quiet_for`].
    pub quiet: QuietRuns,
    /// It has ended.
    pub cancelled: bool,
    /// When it was made, in Unix nanoseconds.
    pub created_ns: i64,
    /// What is told about it.
    pub profile: RoomProfile,
    /// Its moderation settings. Older rows lack them, so the store appends them to the encoded room.
    #[serde(skip)]
    pub settings: RoomSettings,
}

/// What an account may do in a room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Talk, if it is a member.
    Plain,
    /// Let in, refuse, remove and ban.
    Manager,
    /// All of it, managers included.
    Founder,
}

impl Room {
    /// Whether who is in it is said elsewhere: then the system alone changes that, and nobody leads.
    #[must_use]
    pub fn is_mirror(&self) -> bool {
        self.founder == AccountId::system() && !self.cancelled
    }

    /// Who leads it with the highest rank, if anybody does.
    #[must_use]
    pub fn founder(&self) -> Option<&AccountId> {
        Some(&self.founder).filter(|founder| !founder.is_reserved())
    }

    /// What an account may do.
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

    /// Which entries are news to others only, apart from those at the edges of the account's windows. Who leads is told of
    /// applications, and so reads everything.
    #[must_use]
    pub fn quiet_for(&self, account: &AccountId) -> QuietRuns {
        match self.rank(account) {
            Rank::Plain => self.quiet.clone(),
            Rank::Manager | Rank::Founder => QuietRuns::default(),
        }
    }

    /// Whom applications are told to.
    #[must_use]
    pub fn leaders(&self) -> Vec<AccountId> {
        self.founder()
            .into_iter()
            .chain(&self.managers)
            .cloned()
            .collect()
    }
}

/// What a room and an account are to each other: what each side has done about the other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The room has let the account in, or banned it.
    pub room: Relation,
    /// The account has joined or applied, or blocked the room.
    pub account: Relation,
}

impl Standing {
    /// It takes part.
    pub const MEMBER: Self = Self {
        room: Relation::Added,
        account: Relation::Added,
    };

    /// It asked to be let in, and nobody has answered.
    pub const APPLIED: Self = Self {
        room: Relation::None,
        account: Relation::Added,
    };

    /// The room has let it in, and it has not answered.
    pub const INVITED: Self = Self {
        room: Relation::Added,
        account: Relation::None,
    };

    /// Whether it has an open invitation.
    #[must_use]
    pub fn is_invited(self) -> bool {
        self == Self::INVITED
    }

    /// Whether it takes part.
    #[must_use]
    pub fn is_member(self) -> bool {
        self == Self::MEMBER
    }

    /// Whether the room keeps it out.
    #[must_use]
    pub fn is_banned(self) -> bool {
        self.room == Relation::Blocked
    }

    /// Whether it wants nothing of the room.
    #[must_use]
    pub fn has_blocked(self) -> bool {
        self.account == Relation::Blocked
    }

    /// The stored form: the room's side in the high nibble, the account's in the low one; 1 added, 2 blocked.
    #[must_use]
    pub fn to_byte(self) -> u8 {
        self.room.to_nibble() << 4 | self.account.to_nibble()
    }

    /// Reads the stored form; `None` for a byte that [`Self::to_byte`] never makes.
    #[must_use]
    pub fn from_byte(byte: u8) -> Option<Self> {
        Some(Self {
            room: Relation::from_nibble(byte >> 4)?,
            account: Relation::from_nibble(byte & 0xf)?,
        })
    }
}

/// An application that waits for its answer. Stored behind the rest of the member's row: what is added to it stands at its end,
/// where older versions pass over it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// Its words.
    pub words: ContentHash,
    /// When it was made, in Unix nanoseconds.
    pub at_ns: i64,
}

/// The row of an account that has, or had, something to do with a room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomMember {
    /// Whose.
    pub account: AccountId,
    /// What the two are to each other.
    pub standing: Standing,
    /// What the account sees of the room.
    pub windows: Windows,
    /// How it has applied last, until somebody answers. Nothing where an older version wrote it, without the time.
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
}

impl RoomMember {
    /// An account that has had nothing to do with the room.
    #[must_use]
    pub fn stranger(account: AccountId) -> Self {
        Self {
            account,
            standing: Standing::default(),
            windows: Windows::default(),
            applied: None,
            registers: None,
            muted_until_ms: 0,
            is_mute_locked: false,
            invited_at: Seq(0),
            pins: Pins::default(),
        }
    }
}

/// Somebody came or went with an entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoomMove {
    /// Takes part from this entry on.
    Joined(AccountId),
    /// Takes part no more.
    Left(AccountId),
}

/// What a new room is made of.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomCreation {
    /// As clients will address it; random.
    pub id: RoomId,
    /// Whoever wants to join must be let in.
    pub private: bool,
    /// What is told about it.
    pub profile: RoomProfile,
}

/// What is to be different about a room; `None` stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomChange {
    /// To whom the founder hands the room over.
    pub founder: Option<AccountId>,
    /// Who manages it from now on.
    pub managers: Option<Vec<AccountId>>,
    /// What is told about it.
    pub profile: RoomProfile,
}

/// The body of a submission that makes or changes a room.
pub trait RoomBody: Serialize + for<'a> Deserialize<'a> {
    /// As it travels from the session's node to the home.
    #[must_use]
    fn to_body(&self) -> Bytes {
        // It holds nothing that cannot be written; an empty body is refused as malformed.
        postcard::to_stdvec(self).map_or_else(|_| Bytes::new(), Bytes::from)
    }

    /// Reads what [`Self::to_body`] made.
    #[must_use]
    fn from_body(body: &Bytes) -> Option<Self> {
        postcard::from_bytes(body).ok()
    }
}

impl RoomBody for RoomCreation {}
impl RoomBody for RoomChange {}
impl RoomBody for RoomProfile {}

/// The accounts whose rows a decision about a submission needs; none for one that does not concern a room.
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
    // It is in no room.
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
