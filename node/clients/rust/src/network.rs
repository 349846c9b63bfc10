//! Addresses in a network of clusters, specified in `docs/protocols/network.md`.
//!
//! An address is a second account, whose ID is the user's master key. The local account that owns it joins
//! the network and requests its login tokens. Addresses talk only to addresses, always encrypted.
//!
//! Show users [`display_address`], which has a checksum, and pass their input through [`read_address`].
//!
//! ```no_run
//! use tim_client::encryption::{Content, DeviceStore, Encryption, RecoveryKey};
//! use tim_client::messenger::{Chat, MessengerOptions};
//! use tim_client::network::{AddressLogin, Join};
//! use tim_client::{Client, Credentials, Options};
//!
//! # async fn run(friend: String, key: RecoveryKey) -> anyhow::Result<()> {
//! let credentials = Credentials::password("alice", "my-secret", "");
//! let options = Options::new("ws://127.0.0.1:5080".parse()?, credentials);
//! let (owner, _) = Client::connect(options.clone()).await?;
//! // On a second host, also poll `network` until the state is `Active`.
//! owner.join_network(&key, Join::default()).await?;
//! owner.close().await;
//!
//! let messenger = MessengerOptions::default().address(AddressLogin::new(key.address()));
//! let store = DeviceStore::open("address.keys".as_ref())?;
//! let (encryption, _events) = Encryption::connect(options, messenger, store).await?;
//! encryption.device().await.set_up_address(&key, "laptop").await?;
//!
//! if encryption.client().find_address(&friend).await?.is_some() {
//!     encryption.client().add_friend(&friend, "").await?;
//!     // Succeeds once the friend has accepted.
//!     encryption.send(&Chat::Peer(friend), Content::text("hello")).await?;
//! }
//! # Ok(())
//! # }
//! ```

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tim_e2ee::{Error, RecoveryKey, network};

use crate::Client;
use crate::encryption::ClientHost;
use crate::partner::Partner;

pub use crate::outbox::Waiting;
pub use tim_e2ee::network::{
    Cluster, HostChoice, Hosting, Join, JoinMode, Network, Replace, StandbyChoice, StandbyLogin,
    StandbyState, display_address, is_address, is_meant_as_address, parse_address, read_address, to_account,
};

/// How long a request is retried after transient failures, such as a failed lookup.
const RETRY_MAX: Duration = Duration::from_secs(10);

/// How to log in as an address. The server and credentials in [`Options`](crate::Options) are those of its
/// owner on its first host.
///
/// To get a token, the client briefly logs in as the owner, which counts towards that account's session
/// limit.
///
/// If a partner of that host is the address's [standby](Network::standby), an
/// [`Encryption`](crate::encryption::Encryption) fails over to it by itself, and hands over the
/// [writes](crate::encryption::Encryption::waiting_writes) that it lacks. It returns within a minute once the
/// first host accepts a login.
#[derive(Clone)]
pub struct AddressLogin {
    pub(crate) address: String,
    pub(crate) token: Option<String>,
    pub(crate) partner: Arc<Partner>,
    pub(crate) partner_tls: Option<Arc<rustls::ClientConfig>>,
}

impl AddressLogin {
    /// Logs in as `address`, and refuses a server that logs in another account.
    #[must_use]
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: to_account(&address.into()).into_owned(),
            token: None,
            partner: Arc::default(),
            partner_tls: None,
        }
    }

    /// Verifies the certificate of a partner with this configuration, instead of that of the first host.
    #[must_use]
    pub fn trusting_partner(self, tls: Arc<rustls::ClientConfig>) -> Self {
        Self {
            partner_tls: Some(tls),
            ..self
        }
    }

    /// Tries this result of [`Client::address_token`] first, which saves the owner's login.
    #[must_use]
    pub fn token(self, token: String) -> Self {
        Self {
            token: Some(token),
            ..self
        }
    }
}

impl fmt::Debug for AddressLogin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("AddressLogin").finish_non_exhaustive()
    }
}

/// The requests for addresses. They are retried for 10 s after transient failures, and are safe to repeat.
impl Client {
    /// Returns the network, with this account's address if it has one.
    ///
    /// # Errors
    /// The cluster is not in a network.
    pub async fn network(&self) -> Result<Network, Error> {
        network::status(&self.network_host()).await
    }

    /// Returns the hosts of an address or invitation, or `None` if there is no such address. Call it before a
    /// friend request.
    ///
    /// # Errors
    /// The text is malformed, or the lookup fails.
    pub async fn find_address(&self, text: &str) -> Result<Option<Network>, Error> {
        network::find(&self.network_host(), text).await
    }

    /// Makes this cluster a host of the address of `key`, owned by this local account. Copying continues in
    /// the background.
    ///
    /// # Errors
    /// The account owns another address, or the address has two other hosts.
    pub async fn join_network(&self, key: &RecoveryKey, options: Join<'_>) -> Result<Network, Error> {
        network::join(&self.network_host(), self.node(), key, options).await
    }

    /// Like [`Self::join_network`], with a choice of the standby, or of a lost host to replace.
    ///
    /// # Errors
    /// As [`Self::join_network`], or the choice names no such cluster.
    pub async fn join_network_with(
        &self,
        key: &RecoveryKey,
        options: Join<'_>,
        choice: HostChoice<'_>,
    ) -> Result<Network, Error> {
        network::join_with(&self.network_host(), self.node(), key, options, choice).await
    }

    /// Starts to hand this local account's address over to its other host. Poll [`Self::network`] until its
    /// state is `None`.
    ///
    /// # Errors
    /// There is no other host.
    pub async fn leave_network(&self, key: &RecoveryKey) -> Result<Network, Error> {
        network::leave(&self.network_host(), key).await
    }

    /// Returns a single-use login token for this local account's address.
    ///
    /// # Errors
    /// The account has no address on this cluster.
    pub async fn address_token(&self) -> Result<String, Error> {
        network::token(&self.network_host()).await
    }

    /// Whether the current connection is to the address's partner.
    #[must_use]
    pub fn is_on_standby(&self) -> bool {
        self.host().is_some_and(|host| host > 0)
    }

    fn network_host(&self) -> ClientHost {
        ClientHost::without_state(self.clone(), RETRY_MAX)
    }
}
