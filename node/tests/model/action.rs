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

pub(crate) const DEVICES: [Device; 2] = [Device::Classic, Device::Modern];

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
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let direct = (0..USERS).flat_map(|one| (one..USERS).map(move |other| Self::Direct(one, other)));
        direct.chain([PRIVATE, OPEN].map(Self::Room))
    }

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
    /// Registers a third device for push notifications, and leaves it offline.
    RegisterPush(User),
    /// Connects the device first if necessary.
    As(User, Device, Request),
    Api(Role, Call),
    /// Only in the histories that check convergence.
    Fault(Fault),
}

/// A site is a data centre or a federated cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Sets a site's wall clock ahead by so many seconds, and corrects all others.
    Skew(usize, i64),
    Cut(usize, usize),
    /// Ends all cuts, and waits until the sites agree.
    Heal,
}

impl Action {
    /// Returns the message that it refers to.
    pub(crate) fn target(self) -> Option<Marker> {
        use Request::{Burn, Download, Edit, MarkRead, MuteChat, React, Revoke};
        match self {
            Self::As(
                _,
                _,
                Edit(target)
                | React(target)
                | Revoke(target)
                | Burn(target)
                | MarkRead(target)
                | MuteChat(target, _)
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
    /// Quotes the conversation's previous message. With a room, a direct message is private between two of its members.
    Send(Chat, Option<RoomNumber>),
    /// Sends a transient message.
    Stream(Chat, Option<RoomNumber>),
    Type(Chat),
    Edit(Marker),
    React(Marker),
    /// Carries a text, as when a client sends back a copy of the message.
    Revoke(Marker),
    Burn(Marker),
    MarkRead(Marker),
    /// Sets the user's preference `muted` for the conversation of a message.
    MuteChat(Marker, bool),
    Download(Marker),
    History(Chat),
    Receipts(Chat),
    List,
    /// Reads what an export holds besides the list and the histories: friends, blocks, rooms and their leaders.
    Export,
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
