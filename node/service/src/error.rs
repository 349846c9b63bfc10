//! Why a use case fails.

mod attachment;
mod network;
mod origin;
mod reasons;

pub use attachment::AttachmentError;
pub use network::NetworkError;
pub use reasons::Explanation;

use tim_catalogue::{Cause, Report, node, protocol, storage};
use tim_core::conversation::{Operation, Refusal, RoomOperation};
use tim_core::rate::RateLimited;
use tim_node_runtime::metrics::Metrics;
use tim_wire::ErrorCode;

/// A configured limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit {
    pub key: &'static str,
    pub value: u32,
}

impl Limit {
    /// Counts a refusal by this rate limit, and returns its error.
    pub(crate) fn exceeded(self, too_fast: RateLimited, metrics: &Metrics) -> Error {
        metrics.limit_reached(self.key);
        Error::RateLimited {
            limit: self,
            wait_ms: too_fast.wait_ms,
        }
    }
}

/// A refusal that a feature describes itself.
#[derive(Debug, Clone, PartialEq)]
pub struct Refused {
    /// The number that clients see.
    pub code: ErrorCode,
    pub cause: &'static Cause,
    /// The cause and the remedy.
    pub detail: String,
}

/// The error of every use case. It displays as a detail for the user, without a code.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Error {
    /// A field is invalid: `path: problem`.
    #[error("{0}")]
    Invalid(String),
    /// A field holds an ID that no account or room of this cluster can have: `path: problem`.
    #[error("{0}")]
    InvalidId(String),
    #[error("message.roomTid: missing; required for room messages")]
    RoomNotNamed,
    /// A rule of the conversation forbids the operation.
    #[error(transparent)]
    Rule(#[from] Refusal),
    #[error(transparent)]
    Attachment(#[from] AttachmentError),
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// With the membership or profile operation that was attempted, if any.
    #[error("no room has this ID")]
    NoSuchRoom(Option<RoomOperation>),
    #[error("no account has this ID")]
    NoSuchAccount,
    #[error("the name is taken")]
    AccountExists,
    #[error("wrong name or password")]
    WrongPassword,
    #[error("wrong token")]
    WrongToken,
    #[error("the login callback rejected the login")]
    RejectedByCallback,
    #[error("the stored password hash is damaged")]
    DamagedCredential,
    #[error("the external user database does not allow messages between these accounts")]
    DeniedByPolicy,
    #[error("this data is managed in the external user database (accounts.database)")]
    ManagedExternally,
    #[error("registration is disabled because users come from a JWT issuer (accounts.jwt.issuer)")]
    RegistrationDisabled,
    #[error("accounts cannot be registered or changed because accounts.users is \"anyone\"")]
    NoLocalAccounts,
    #[error("users cannot delete their own accounts (accounts.self_deletion)")]
    SelfDeletionDisabled,
    #[error("the password or token is not that of the account")]
    DeletionNotConfirmed,
    #[error("the account's keys have changed; request keys again and repeat the change")]
    KeysChanged,
    /// With the account that has no key record: "the caller" or "the peer".
    #[error("{0} has not set up encryption; it must store its keys with putKeys first")]
    EncryptionNotSetUp(&'static str),
    #[error("the account is blocked until {} (Unix seconds)", .until_ms / 1_000)]
    Banned { until_ms: i64 },
    #[error(
        "the message is {bytes} bytes; the storage limit is {}",
        tim_store::MAX_BODY_BYTES
    )]
    TooLarge { bytes: usize },
    #[error("{} is {}; try again in {wait_ms} ms", .limit.key, .limit.value)]
    RateLimited { limit: Limit, wait_ms: u64 },
    #[error("{} is {}, and the account has just logged in; try again in {wait_ms} ms", .limit.key, .limit.value)]
    TooManyDevices { limit: Limit, wait_ms: u64 },
    #[error("the account has too many rooms ({} is {}); it must leave some, or decline their invitations", .0.key, .0.value)]
    TooManyRooms(Limit),
    #[error("the account has too many open friend requests ({} is {}); it must answer some, or send the request itself", .0.key, .0.value)]
    TooManyFriendRequests(Limit),
    #[error("the push provider {0} is not configured; the op \"info\" lists those that are")]
    PushNotConfigured(&'static str),
    #[error("the push address is refused: {0}")]
    PushAddressRefused(String),
    #[error("{}", .0.detail)]
    Refused(Refused),
    /// Holds only the cause, because the full report names hosts and database users.
    #[error("{}", .0.what)]
    Database(&'static Cause),
    /// The node or an external system cannot serve the request now.
    #[error("{1}")]
    Unavailable(&'static Cause, String),
}

impl From<Report> for Error {
    fn from(report: Report) -> Self {
        match report.cause() {
            cause if *cause == node::REGISTRAR_UNAVAILABLE || *cause == storage::REWOUND => {
                Self::Unavailable(cause, report.observed().to_owned())
            }
            // The database works, and a retry would fail again.
            cause if *cause == protocol::TOO_MANY_WITHHELD => {
                let detail = format!(
                    "too many messages in this page are for other members; {}",
                    cause.remedy
                );
                Self::refused(ErrorCode::Parameters, cause, detail)
            }
            cause => Self::Database(cause),
        }
    }
}

impl Error {
    /// A refusal that a retry does not change. `detail` names the cause and the remedy.
    pub fn refused(code: ErrorCode, cause: &'static Cause, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self::Refused(Refused { code, cause, detail })
    }

    /// The error for anything that a bot may not do.
    pub fn not_for_bots(detail: &str) -> Self {
        Self::refused(ErrorCode::PermissionDenied, &protocol::NOT_FOR_BOTS, detail)
    }

    /// The error for anything that a guest may not do.
    pub fn not_for_guests(detail: &str) -> Self {
        Self::refused(ErrorCode::PermissionDenied, &protocol::NOT_FOR_GUESTS, detail)
    }

    pub(crate) fn banned_from_audience() -> Self {
        let detail = "the account is banned from this room: ask the backend to lift the ban";
        Self::refused(
            ErrorCode::PermissionDenied,
            &protocol::BANNED_FROM_AUDIENCE,
            detail,
        )
    }

    pub fn overloaded(detail: &str) -> Self {
        Self::Unavailable(&node::OVERLOADED, detail.to_owned())
    }

    /// A home's refusal of an operation.
    pub fn rejected(operation: Operation, refusal: Refusal) -> Self {
        use RoomOperation::{Application, Message, React};
        match (operation, refusal) {
            (Operation::Room(operation), Refusal::NoSuchRoom) => Self::NoSuchRoom(Some(operation)),
            (Operation::Room(Message | Application | React(_)), Refusal::BannedFromPrivate) => {
                Self::banned_from_audience()
            }
            (_, Refusal::DiskFull) => Self::Database(&storage::DISK_FULL),
            (_, Refusal::SlowMode { .. }) => Self::refused(
                ErrorCode::PermissionDenied,
                &protocol::SLOW_MODE,
                refusal.to_string(),
            ),
            _ => Self::Rule(refusal),
        }
    }

    /// Whether a retry may succeed without any change.
    pub fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Database(_) | Self::Unavailable(..) | Self::RateLimited { .. }
        )
    }

    /// The catalogue entry. Failed logins have none, so that they reveal nothing about the account.
    pub fn cause(&self) -> Option<&'static Cause> {
        Some(match self {
            Self::Invalid(_) | Self::InvalidId(_) | Self::RoomNotNamed => &protocol::INVALID_FIELD,
            Self::Attachment(error) => error.cause(),
            Self::Network(error) => error.cause(),
            Self::Refused(refused) => refused.cause,
            Self::KeysChanged => &protocol::KEYS_CHANGED,
            Self::EncryptionNotSetUp(_) => &protocol::ENCRYPTION_NOT_SET_UP,
            Self::PushNotConfigured(_) => &protocol::PUSH_NOT_CONFIGURED,
            Self::PushAddressRefused(_) => &protocol::PUSH_ADDRESS_REFUSED,
            Self::Banned { .. } => &protocol::ACCOUNT_BLOCKED,
            Self::TooLarge { .. } => &storage::TOO_LARGE,
            Self::RateLimited { .. } => &protocol::TOO_FAST,
            Self::TooManyRooms(_) | Self::TooManyFriendRequests(_) => &protocol::REFUSED_BY_A_RULE,
            Self::TooManyDevices { .. } => &protocol::TOO_MANY_DEVICES,
            Self::Database(cause) | Self::Unavailable(cause, _) => cause,
            _ => self.explanation()?.cause,
        })
    }

    /// Converts the error of a background job.
    pub fn into_report(self) -> Report {
        Report::new(
            self.cause().unwrap_or(&tim_catalogue::command_line::UNEXPECTED),
            self.to_string(),
        )
    }

    /// The value of the `error.type` attribute in telemetry.
    pub fn name(&self) -> &'static str {
        match (self, self.explanation()) {
            (_, Some(explanation)) => explanation.name,
            (Self::WrongToken, _) => "wrong_token",
            (Self::RejectedByCallback, _) => "refused_by_callback",
            (Self::DamagedCredential, _) => "damaged_credential",
            _ => self.cause().map_or("wrong_password", |cause| cause.name),
        }
    }
}
