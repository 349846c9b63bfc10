//! The client's errors, and whether to retry after each.

use std::time::Duration;

use tim_catalogue::protocol::DEVICE_REMOVED;
use tim_wire::{Command, ErrorCode, TimAck, TimError};

use crate::Address;

/// How the caller should react to a failed operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Advice {
    /// A retry after a short delay may succeed.
    RetryLater,
    /// The outcome is unknown. Only a retry with the same message ID is safe.
    RetryWithSameId,
    /// A retry would fail too.
    DoNotRetry,
}

/// The server's reason for a rejection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{number}: {info}")]
pub struct Rejection {
    /// The protocol's error code.
    pub number: i32,
    /// The server's text. From a TimCluster server, it begins with a `TIM-` code.
    pub info: String,
}

impl Rejection {
    pub(crate) fn of(ack: &TimAck) -> Self {
        let mut rejection = Self::of_error(ack.error.clone().unwrap_or_default());
        // Servers send only upstream tim's text for these.
        if ack.tim_type == Command::Auth.tim_type() && rejection.info == ErrorCode::PermissionDenied.info() {
            rejection.info += ": the name or password is wrong";
        }
        rejection
    }

    pub(crate) fn of_error(error: TimError) -> Self {
        let number = error.code.unwrap_or(ErrorCode::Undefined.number());
        Self {
            number,
            info: error.info.unwrap_or_else(|| "no reason given".to_owned()),
        }
    }

    /// Parses a close frame's reason, if it consists of a protocol error code and a text.
    pub(crate) fn of_close(text: &str) -> Option<Self> {
        let (number, info) = text.split_once(' ')?;
        let number = number.parse().ok()?;
        ErrorCode::from_number(number)?;
        Some(Self {
            number,
            info: info.to_owned(),
        })
    }

    /// Returns the code, if it is a known one.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        ErrorCode::from_number(self.number)
    }

    /// Returns the time after which the server accepts the request, if it names one, as a room in slow mode
    /// does (`TIM-P235`).
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        crate::backoff::named_wait(&self.info)
    }

    /// Returns whether a login was refused because another device or an administrator has removed this device
    /// (`TIM-P260`). Erase the account's data on it.
    #[must_use]
    pub fn is_device_removed(&self) -> bool {
        self.info.starts_with(DEVICE_REMOVED.code)
    }

    /// Returns whether to retry.
    #[must_use]
    pub fn advice(&self) -> Advice {
        match self.code() {
            Some(code) if code.is_temporary() => Advice::RetryLater,
            _ => Advice::DoNotRetry,
        }
    }
}

/// A failed connection or login. No state was changed on the server.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The options name no address. Retrying does not help.
    #[error("no address was given")]
    NoAddress,
    /// A `wss` address was given without trusted certificates. Retrying does not help.
    #[error("{address} requires TLS, but no trusted certificates are configured")]
    NoTrust {
        /// The address.
        address: Address,
    },
    /// The server is unreachable, or its certificate was rejected. May be retried.
    #[error("{address}: {source}")]
    Unreachable {
        /// The address.
        address: Address,
        /// The cause.
        source: std::io::Error,
    },
    /// The WebSocket handshake failed. May be retried.
    #[error("{address}: {reason}")]
    Handshake {
        /// The address.
        address: Address,
        /// The cause.
        reason: String,
    },
    /// A step timed out. May be retried.
    #[error("{address}: no {step} within {} s", limit.as_secs_f32())]
    Timeout {
        /// The address.
        address: Address,
        /// The step that timed out.
        step: &'static str,
        /// The timeout.
        limit: Duration,
    },
    /// The server rejected the login. Retry as [`Rejection::advice`] recommends, and also at the session
    /// limit (4111).
    #[error("login refused: {0}")]
    LoginRefused(Rejection),
}

impl ConnectError {
    /// Returns whether another attempt, at this or another address, may succeed.
    #[must_use]
    pub fn may_heal(&self) -> bool {
        match self {
            Self::NoAddress | Self::NoTrust { .. } => false,
            Self::Unreachable { .. } | Self::Handshake { .. } | Self::Timeout { .. } => true,
            // A dead session counts against the limit until the server notices it.
            Self::LoginRefused(rejection) => {
                rejection.advice() == Advice::RetryLater || rejection.code() == Some(ErrorCode::OverEntry)
            }
        }
    }
}

/// A registration, a token request or a fetch that failed.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    /// No connection; nothing was changed. May be retried.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The connection broke or timed out, so the account may exist. A retry fails with 4101 if it does.
    #[error("{address}: {reason}")]
    Broken {
        /// The address.
        address: Address,
        /// The cause.
        reason: String,
    },
    /// The response is not from a tim server. Retrying does not help.
    #[error("{address} did not respond as a tim server: {reason}")]
    NotTim {
        /// The address.
        address: Address,
        /// A description of the response.
        reason: String,
    },
    /// The server rejected the request. Nothing was changed.
    #[error("refused: {0}")]
    Refused(Rejection),
}

/// A message that was not acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SendError {
    /// The server rejected the message.
    #[error("rejected: {0}")]
    Rejected(Rejection),
    /// There is no connection. Transient messages are not queued.
    #[error("not connected")]
    Disconnected,
    /// No outcome in time: it may or may not have been stored.
    #[error("timed out waiting for an acknowledgement")]
    Timeout,
    /// The client was closed before an outcome: it may or may not have been stored.
    #[error("the client is closed")]
    Closed,
    /// The message exceeds the frame size limit. Nothing was sent.
    #[error("a frame of {length} bytes exceeds the limit of {limit}")]
    TooLarge {
        /// The frame's length in bytes.
        length: usize,
        /// The limit in bytes.
        limit: usize,
    },
}

impl SendError {
    /// Returns whether and how to retry.
    #[must_use]
    pub fn advice(&self) -> Advice {
        match self {
            Self::Rejected(rejection) => rejection.advice(),
            Self::Disconnected => Advice::RetryLater,
            Self::Timeout | Self::Closed => Advice::RetryWithSameId,
            Self::TooLarge { .. } => Advice::DoNotRetry,
        }
    }
}

/// A failed request. A query changes nothing, and may be retried after any error but a rejection.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The server rejected the request.
    #[error("rejected: {0}")]
    Rejected(Rejection),
    /// The connection broke before the response arrived.
    #[error("not connected")]
    Disconnected,
    /// No response arrived in time.
    #[error("timed out waiting for a response")]
    Timeout,
    /// The client is closed.
    #[error("the client is closed")]
    Closed,
}

/// Why a client ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CloseReason {
    /// The application closed it.
    #[error("closed by the application")]
    ByApplication,
    /// The server ended the login, for example because the [device was removed](crate::Client::was_removed).
    /// The client should not reconnect automatically.
    #[error("logged out by the server")]
    ForcedLogout,
    /// The connection was lost, and reconnecting is disabled, impossible or has failed.
    #[error("connection lost: {0}")]
    Lost(String),
}
