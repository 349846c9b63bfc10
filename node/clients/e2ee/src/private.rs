//! Contacts that servers do not store, as specified in `docs/protocols/private-contacts.md`.
//!
//! Each side of a private contact reads one mailbox, which belongs to keys instead of an account. A
//! [`Device`](crate::Device) whose host is a [`MailboxHost`] has the `private_*` methods. The application:
//!
//! 1. calls [`private_sync`](crate::Device::private_sync) after logging in;
//! 2. calls [`private_poll`](crate::Device::private_poll) for the contacts that [are
//!    due](crate::Device::private_due), and passes mailbox events to
//!    [`private_receive`](crate::Device::private_receive);
//! 3. takes the [events](crate::Device::private_events) after every call.

pub(crate) mod conversation;
pub(crate) mod entry;
pub(crate) mod history;
pub(crate) mod invitation;
pub(crate) mod mailbox;
pub(crate) mod tokens;

use std::fmt;

use serde::Serialize;

pub use history::Message;
pub use invitation::{Inviter, inspect, is_invitation};
pub use mailbox::{MailboxHost, Mailboxes};

pub(crate) const MINUTE_MS: u64 = 60_000;
pub(crate) const DAY_MS: u64 = 24 * 60 * MINUTE_MS;

/// An invitation that this account has created.
#[derive(Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Invitation {
    /// The ID of the contact that it will become.
    pub contact: String,
    /// The text to pass on. The first account that accepts it becomes the contact.
    pub text: String,
    /// When it expires, in Unix milliseconds.
    pub expires_ms: u64,
}

/// Omits the text, which holds keys.
impl fmt::Debug for Invitation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Invitation").finish_non_exhaustive()
    }
}

/// An entry of the list of private contacts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Contact {
    /// Its ID on all devices of this account. No server and no other account knows it.
    pub id: String,
    /// The user's name for it, which may be empty.
    pub name: String,
    /// Whether messages can be sent.
    pub state: ContactState,
    /// The contact's account ID. Unless it is a network address, it is only the contact's claim.
    pub account: Option<String>,
    /// The fingerprint of the contact's identity.
    pub fingerprint: Option<String>,
    /// The cluster that the contact reads from.
    pub url: Option<String>,
    /// The IDs of the mailboxes that this account reads, in base64 with padding.
    pub mailboxes: Vec<String>,
    /// The number of unread messages.
    pub unread: usize,
    /// The number of messages and changes that have not reached the contact's mailbox.
    pub pending: usize,
    /// Whether entries were deleted before this device had read them.
    pub incomplete: bool,
    /// The latest message.
    pub last: Option<Message>,
}

/// The state of a private contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_enums, reason = "released")]
pub enum ContactState {
    /// The invitation has not been accepted yet.
    Invited,
    /// The invitation was not accepted in time.
    Expired,
    /// The inviter's cluster has not confirmed the acceptance yet. Polling retries it.
    Accepting,
    /// Messages can be sent.
    Active,
    /// The contact has blocked this account, or its mailbox has expired. Messages are queued until it
    /// announces a new one.
    Unreachable,
    /// This account's identity was reset, or two guests used the invitation. The history stays readable.
    Ended,
}

/// A change that the application should show.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Event {
    /// The contact's ID.
    pub contact: String,
    /// A new or changed message. `None` if the contact's list entry has appeared, changed or disappeared.
    pub message: Option<Message>,
}
