//! The vocabulary of histories. A history's `Debug` form is valid Rust, so a failure can be pasted into a test.

/// One of [`USERS`] accounts.
pub(crate) type User = usize;
pub(crate) const USERS: usize = 4;

/// [`PRIVATE`] or [`OPEN`]. At the start, the user with the same number is the room's founder and only member.
pub(crate) type RoomNumber = usize;
pub(crate) const PRIVATE: RoomNumber = 0;
pub(crate) const OPEN: RoomNumber = 1;

/// Numbers a step. Any text that the step sends carries this number, and later steps refer to a message by it.
pub(crate) type Marker = usize;

/// Whether a message carries a file, which holds the message's first text.
pub(crate) fn has_file(marker: Marker, within: Option<RoomNumber>) -> bool {
    marker.is_multiple_of(3) && within.is_none()
}

pub(crate) type Step = (Marker, Action);

/// Every user has both devices, on different nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Device {
    /// Speaks upstream tim's protocol, in Thrift.
    Classic,
    /// Has opted in to the messenger extension, and speaks JSON.
    Modern,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Read,
    Operate,
    Admin,
}

/// A conversation. The lower user of a direct one comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Chat {
    Direct(User, User),
    Room(RoomNumber),
}

impl Chat {
    pub(crate) fn between(one: User, other: User) -> Self {
        Self::Direct(one.min(other), one.max(other))
    }

    /// Returns the other side of a direct conversation that `user` is in.
    pub(crate) fn peer_of(self, user: User) -> Option<User> {
        match self {
            Self::Direct(one, other) if user == one || user == other => Some(one + other - user),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Setting {
    Closed,
    HistoryHidden,
}

/// The size of a notice's text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Text {
    Short,
    Oversized,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    Connect(User, Device),
    Disconnect(User, Device),
    /// Connects the device first if necessary.
    As(User, Device, Request),
    Api(Role, Call),
}

impl Action {
    /// Returns the message that it refers to.
    pub(crate) fn target(self) -> Option<Marker> {
        use Request::{Burn, Download, Edit, MarkRead, React, Revoke};
        match self {
            Self::As(
                _,
                _,
                Edit(target) | React(target) | Revoke(target) | Burn(target) | MarkRead(target)
                | Download(target),
            )
            | Self::Api(_, Call::DeleteMessage(target)) => Some(target),
            _ => None,
        }
    }
}

/// A client's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    AddFriend(User, Text),
    RemoveFriend(User),
    Block(User),
    /// With a room, a direct message is private between two of its members.
    Send(Chat, Option<RoomNumber>),
    Edit(Marker),
    React(Marker),
    /// Carries a text, as when a client sends back a copy of the message.
    Revoke(Marker),
    Burn(Marker),
    MarkRead(Marker),
    Download(Marker),
    History(Chat),
    List,
    In(RoomNumber, RoomRequest),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoomRequest {
    Join(Text),
    Add(User, Text),
    Reject(User),
    Remove(User),
    Ban(User),
    Leave,
    BlockRoom,
    Dissolve,
    Mute(User, bool),
    Configure(Setting, bool),
    /// Replaces the managers.
    SetManager(Option<User>),
    Transfer(User),
    /// Fills one of two fields with more than half of what the room's details may hold.
    Describe(bool),
}

/// A request to the admin API.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Call {
    /// Sends a friend request with a text, as the first user.
    Greet(User, User),
    AddMember(RoomNumber, User),
    HandOver(RoomNumber, User),
    Silence(RoomNumber, User, bool),
    Set(RoomNumber, Setting, bool),
    ReadMessages(Chat),
    DeleteMessage(Marker),
    DeleteRoom(RoomNumber),
    DeleteAccount(User),
}
