//! The options that a client is created with.

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use tim_wire::{Encoding, TimAuth, Token};

use crate::trust::{self, TrustError};
use crate::{Address, AddressError};

/// A server: the addresses of one cluster.
#[derive(Debug, Clone)]
pub struct Server {
    /// Tried in turn.
    pub addresses: Vec<Address>,
    /// The TLS configuration for `wss` addresses. Without it they cannot be used.
    pub tls: Option<Arc<rustls::ClientConfig>>,
    /// Timeout for connecting to one address, including the handshakes.
    pub connect_timeout: Duration,
    /// Timeout for the response to a registration or token request, once connected.
    pub answer_timeout: Duration,
    /// A W3C trace context for the connection, sent with the upgrade.
    pub traceparent: Option<String>,
}

impl Server {
    /// The default of [`Self::connect_timeout`].
    pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
    /// The default of [`Self::answer_timeout`]. It is long because password hashing is deliberately slow and
    /// limited in concurrency, so in a burst of registrations the last one waits for all the others.
    pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

    /// Trusts the certificate authorities in `authorities`, given in PEM, for the server's `wss` addresses.
    ///
    /// # Errors
    /// The text has no certificate, or an invalid one.
    pub fn trusting(self, authorities: &[u8]) -> Result<Self, TrustError> {
        let tls = Some(trust::trusting(authorities)?);
        Ok(Self { tls, ..self })
    }

    /// Creates a server with these addresses.
    #[must_use]
    pub fn at(addresses: impl IntoIterator<Item = Address>) -> Self {
        Self {
            addresses: addresses.into_iter().collect(),
            tls: None,
            connect_timeout: Self::CONNECT_TIMEOUT,
            answer_timeout: Self::ANSWER_TIMEOUT,
            traceparent: None,
        }
    }
}

/// Parses a comma-separated list of addresses.
impl FromStr for Server {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        let addresses: Result<Vec<Address>, _> = text.split(',').map(str::parse).collect();
        Ok(Self::at(addresses?))
    }
}

/// How to log in.
#[derive(Clone)]
pub enum Credentials {
    /// With a name and password, which also work for reconnecting.
    Password {
        /// Login name.
        name: String,
        /// Password.
        password: String,
        /// Namespace of the name; may be empty.
        domain: String,
    },
    /// With a login token. After a disconnect the client repeats it, which works within
    /// `sessions.token_resume_seconds`.
    Token {
        /// The token.
        token: Token,
        /// The name that it was issued for, which tim 2.1 servers require.
        name: Option<String>,
        /// The domain it was issued for.
        domain: Option<String>,
    },
}

impl Credentials {
    /// Creates credentials from a name, password and domain.
    #[must_use]
    pub fn password(name: &str, password: &str, domain: &str) -> Self {
        Self::Password {
            name: name.to_owned(),
            password: password.to_owned(),
            domain: domain.to_owned(),
        }
    }

    /// Creates the credentials of a bot account from its token, which stays valid for reconnecting.
    #[must_use]
    pub fn bot(token: &str) -> Self {
        Self::Token {
            token: Token::Text(token.to_owned()),
            name: None,
            domain: None,
        }
    }

    /// For a login with a [device credential](crate::messenger::MessengerOptions::credential).
    #[must_use]
    pub fn none() -> Self {
        Self::password("", "", "")
    }

    /// Returns the wire form.
    pub(crate) fn auth(&self) -> TimAuth {
        match self.clone() {
            Self::Password {
                name,
                password,
                domain,
            } => TimAuth {
                name: Some(name),
                pwd: Some(password),
                domain: Some(domain),
                ..TimAuth::default()
            },
            Self::Token { token, name, domain } => TimAuth {
                token: Some(token),
                name,
                domain,
                ..TimAuth::default()
            },
        }
    }
}

/// Omits the name and the secret.
impl fmt::Debug for Credentials {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Password { .. } => "Credentials::Password(…)",
            Self::Token { .. } => "Credentials::Token(…)",
        })
    }
}

/// How to reconnect after a disconnect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReconnectPolicy {
    /// The delay before the first attempt, doubled for each further one. It is jittered, so that the clients
    /// of a failed node do not all reconnect at once. There is no delay after a server drains.
    pub wait_min: Duration,
    /// The maximum delay.
    pub wait_max: Duration,
    /// Maximum attempts per disconnect; `None` for no limit. To disable reconnecting, set
    /// [`Options::reconnect`] to `None`.
    pub attempts_max: Option<NonZeroU32>,
}

impl Default for ReconnectPolicy {
    fn default() -> Self {
        Self {
            wait_min: Duration::from_millis(200),
            wait_max: Duration::from_secs(5),
            attempts_max: None,
        }
    }
}

/// When a delivery is confirmed. The server resends unconfirmed deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Confirm {
    /// As soon as it is in the application's queue.
    #[default]
    OnReceipt,
    /// This long after that, to simulate a slow device.
    After(Duration),
    /// When the application calls [`crate::Client::confirm`], or never.
    ByApplication,
}

/// The client's memory limits and timeouts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// Maximum messages in flight. A further one waits for an outcome.
    pub in_flight_max: usize,
    /// Capacity of the command queue to the client's task.
    pub commands_max: usize,
    /// Capacity of the event queue. While it is full, the client stops reading.
    pub events_max: usize,
    /// Message IDs cached to filter out duplicates. 0 disables the filter.
    pub remembered_max: usize,
    /// Largest frame accepted, in bytes.
    pub frame_bytes_max: usize,
    /// Largest frame sent, in bytes. Keep it within the server's `limits.frame_bytes_max`: the server closes
    /// the connection over a larger frame, and the message is then rejected.
    pub sent_frame_bytes_max: usize,
    /// Read buffer size per connection, in bytes.
    pub read_buffer_bytes: usize,
    /// Timeout for a login.
    pub login_timeout: Duration,
    /// Timeout for a message's outcome, including reconnects.
    pub send_timeout: Duration,
    /// Timeout for the response to a request.
    pub request_timeout: Duration,
    /// Timeout for a graceful close.
    pub close_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            in_flight_max: 1024,
            commands_max: 256,
            events_max: 1024,
            remembered_max: 4096,
            frame_bytes_max: 32 << 20,
            sent_frame_bytes_max: 1 << 20,
            read_buffer_bytes: 8 << 10,
            login_timeout: Duration::from_secs(10),
            send_timeout: Duration::from_secs(60),
            request_timeout: Duration::from_secs(10),
            close_timeout: Duration::from_secs(2),
        }
    }
}

/// The options of a client.
#[derive(Debug, Clone)]
pub struct Options {
    /// The server to connect to.
    pub server: Server,
    /// The credentials to log in with.
    pub credentials: Credentials,
    /// Encoding of all frames.
    pub encoding: Encoding,
    /// A free-form description of the device.
    pub resource: String,
    /// The device class. An account's sessions are limited per class.
    pub termtyp: i8,
    /// How to reconnect. With `None`, a disconnect ends the client.
    pub reconnect: Option<ReconnectPolicy>,
    /// Interval between pings.
    pub ping_interval: Duration,
    /// The connection counts as dead after this many pings without any frame from the server.
    pub silent_pings_max: u32,
    /// Delay between the upgrade and the login. Upstream tim drops some sessions that log in within a
    /// millisecond.
    pub login_wait: Duration,
    /// When deliveries are confirmed.
    pub confirm: Confirm,
    /// Memory limits and timeouts.
    pub limits: Limits,
}

impl Options {
    /// The ping interval of upstream tim's clients.
    pub const PING_INTERVAL: Duration = Duration::from_secs(15);
    /// The number of unanswered pings after which upstream tim's clients close a connection.
    pub const SILENT_PINGS_MAX: u32 = 3;

    /// Returns the default options for a server and credentials.
    #[must_use]
    pub fn new(server: Server, credentials: Credentials) -> Self {
        Self {
            server,
            credentials,
            encoding: Encoding::Thrift,
            resource: concat!("tim-client ", env!("CARGO_PKG_VERSION")).to_owned(),
            termtyp: 1,
            reconnect: Some(ReconnectPolicy::default()),
            ping_interval: Self::PING_INTERVAL,
            silent_pings_max: Self::SILENT_PINGS_MAX,
            login_wait: Duration::ZERO,
            confirm: Confirm::default(),
            limits: Limits::default(),
        }
    }

    /// Returns the login request.
    pub(crate) fn auth(&self) -> TimAuth {
        TimAuth {
            resource: Some(self.resource.clone()),
            termtyp: Some(self.termtyp),
            ..self.credentials.auth()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_read_from_its_addresses() {
        let server: Server = "ws://a:1,wss://b:2".parse().unwrap();
        let shown: Vec<String> = server.addresses.iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["ws://a:1/tim", "wss://b:2/tim"]);
        assert!("ws://a:1,".parse::<Server>().is_err());
    }
}
