//! The vocabulary of histories. A history's `Debug` form is valid Rust, so a failure can be pasted into a
//! test.

/// One of [`USERS`] accounts.
pub(crate) type User = usize;
pub(crate) const USERS: usize = 4;
/// The number of federated clusters.
pub(crate) const CLUSTERS: usize = 3;

/// [`PRIVATE`] or [`OPEN`]. At the start, the user with the same number is the room's founder and only
/// member.
pub(crate) type RoomNumber = usize;
pub(crate) const PRIVATE: RoomNumber = 0;
pub(crate) const OPEN: RoomNumber = 1;

/// Numbers a step. Any text that the step sends carries this number, and later steps refer to a message, a
/// link or a credential by it.
pub(crate) type Marker = usize;

/// Whether a message carries a file, which holds the message's first text.
pub(crate) fn has_file(marker: Marker, within: Option<RoomNumber>) -> bool {
    marker.is_multiple_of(3) && within.is_none()
}

/// Whether the sender marks a message as burnable.
pub(crate) fn is_burnable(id: Marker) -> bool {
    id % 5 < 3
}

/// Returns the users that a message or an edit mentions.
pub(crate) fn mentioned(marker: Marker) -> Vec<User> {
    match marker % 8 {
        1 => Vec::from_iter(0..USERS),
        2 | 7 => vec![marker / 4 % USERS, (marker / 4 + 1) % USERS],
        _ => Vec::new(),
    }
}

/// Whether the send hook refuses a text.
pub(crate) fn is_offensive(marker: Marker) -> bool {
    marker % 13 == 12
}

pub(crate) type Step = (Marker, Action);

/// The configuration that a history runs under.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Policy {
    #[default]
    Plain,
    /// Invitations need consent, only marked messages can be burnt, and a send hook moderates texts.
    Strict,
    /// As [`Self::Strict`], and the limits on rooms, members, invitations and friend requests are very low.
    /// Users cannot erase other people's messages.
    Tight,
    /// As [`Self::Plain`], with the reach of `security.profile = "app"`.
    Assigned,
}

/// The seeds from here on have [`Policy::Assigned`].
pub(crate) const FIRST_ASSIGNED_SEED: u64 = 1_000_000;

impl Policy {
    /// Whether it has a send hook, and invitations that need consent.
    pub(crate) fn is_strict(self) -> bool {
        matches!(self, Self::Strict | Self::Tight)
    }

    pub(crate) fn of(seed: u64) -> Self {
        if seed >= FIRST_ASSIGNED_SEED {
            return Self::Assigned;
        }
        [Self::Plain, Self::Strict, Self::Plain, Self::Tight][seed as usize % 4]
    }
}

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
    /// No role, but the credential of a bot or a device.
    Holder(Marker),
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
    Announcement,
}

pub(crate) const SETTINGS: [Setting; 3] = [Setting::Closed, Setting::HistoryHidden, Setting::Announcement];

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
    /// Obtains a credential for a fourth device, the laptop.
    Remember(User),
    /// Logs in with a credential, and out again.
    LogIn(Marker),
    /// Connects the device first if necessary.
    As(User, Device, Request),
    Api(Role, Call),
    /// Sends an earlier step's message, edit, reaction or erasure again, with its ID and content.
    Retry(Marker, Path),
    /// Only in the histories that check convergence.
    Fault(Fault),
}

/// How a retry is sent. [`Call::Repost`] is the third way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Path {
    Frame(Device),
    /// As a streamed message, through the admin API.
    Stream,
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
        match self {
            Self::As(
                _,
                _,
                Request::Edit(target)
                | Request::React(target)
                | Request::Unreact(target)
                | Request::RemoveReaction(target, _)
                | Request::Revoke(target)
                | Request::Burn(target)
                | Request::Pin(target, _)
                | Request::MarkRead(target)
                | Request::MuteChat(target, _)
                | Request::MarkUnread(target)
                | Request::Clear(target)
                | Request::Download(target)
                | Request::Report(target)
                | Request::Forward(target, _),
            )
            | Self::Api(_, Call::DeleteMessage(target) | Call::Repost(_, target)) => Some(target),
            _ => None,
        }
    }

    /// Returns the link or the credential that it presents.
    pub(crate) fn token(self) -> Option<Marker> {
        match self {
            Self::LogIn(token)
            | Self::Api(Role::Holder(token), _)
            | Self::As(_, _, Request::In(_, RoomRequest::Follow(token))) => Some(token),
            _ => None,
        }
    }

    /// Returns the conversation that it stores a message in, and the room that the message is private within.
    pub(crate) fn destination(self) -> Option<(Chat, Option<RoomNumber>)> {
        match self {
            Self::As(_, _, Request::Send(chat, within)) => Some((chat, within)),
            Self::As(_, _, Request::Forward(_, chat) | Request::Finish(chat) | Request::Abandon(chat))
            | Self::Api(_, Call::Post(_, chat) | Call::Pipe(_, chat)) => Some((chat, None)),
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
    /// Quotes the conversation's previous message. With a room, a direct message is private between two of
    /// its members.
    Send(Chat, Option<RoomNumber>),
    /// Sends a message with a copy of another message's file.
    Forward(Marker, Chat),
    /// Starts a streamed message with its first piece. It has the number of the step that will end it.
    Start(Chat, Marker),
    /// Adds a piece to the streamed message, and finishes it.
    Finish(Chat),
    /// Closes the connection that writes the streamed message.
    Abandon(Chat),
    /// Sends a transient message.
    Stream(Chat, Option<RoomNumber>),
    Type(Chat),
    /// Names the room that the connection shows.
    Watch(Option<RoomNumber>),
    /// Sends a signal of a call, which is delivered like a message but is in no history.
    Signal(Chat),
    Edit(Marker),
    React(Marker),
    /// Sends an empty reaction.
    Unreact(Marker),
    RemoveReaction(Marker, User),
    Pin(Marker, bool),
    /// Carries a text, as when a client sends back a copy of the message.
    Revoke(Marker),
    Burn(Marker),
    MarkRead(Marker),
    /// Sets the user's preference `muted` for the conversation of a message.
    MuteChat(Marker, bool),
    /// Marks the conversation of a message as unread.
    MarkUnread(Marker),
    Download(Marker),
    /// Clears a conversation's history up to a message.
    Clear(Marker),
    Hide(Chat),
    History(Chat),
    /// Pages forwards through the messages after a step.
    Newer(Chat, Marker),
    /// Pages through the matches in one conversation or in all.
    Search(Option<Chat>),
    /// Pages through the user's mentions.
    Mentions,
    Pins(Chat),
    Report(Marker),
    /// Reports the peer or the room.
    ReportChat(Chat),
    /// Looks up a user by its login name.
    Find(User),
    /// Removes the laptop.
    Forget,
    Receipts(Chat),
    List,
    /// Reads what an export holds besides the list and the histories: friends, blocks, rooms and their
    /// leaders.
    Export,
    In(RoomNumber, RoomRequest),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RoomRequest {
    Join(Text),
    Add(User, Text),
    Accept,
    Decline,
    /// Lists the open invitations.
    Invitations,
    CreateLink,
    RevokeLinks,
    /// Joins by a link.
    Follow(Marker),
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
    /// Sends a message as a user.
    Post(User, Chat),
    /// Sends another text with the ID of an earlier message.
    Repost(User, Marker),
    /// Sends a streamed message as a user.
    Pipe(User, Chat),
    AddMember(RoomNumber, User),
    /// Accepts a user's invitation.
    AcceptFor(RoomNumber, User),
    /// Creates a link as the founder.
    Link(RoomNumber),
    HandOver(RoomNumber, User),
    Silence(RoomNumber, User, bool),
    Set(RoomNumber, Setting, bool),
    ReadMessages(Chat),
    SearchFor(User),
    IssueBot(User),
    RemoveBot(User),
    LogOut(User),
    ResetPassword(User),
    DeleteMessage(Marker),
    DeleteRoom(RoomNumber),
    DeleteAccount(User),
}
