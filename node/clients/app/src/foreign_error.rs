//! The error as Python, Kotlin and Swift see it. UniFFI passes only fields, so each variant has the whole
//! message as one.

use uniffi::deps::anyhow::anyhow;

use crate::Error;

/// UniFFI declares an alias of this name, and `Error` would hide a type of Kotlin and Swift.
type TimFailure = Error;

uniffi::custom_type!(TimFailure, TimError, {
    lower: |error| error.into(),
    try_lift: |error| Err(anyhow!("no call takes an error as its argument: {error}")),
});

/// A failed call. `reason` has the cause and remedy.
#[uniffi::export(Display)]
#[derive(Debug, thiserror::Error, uniffi::Error)]
#[error("{reason}")]
#[allow(unreachable_pub, reason = "UniFFI names it in the traits of `Error`")]
pub enum TimError {
    /// The call needs the server, which is unreachable or busy. Retry later.
    Unavailable { reason: String },
    /// The server refused the request. Retrying does not help.
    Rejected {
        /// The protocol's error code.
        code: i32,
        reason: String,
    },
    /// The store has no account yet.
    LoginRequired { reason: String },
    /// End-to-end encryption needs an action from the user or a contact.
    Encryption {
        /// A stable name of the cause, such as `identityChanged`.
        code: String,
        reason: String,
    },
    /// An argument is invalid.
    InvalidInput { reason: String },
    /// A file cannot be read or written.
    File { reason: String },
    /// The conversation has too many unsent messages.
    OutboxFull { reason: String },
    /// The disk is full.
    DiskFull { reason: String },
    /// The store fails a check.
    StoreDamaged { reason: String },
    /// The store was created with another key. It is unchanged.
    WrongKey { reason: String },
    /// Another messenger has the store open.
    StoreInUse { reason: String },
    /// The messenger was closed.
    Closed { reason: String },
}

impl From<Error> for TimError {
    fn from(error: Error) -> Self {
        let reason = error.to_string();
        match error {
            Error::Unavailable { .. } => Self::Unavailable { reason },
            Error::Rejected { code, .. } => Self::Rejected { code, reason },
            Error::LoginRequired => Self::LoginRequired { reason },
            Error::Encryption { code, .. } => Self::Encryption { code, reason },
            Error::InvalidInput { .. } => Self::InvalidInput { reason },
            Error::File { .. } => Self::File { reason },
            Error::OutboxFull => Self::OutboxFull { reason },
            Error::DiskFull => Self::DiskFull { reason },
            Error::StoreDamaged { .. } => Self::StoreDamaged { reason },
            Error::WrongKey => Self::WrongKey { reason },
            Error::StoreInUse => Self::StoreInUse { reason },
            Error::Closed => Self::Closed { reason },
        }
    }
}
