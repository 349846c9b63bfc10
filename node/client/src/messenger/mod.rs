//! TimCluster's messenger extensions, specified in `docs/clients/messenger.md`.
//!
//! The calls are methods of [`Client`]. Edits, reactions and events need a client from [`Client::connect_messenger`];
//! the other calls work with any client. A server without the extensions rejects them with 4104.
//!
//! ```no_run
//! use tim_client::messenger::{Chat, ConversationList, MessengerOptions, Update};
//! use tim_client::{Client, Credentials, Options};
//!
//! # async fn run(friend: String) -> anyhow::Result<()> {
//! let options = Options::new("ws://127.0.0.1:5080".parse()?, Credentials::password("alice", "secret", ""));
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
//!             Update::Changed { .. } => client.sync_conversations(&mut list).await?,
//!             other => println!("{other:?}"),
//!         }
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod account;
mod attachments;
mod list;
mod messages;
mod requests;
mod update;

use std::collections::BTreeMap;

use tim_wire::TimMessage;
use tim_wire::extension::{TimConversation, TimRequest, login};
use tim_wire::structs::message_kind;

use crate::login::Login;
use crate::network::AddressLogin;
use crate::{Client, ConnectError, Events, Options};

pub use attachments::TransferError;
pub use list::ConversationList;
pub use requests::HistoryPage;
pub use update::Update;

/// A conversation.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Chat {
    /// The direct conversation with an account, which may be the client's own.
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
            Self::Peer(peer) => TimMessage::direct(peer, od_type),
            Self::Room(room) => TimMessage::to_room(room, od_type),
        }
    }

    fn named(peer: Option<String>, room: Option<String>) -> Option<Self> {
        room.map(Self::Room).or(peer.map(Self::Peer))
    }

    pub(crate) fn request(&self, op: &str) -> TimRequest {
        let (peer, room) = match self.clone() {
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

/// Further options of [`Client::connect_messenger`].
#[derive(Debug, Clone, Default)]
pub struct MessengerOptions {
    device: Option<String>,
    failover: bool,
    address: Option<Box<AddressLogin>>,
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

    /// Fails over to other data centres, as [`Client::connect_with_failover`] does.
    #[must_use]
    pub fn failover(self) -> Self {
        Self {
            failover: true,
            ..self
        }
    }

    /// Logs in as the account's [address](crate::network). It then fails over between its hosts, not data centres.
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
        if let Some(address) = messenger.address {
            let login = Login::for_address(Some(keys), *address, &mut options);
            Box::pin(Self::start(options, login)).await
        } else if messenger.failover {
            Box::pin(Self::start_with_failover(options, Some(keys))).await
        } else {
            Box::pin(Self::start(options, Login::new(Some(keys)))).await
        }
    }
}
