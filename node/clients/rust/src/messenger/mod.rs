//! TimCluster's messenger extensions, specified in `docs/protocols/messenger.md`.
//!
//! The calls are methods of [`Client`]. Edits, reactions and events need a client from
//! [`Client::connect_messenger`]; the other calls work with any client. A server without the extensions
//! rejects them with 4104.
//!
//! ```no_run
//! use tim_client::messenger::{Chat, ConversationList, MessengerOptions, Update};
//! use tim_client::{Client, Credentials, Options};
//!
//! # async fn run(friend: String) -> anyhow::Result<()> {
//! let credentials = Credentials::password("alice", "my-secret", "");
//! let options = Options::new("ws://127.0.0.1:5080".parse()?, credentials);
//! let messenger = MessengerOptions::default().device("laptop");
//! let (client, mut events) = Client::connect_messenger(options, messenger).await?;
//!
//! let chat = Chat::Peer(friend);
//! let file = tokio::fs::File::open("cat.png").await?;
//! let size = file.metadata().await?.len();
//! let picture = client.upload(&chat, "cat.png", "image/png", size, file).await?;
//! client.send_attachment(&chat, &picture, "My cat").await?;
//!
//! let mut list = ConversationList::default();
//! client.sync_conversations(&mut list).await?;
//! while let Some(event) = events.next().await {
//!     for update in client.updates(&event) {
//!         match update {
//!             Update::Changed { .. } | Update::Rewind => client.sync_conversations(&mut list).await?,
//!             other => println!("{other:?}"),
//!         }
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod account;
mod attachments;
mod audience;
mod directory;
mod fetch;
mod forward;
mod growing;
mod history;
mod list;
mod markers;
mod mentions;
mod messages;
mod report;
mod requests;
mod rooms;
mod search;
mod update;
mod writer;

use std::collections::BTreeMap;
use std::fmt;

use tim_wire::extension::{TimConversation, TimRequest, TimResponse, login};
use tim_wire::structs::message_kind;
use tim_wire::{ErrorCode, TimMessage};

use crate::login::Login;
use crate::network::{AddressLogin, StandbyLogin};
use crate::{Client, ConnectError, Credentials, Events, Options, Rejection, RequestError};

pub use attachments::TransferError;
#[doc(hidden)]
pub use attachments::shorten_name;
pub use audience::Attend;
pub use directory::{DirectoryPage, DirectorySettings, OpenRoom, Person};
pub use fetch::Fetcher;
pub use forward::ForwardError;
pub(crate) use forward::{forwarded, forwarded_keys};
pub use growing::{GrowingMessage, GrowingMessages};
pub use history::{HistoryOptions, HistoryPage, ReactionPage};
pub use list::ConversationList;
pub use markers::{Markers, Revision};
pub use mentions::{MentionPage, Mentions};
pub use report::{Report, ReportReason};
pub use rooms::{Invitation, LinkPreview};
pub use search::Search;
pub use update::{MessageKey, Update};
pub use writer::MessageWriter;

/// A conversation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Chat {
    /// The direct conversation with an account, which may be the client's own. An address may be checksummed.
    Peer(String),
    /// A room.
    Room(String),
}

impl Chat {
    /// Returns the conversation of a message, as seen by the account `me`. A system message has none.
    #[must_use]
    pub fn of_message(message: &TimMessage, me: &str) -> Option<Self> {
        match message.ms_type {
            message_kind::ROOM => message.room_node().map(|room| Self::Room(room.to_owned())),
            message_kind::DIRECT => {
                let peer = message
                    .from_node()
                    .filter(|from| *from != me)
                    .or(message.to_node());
                peer.map(|peer| Self::Peer(peer.to_owned()))
            }
            _ => None,
        }
    }

    /// Returns the conversation of a list item.
    #[must_use]
    pub fn of_item(item: &TimConversation) -> Option<Self> {
        Self::named(item.peer.clone(), item.room.clone())
    }

    /// Returns an empty message to this conversation, for [`Client::send_message`].
    #[must_use]
    pub fn message(&self, od_type: i8) -> TimMessage {
        match self {
            Self::Peer(peer) => TimMessage::direct(tim_e2ee::network::to_account(peer), od_type),
            Self::Room(room) => TimMessage::to_room(room, od_type),
        }
    }

    /// Replaces a checksummed address with its account ID.
    pub(crate) fn canonical(&self) -> Self {
        match self {
            Self::Peer(peer) => Self::Peer(tim_e2ee::network::to_account(peer).into_owned()),
            Self::Room(_) => self.clone(),
        }
    }

    pub(crate) fn named(peer: Option<String>, room: Option<String>) -> Option<Self> {
        room.map(Self::Room).or(peer.map(Self::Peer))
    }

    pub(crate) fn request(&self, op: &str) -> TimRequest {
        let (peer, room) = match self.canonical() {
            Self::Peer(peer) => (Some(peer), None),
            Self::Room(room) => (None, Some(room)),
        };
        TimRequest {
            peer,
            room,
            ..request(op)
        }
    }
}

fn request(op: &str) -> TimRequest {
    TimRequest {
        op: op.to_owned(),
        ..TimRequest::default()
    }
}

fn required<T>(field: Option<T>, name: &str) -> Result<T, RequestError> {
    field.ok_or_else(|| {
        RequestError::Rejected(Rejection {
            number: ErrorCode::Undefined.number(),
            info: format!("the server's response has no {name}; upgrade the server"),
        })
    })
}

/// A device credential, or the token of a link to a room.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiringToken {
    /// The secret.
    pub token: String,
    /// In Unix nanoseconds.
    pub expires_at: i64,
}

impl ExpiringToken {
    fn of(response: TimResponse) -> Result<Self, RequestError> {
        Ok(Self {
            token: required(response.token, "token")?,
            expires_at: required(response.expires_at, "expiresAt")?,
        })
    }
}

impl fmt::Debug for ExpiringToken {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("ExpiringToken");
        fields
            .field("expires_at", &self.expires_at)
            .finish_non_exhaustive()
    }
}

/// Further options of [`Client::connect_messenger`].
#[derive(Clone, Default)]
pub struct MessengerOptions {
    device: Option<String>,
    credential: Option<String>,
    failover: bool,
    local_store: bool,
    batched_reads: bool,
    gaps: bool,
    is_returning: bool,
    pub(crate) keeps_udtype: bool,
    address: Option<Box<AddressLogin>>,
    /// What the device has stored.
    pub(crate) standby_login: Option<StandbyLogin>,
}

impl fmt::Debug for MessengerOptions {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (formatter.debug_struct("MessengerOptions"))
            .field("device", &self.device)
            .field("failover", &self.failover)
            .field("local_store", &self.local_store)
            .field("address", &self.address)
            .finish_non_exhaustive()
    }
}

impl MessengerOptions {
    /// Sets a stable device ID of 1 to 64 bytes, which gives the device its own delivery cursor.
    #[must_use]
    pub fn device(self, id: impl Into<String>) -> Self {
        Self {
            device: Some(id.into()),
            ..self
        }
    }

    /// Logs in and reconnects with the result of [`Client::create_device_credential`], in place of the
    /// options' credentials, which can be [`Credentials::none`]. It needs the same [device](Self::device). An
    /// address has none.
    #[must_use]
    pub fn credential(self, token: impl Into<String>) -> Self {
        Self {
            credential: Some(token.into()),
            ..self
        }
    }

    /// Lets the server send a room's `read` events in one frame. The application still receives them one by
    /// one.
    #[must_use]
    pub fn batched_reads(self) -> Self {
        Self {
            batched_reads: true,
            ..self
        }
    }

    /// Lets the server replace all but the end of a long backlog with an [`Update::Gap`]. Do not use it in a
    /// program that must handle every message.
    #[must_use]
    pub fn gaps(self) -> Self {
        Self { gaps: true, ..self }
    }

    /// Declares that the [device](Self::device) stores messages, as `docs/protocols/local-store.md`
    /// specifies. Its list items then have [`Markers`], and messages from the account's other devices need a
    /// confirmation like any delivery.
    #[must_use]
    pub fn local_store(self) -> Self {
        Self {
            local_store: true,
            ..self
        }
    }

    /// Declares that the [device](Self::device) has data from an earlier login. The login then
    /// [fails](Rejection::is_device_removed) if the device was removed since, instead of adding it again.
    #[must_use]
    pub fn returning(self) -> Self {
        Self {
            is_returning: true,
            ..self
        }
    }

    /// Keeps `udtype` in decrypted messages. It is outside the ciphertext, so the server can read and change
    /// it.
    #[must_use]
    pub fn unauthenticated_udtype(self) -> Self {
        Self {
            keeps_udtype: true,
            ..self
        }
    }

    /// Fails over to other data centres, as [`Client::connect_with_failover`] does.
    #[must_use]
    pub fn failover(self) -> Self {
        Self {
            failover: true,
            ..self
        }
    }

    /// Logs in as the account's [address](crate::network). It then fails over between its hosts, not data
    /// centres.
    #[must_use]
    pub fn address(self, login: AddressLogin) -> Self {
        Self {
            address: Some(Box::new(login)),
            ..self
        }
    }
}

impl Client {
    /// Like [`Self::connect`], but opts in to edits, reactions and events, which [`Self::updates`] decodes.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_messenger(
        mut options: Options,
        messenger: MessengerOptions,
    ) -> Result<(Self, Events), ConnectError> {
        let mut keys = BTreeMap::from([(login::EXTENSIONS.to_owned(), "1".to_owned())]);
        keys.extend(messenger.device.map(|id| (login::DEVICE.to_owned(), id)));
        if messenger.batched_reads {
            keys.insert(login::BATCHED_READS.to_owned(), "1".to_owned());
        }
        if messenger.gaps {
            keys.insert(login::GAPS.to_owned(), "1".to_owned());
        }
        if messenger.local_store {
            keys.insert(login::STORE.to_owned(), "1".to_owned());
        }
        if messenger.is_returning {
            keys.insert(login::RETURNING.to_owned(), "1".to_owned());
        }
        if let Some(credential) = messenger.credential {
            keys.insert(login::CREDENTIAL.to_owned(), credential);
            options.credentials = Credentials::none();
        }
        if let Some(address) = messenger.address {
            let login = Login::for_address(Some(keys), *address, options.server.clone());
            login.set_partner(messenger.standby_login.as_ref());
            Self::start(options, login).await
        } else if messenger.failover {
            Self::start_with_failover(options, Some(keys)).await
        } else {
            Self::start(options, Login::new(Some(keys))).await
        }
    }
}
