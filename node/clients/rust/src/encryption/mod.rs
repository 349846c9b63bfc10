//! End-to-end encryption, specified in `docs/protocols/encryption.md`.
//!
//! [`Encryption`] connects the protocol logic of [`tim_e2ee`] to a [`Client`]. Its events and history hold
//! decrypted messages, and [`Protection::of`] tells how each was protected. Only
//! [`Encryption::forward_as_plaintext`] sends plain text.
//!
//! ```no_run
//! use tim_client::encryption::{Content, DeviceStore, Encryption, Protection, RecoveryKey, Status};
//! use tim_client::messenger::{Chat, MessengerOptions};
//! use tim_client::{Credentials, Options};
//!
//! # async fn run(friend: String, recovery_key: RecoveryKey) -> anyhow::Result<()> {
//! let credentials = Credentials::password("alice", "my-secret", "");
//! let options = Options::new("ws://127.0.0.1:5080".parse()?, credentials);
//! let store = DeviceStore::open("alice.keys".as_ref())?;
//! let (encryption, mut events) = Encryption::connect(options, MessengerOptions::default(), store).await?;
//!
//! let mut device = encryption.device().await;
//! match device.sync().await? {
//!     // Generate the recovery key, and let the user save it, before this call.
//!     Status::NotSetUp => device.create(&recovery_key, "laptop").await?,
//!     Status::Ready => {}
//!     _ => device.add_device(&recovery_key, "laptop").await?,
//! }
//! drop(device);
//!
//! let chat = Chat::Peer(friend);
//! encryption.enable(&chat).await?;
//! encryption.send(&chat, Content::text("hello")).await?;
//! while let Some(event) = events.next().await {
//!     for message in event.messages() {
//!         println!("{:?} {:?}", Protection::of(message), message.data_string);
//!     }
//! }
//! # Ok(())
//! # }
//! ```

mod continuation;
mod events;
mod files;
mod forward;
mod host;
mod message;
mod outbox;
mod receive;
mod rewinds;
mod search;
mod send;
mod standby;
mod store;
mod twins;

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use tim_e2ee::Device;
use tokio::sync::{Mutex, MutexGuard};

use crate::driver::Order;
use crate::messenger::{Chat, ForwardError, MessengerOptions, TransferError};
use crate::private::Pool;
use crate::{Client, Confirm, ConnectError, Events, Options, Rejection, RequestError, SendError};

pub use continuation::Continuation;
pub use files::UploadedFile;
pub use host::ClientHost;
pub(crate) use host::{Retries, wall_ms};
pub use message::Protection;
pub use send::EncryptedSent;
pub(crate) use store::Storage;
pub use store::{DeviceStore, StoreError};
pub use tim_e2ee as e2ee;
pub use tim_e2ee::{Access, Contact, Content, Kind, Member, RecoveryKey, Status, Trust};

/// A failed operation of [`Encryption`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The login failed.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The device's state could not be read or written.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A key is missing, has changed or failed a check, or a request for keys failed. No message was sent.
    #[error(transparent)]
    Keys(#[from] tim_e2ee::Error),
    /// The message has no echo. See [`SendError::advice`].
    #[error(transparent)]
    Send(#[from] SendError),
    /// A request failed, after any retries.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// An upload or download failed.
    #[error(transparent)]
    Transfer(#[from] TransferError),
    /// The message is not a decrypted message, or lacks the attachment to download. Retrying does not help.
    #[error("the message has no decrypted {0}")]
    NotDecrypted(&'static str),
    /// The message cannot be forwarded.
    #[error(transparent)]
    Forward(#[from] ForwardError),
    /// Plain text was meant for an encrypted conversation. Nothing was sent.
    #[error("the conversation is encrypted; use Encryption::forward")]
    Encrypted,
}

impl Error {
    /// The server's reason, if it rejected a message or request.
    #[must_use]
    pub fn rejection(&self) -> Option<Rejection> {
        match self {
            Self::Send(SendError::Rejected(rejection)) | Self::Request(RequestError::Rejected(rejection)) => {
                Some(rejection.clone())
            }
            Self::Keys(tim_e2ee::Error::Server { code, info }) => Some(Rejection {
                number: *code,
                info: info.clone(),
            }),
            _ => None,
        }
    }
}

/// One device of an account, with its client. Cheap to clone.
#[derive(Clone)]
pub struct Encryption(Arc<Shared>);

struct Shared {
    client: Client,
    device: Mutex<Device<ClientHost>>,
    /// One lock per conversation with a message in flight.
    senders: Mutex<HashMap<Chat, Weak<Mutex<()>>>>,
    requests: Arc<AtomicU64>,
    /// The host that stored the grants of the outbound sessions.
    grants_host: AtomicUsize,
    keeps_udtype: bool,
    mailboxes: Arc<Mutex<Pool>>,
    outbox_storage: Option<Arc<Storage>>,
    read_mids: Mutex<twins::ReadMids>,
}

impl fmt::Debug for Encryption {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Encryption").finish_non_exhaustive()
    }
}

impl Encryption {
    /// Like [`Client::connect_messenger`], but logs in as the store's device and decrypts the events. A
    /// delivery is confirmed only after its key was fetched or found missing. The events end when the last
    /// clone of the result is dropped.
    ///
    /// Keep reading the events: unconfirmed deliveries hold back the echoes of later messages.
    /// Call [`Device::sync`] next, and before exiting.
    ///
    /// # Errors
    /// The login fails, or the store cannot be written.
    pub async fn connect(
        mut options: Options,
        mut messenger: MessengerOptions,
        store: DeviceStore,
    ) -> Result<(Self, Events), Error> {
        if !store.is_shared() {
            messenger = messenger.device(store.device_id());
            messenger.standby_login = store.state().standby_login().cloned();
            store.keep_device_id().await?;
        }
        let confirm = std::mem::replace(&mut options.confirm, Confirm::ByApplication);
        let keeps_udtype = messenger.keeps_udtype;
        let events_max = options.limits.events_max.max(1);
        let (client, events) = Client::connect_messenger(options, messenger).await?;
        client.order(Order::ReportDuplicates).await?;
        let encryption = Self::start(client, store, keeps_udtype)?;
        let events = events::decrypt(&encryption, events, confirm, events_max);
        Ok((encryption, events))
    }

    /// Uses a client that is already logged in, for sending and history. Its events stay encrypted.
    ///
    /// # Errors
    /// The store belongs to another account.
    pub fn new(client: Client, store: DeviceStore) -> Result<Self, Error> {
        Self::start(client, store, false)
    }

    fn start(client: Client, mut store: DeviceStore, keeps_udtype: bool) -> Result<Self, Error> {
        let requests = Arc::<AtomicU64>::default();
        let (saved_outbox, outbox_storage) = store.outbox.take().unzip();
        let (state, storage) = store.into_parts();
        let host = ClientHost::new(client.clone(), storage, Arc::clone(&requests));
        let mailboxes = Arc::clone(&host.mailboxes);
        let device = Mutex::new(Device::new(host, client.node(), state)?);
        let encryption = Self(Arc::new(Shared {
            client,
            device,
            senders: Mutex::default(),
            requests,
            grants_host: AtomicUsize::default(),
            keeps_udtype,
            mailboxes,
            outbox_storage: outbox_storage.map(Arc::new),
            read_mids: Mutex::default(),
        }));
        outbox::follow(&encryption, &saved_outbox.unwrap_or_default());
        rewinds::follow(&encryption);
        standby::follow(&encryption);
        Ok(encryption)
    }

    /// The client. Messages that it sends itself are not encrypted, and an encrypted conversation rejects
    /// them.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.0.client
    }

    /// Locks the device, to set up the identity and to manage devices, contacts and members. Events and the
    /// other methods wait until the guard is dropped.
    pub async fn device(&self) -> MutexGuard<'_, Device<ClientHost>> {
        self.0.device.lock().await
    }

    /// Locks the connections for private contacts. Lock the device first.
    pub(crate) async fn mailboxes(&self) -> MutexGuard<'_, Pool> {
        self.0.mailboxes.lock().await
    }

    /// The number of requests for keys and history so far, without retries.
    #[must_use]
    pub fn request_count(&self) -> u64 {
        self.0.requests.load(Ordering::Relaxed)
    }

    /// Makes a conversation encrypted, which is final. A room must be new, private and founded by this
    /// account.
    ///
    /// # Errors
    /// [`tim_e2ee::Error::PeerNotSetUp`] until the peer has created its keys.
    pub async fn enable(&self, chat: &Chat) -> Result<(), Error> {
        Ok(self.device().await.enable(&chat.into()).await?)
    }

    /// Returns whether a conversation is encrypted.
    ///
    /// # Errors
    /// The server cannot be reached.
    pub async fn is_encrypted(&self, chat: &Chat) -> Result<bool, Error> {
        Ok(self.device().await.is_encrypted(&chat.into()).await?)
    }

    /// Signs accounts into the member list of an encrypted room, and requests to add them. As for
    /// [`Client::pull_into_room`], each outcome arrives as an [`Event::Ack`](crate::Event::Ack).
    ///
    /// # Errors
    /// This account is not the founder, or one of the accounts has no keys.
    pub async fn add_members(&self, room: &str, accounts: &[String]) -> Result<(), Error> {
        // Stays locked, because another admission would drop the accounts that have not joined yet.
        let mut device = self.device().await;
        device.admit(room, accounts).await?;
        for account in accounts {
            self.client().pull_into_room(room, account).await?;
        }
        Ok(())
    }

    /// Requests to remove an account from an encrypted room, and signs the member list without it.
    ///
    /// # Errors
    /// This account is not the founder. A manager's removal takes effect regardless.
    pub async fn remove_member(&self, room: &str, account: &str) -> Result<(), Error> {
        self.client().kick_from_room(room, account).await?;
        Ok(self.device().await.admit(room, &[]).await?)
    }
}

impl From<&Chat> for tim_e2ee::Chat {
    fn from(chat: &Chat) -> Self {
        match chat.canonical() {
            Chat::Peer(peer) => Self::Peer(peer),
            Chat::Room(room) => Self::Room(room),
        }
    }
}
