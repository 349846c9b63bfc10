//! The optional settings of a messenger.

use std::sync::Arc;
use std::time::Duration;

use tim_client::Credentials;

use crate::{Error, Result};

const TOKEN_WAIT_MAX: Duration = Duration::from_secs(30);

/// The further settings of [`Messenger::open_with`](crate::Messenger::open_with).
#[derive(Clone)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Options {
    /// Supplies the tokens with which the messenger logs in by itself.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub token_provider: Option<Arc<dyn TokenProvider>>,
    /// Stores events for `next_stored_event`.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub durable_events: bool,
    /// Follows which friends are online.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub presence: bool,
    /// Stores the deployment's other data centres, and connects to them while the server is unreachable.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub failover: bool,
    /// The size limit of the cached attachments. 0 turns the cache off.
    #[cfg_attr(feature = "uniffi", uniffi(default = 67_108_864))]
    pub media_cache_bytes: u64,
    /// Logs in as this address in a network of clusters. It has no device credential, so pass its owner's
    /// login in each run.
    #[cfg_attr(feature = "uniffi", uniffi(default = None))]
    pub address: Option<String>,
    /// Receives only the end of a long backlog, and loads the rest when it is shown. The skipped messages
    /// cause no events.
    #[cfg_attr(feature = "uniffi", uniffi(default = false))]
    pub gaps: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            token_provider: None,
            durable_events: false,
            presence: false,
            failover: false,
            media_cache_bytes: 64 << 20,
            address: None,
            gaps: false,
        }
    }
}

impl Options {
    pub(crate) async fn new_token(&self) -> Result<Credentials> {
        let provider = self.token_provider.as_ref().ok_or(Error::LoginRequired)?;
        match tokio::time::timeout(TOKEN_WAIT_MAX, provider.token()).await {
            Ok(Ok(token)) => Ok(Credentials::bot(&token)),
            Ok(Err(TokenError::SignedOut)) => Err(Error::LoginRequired),
            Ok(Err(error)) => Err(Error::unavailable(error)),
            Err(_) => Err(Error::unavailable("the token provider has not responded in 30 s")),
        }
    }
}

/// The app's identity provider. In Rust, implement it with [`async_trait`](macro@crate::async_trait).
#[cfg_attr(feature = "uniffi", uniffi::export(with_foreign))]
#[async_trait::async_trait]
pub trait TokenProvider: Send + Sync {
    /// Returns a valid JWT, login token or bot's credential. It is called again when that has expired or is
    /// refused.
    async fn token(&self) -> Result<String, TokenError>;
}

/// Why a [`TokenProvider`] has no token.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Error))]
pub enum TokenError {
    /// The messenger is `Offline`, and retries. Any other exception counts as this.
    #[error("the token provider has failed: {reason}")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// The messenger is `LoginRequired` until `resume`.
    #[error("the user has signed out; sign in at the identity provider")]
    SignedOut,
}

#[cfg(feature = "uniffi")]
impl From<uniffi::UnexpectedUniFFICallbackError> for TokenError {
    fn from(error: uniffi::UnexpectedUniFFICallbackError) -> Self {
        Self::Unavailable { reason: error.reason }
    }
}
