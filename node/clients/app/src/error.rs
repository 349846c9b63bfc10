//! The one error type, and its sources.

use rusqlite::ErrorCode as Sqlite;
use tim_client::encryption::{self, e2ee};
use tim_client::messenger::{ForwardError, TransferError};
use tim_client::wire::ErrorCode;
use tim_client::{AccountError, Advice, ConnectError, Rejection, RequestError, SendError};

/// The result of every fallible call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// A failed call. After a store error, the call has changed nothing on the device.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The call needs the server, which is unreachable or busy. Retry later.
    #[error("the server is unavailable ({reason}); retry later")]
    Unavailable {
        /// The cause.
        reason: String,
    },
    /// The server refused the request. Retrying does not help.
    #[error("the server refused the request: {reason} ({code})")]
    Rejected {
        /// The protocol's error code.
        code: i32,
        /// The server's text, which begins with a `TIM-` code.
        reason: String,
    },
    /// The store has no account yet.
    #[error("no account is logged in; call login first")]
    LoginRequired,
    /// End-to-end encryption needs an action from the user or a contact.
    #[error("{reason}")]
    Encryption {
        /// A stable name of the cause, such as `identityChanged`.
        code: String,
        /// The cause and remedy.
        reason: String,
    },
    /// An argument is invalid.
    #[error("{reason}")]
    InvalidInput {
        /// The cause and remedy.
        reason: String,
    },
    /// A file cannot be read or written.
    #[error("cannot access a file: {reason}; check its path and permissions")]
    File {
        /// The operating system's error.
        reason: String,
    },
    /// The conversation has too many unsent messages.
    #[error("this conversation has 1,000 unsent messages; wait for a connection, or cancel some")]
    OutboxFull,
    /// The disk is full.
    #[error("the disk is full, so nothing was saved; free some space and retry")]
    DiskFull,
    /// The store fails a check.
    #[error(
        "the store is damaged ({reason}); close it and call repair_store, which keeps the unsent messages"
    )]
    StoreDamaged {
        /// The failed check.
        reason: String,
    },
    /// The store was created with another key. It is unchanged.
    #[error("the store was created with another key; pass that key, or delete the file to start again")]
    WrongKey,
    /// Another messenger has the store open.
    #[error("the store is open in another messenger or process; close that one first")]
    StoreInUse,
    /// The messenger was closed.
    #[error("the messenger is closed; open a new one")]
    Closed,
}

impl Error {
    pub(crate) fn unavailable(reason: impl ToString) -> Self {
        let reason = reason.to_string();
        Self::Unavailable { reason }
    }

    pub(crate) fn invalid(reason: impl ToString) -> Self {
        let reason = reason.to_string();
        Self::InvalidInput { reason }
    }

    pub(crate) fn damaged(reason: impl ToString) -> Self {
        let reason = reason.to_string();
        Self::StoreDamaged { reason }
    }

    /// Whether the store is unusable, if the failed work has touched no other file.
    pub(crate) const fn is_of_store(&self) -> bool {
        matches!(
            self,
            Self::DiskFull | Self::StoreDamaged { .. } | Self::File { .. } | Self::StoreInUse
        )
    }

    /// Returns the name of the cause of a failed item.
    pub(crate) fn failure_code(&self) -> &str {
        match self {
            Self::Rejected { reason, .. } if reason.starts_with("TIM-") => {
                reason.split([' ', ':']).next().unwrap_or(reason)
            }
            Self::Encryption { code, .. } => code,
            Self::File { .. } => "fileLost",
            _ => "other",
        }
    }

    /// Returns the time to wait that a refusal names.
    pub(crate) fn retry_after_millis(&self) -> Option<u32> {
        let Self::Rejected { reason, .. } = self else {
            return None;
        };
        tim_client::backoff::named_wait(reason)?
            .as_millis()
            .try_into()
            .ok()
    }

    pub(crate) fn is_device_removed(&self) -> bool {
        let Self::Rejected { code, reason } = self else {
            return false;
        };
        let rejection = Rejection {
            number: *code,
            info: reason.clone(),
        };
        rejection.is_device_removed()
    }

    pub(crate) fn is_rejection(&self, codes: &[ErrorCode]) -> bool {
        matches!(self, Self::Rejected { code, .. } if codes.iter().any(|known| known.number() == *code))
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Self {
        match rejection.advice() {
            Advice::DoNotRetry => Self::Rejected {
                code: rejection.number,
                reason: rejection.info,
            },
            _ => Self::unavailable(rejection),
        }
    }
}

impl From<ConnectError> for Error {
    fn from(error: ConnectError) -> Self {
        match error {
            error if error.may_heal() => Self::unavailable(error),
            ConnectError::LoginRefused(rejection) => rejection.into(),
            error => Self::invalid(error),
        }
    }
}

impl From<AccountError> for Error {
    fn from(error: AccountError) -> Self {
        match error {
            AccountError::Connect(error) => error.into(),
            AccountError::Refused(rejection) => rejection.into(),
            error => Self::unavailable(error),
        }
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Rejected(rejection) => rejection.into(),
            error => Self::unavailable(error),
        }
    }
}

impl From<SendError> for Error {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Rejected(rejection) => rejection.into(),
            SendError::TooLarge { .. } => Self::invalid(format!("{error}; send it as a file")),
            error => Self::unavailable(error),
        }
    }
}

impl From<TransferError> for Error {
    fn from(error: TransferError) -> Self {
        match error {
            TransferError::Request(error) => error.into(),
            TransferError::Io(error) => error.into(),
            TransferError::Rejected { status, info } if !matches!(status, 408 | 409 | 429 | 500..) => {
                Self::Rejected {
                    code: status.into(),
                    reason: info,
                }
            }
            error => Self::unavailable(error),
        }
    }
}

impl From<ForwardError> for Error {
    fn from(error: ForwardError) -> Self {
        match error {
            ForwardError::Request(error) => error.into(),
            ForwardError::Send(error) => error.into(),
            error => Self::invalid(error),
        }
    }
}

impl From<e2ee::Error> for Error {
    fn from(error: e2ee::Error) -> Self {
        match error {
            error if error.is_transient() => Self::unavailable(error),
            e2ee::Error::Server { code, info } => Self::Rejected { code, reason: info },
            error => Self::Encryption {
                code: error.code().to_owned(),
                reason: error.to_string(),
            },
        }
    }
}

impl From<encryption::Error> for Error {
    fn from(error: encryption::Error) -> Self {
        match error {
            encryption::Error::Connect(error) => error.into(),
            encryption::Error::Keys(error) => error.into(),
            encryption::Error::Send(error) => error.into(),
            encryption::Error::Request(error) => error.into(),
            encryption::Error::Transfer(error) => error.into(),
            error => Self::invalid(error),
        }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Self {
        let reason = error.to_string();
        match error.kind() {
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Self::DiskFull,
            _ => Self::File { reason },
        }
    }
}

impl From<rusqlite::Error> for Error {
    fn from(error: rusqlite::Error) -> Self {
        let reason = error.to_string();
        match error.sqlite_error_code() {
            Some(Sqlite::DiskFull) => Self::DiskFull,
            Some(Sqlite::DatabaseBusy | Sqlite::DatabaseLocked) => Self::StoreInUse,
            // The statements are fixed, so a missing table or a wrong type is damage too.
            Some(Sqlite::DatabaseCorrupt | Sqlite::NotADatabase | Sqlite::Unknown) | None => {
                Self::damaged(reason)
            }
            Some(_) => Self::File { reason },
        }
    }
}

impl From<tokio::task::JoinError> for Error {
    fn from(error: tokio::task::JoinError) -> Self {
        match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            Err(_) => Self::Closed,
        }
    }
}
