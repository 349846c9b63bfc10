//! The policy of an operation of command 98. Features declare it, and
//! [`messenger::policy`](crate::messenger::policy) finds it.

mod write_paths;

pub use write_paths::{Ending, Hook, Rules, WritePath};

pub(crate) use Bots::{BotsToo, NoBots};
pub(crate) use Content::{Carries, NoContent};
pub(crate) use Fetch::{Fetchable, NoFetch};
pub(crate) use MissingRoom::{NoSuchRoom, NotAMember};
pub(crate) use Ordering::{Background, Exclusive, Immediate};

/// Everything that follows from an operation's name alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Policy {
    /// The value of `request.op`. It is never a client's own text, so telemetry can use it.
    pub name: &'static str,
    pub route: Route,
    pub ordering: Ordering,
    pub bots: Bots,
    pub fetch: Fetch,
    pub missing_room: MissingRoom,
    pub content: Content,
}

impl Policy {
    /// Applies to a name that no feature declares.
    pub(crate) const UNKNOWN: Self = Self {
        name: "unknown",
        route: Route::Service,
        ordering: Exclusive,
        bots: NoBots,
        fetch: NoFetch,
        missing_room: NoSuchRoom,
        content: NoContent,
    };
}

/// Where an operation runs. It is known before any other field is validated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// In [`Service::extension`](crate::Service::extension), which rejects an unknown name.
    Service,
    /// In the adapter, which must respond before the account's sessions are closed.
    DeleteAccount,
    /// On the connection that owns the streamed message.
    Stream(StreamStep),
    /// On its session, as soon as its frame is read.
    Watch,
    /// On the connection of a session or a guest, which knows the rooms that it attends.
    Audience(AudienceOp),
    /// On a connection without a login, which it dedicates to mailboxes.
    MailboxInfo,
    /// On a mailbox connection.
    Mailbox(MailboxOp),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamStep {
    Start,
    Append,
    Finish,
    Abort,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AudienceOp {
    Attend,
    Stop,
    Authors,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MailboxOp {
    Create,
    Put,
    Fetch,
    Trim,
    Delete,
}

/// How an operation is ordered with the other frames of its connection. Responses always keep the order of
/// their requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ordering {
    /// It waits for the earlier requests, and all later frames wait for it.
    Exclusive,
    /// It waits for the earlier requests. Later messages and confirmations do not wait, because it cannot
    /// affect them.
    Background,
    /// It does not wait for background requests, and later messages do not wait for it.
    Immediate,
}

/// Whether a bot's session may send an operation. An ordinary user's permissions apply on top.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bots {
    BotsToo,
    NoBots,
}

/// Whether an operation also runs without a session, in a `TimFetch`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetch {
    /// It only reads, and does not depend on the device.
    Fetchable,
    NoFetch,
}

/// The error of an operation's handler for a room that does not exist. Another tenant's room gets the same
/// one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MissingRoom {
    NotAMember,
    NoSuchRoom,
}

/// Whether an operation brings anything of the caller's choice to other users.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    NoContent,
    Carries(WritePath),
}
