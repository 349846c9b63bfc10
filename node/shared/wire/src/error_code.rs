//! The numeric error codes of the client protocol, with upstream tim's texts
//! (`docs/protocols/wire.md#errors`).

use crate::structs::TimError;

/// Why an operation failed, as reported in `TimAck.error`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i32)]
pub enum ErrorCode {
    /// The object already exists.
    HasExist = 4101,
    /// Wrong password in a token request.
    NoPass = 4102,
    /// The operation came too late.
    ExpireOperation = 4103,
    /// A parameter is missing or wrong; also any unknown command.
    Parameters = 4104,
    /// Not allowed; clients call it `ERR_AUTH`.
    PermissionDenied = 4105,
    /// No such account, or not a well-formed account id.
    Account = 4106,
    /// The operation is not supported.
    Interface = 4107,
    /// The object was cancelled.
    Cancelled = 4108,
    /// The object does not exist.
    NotExist = 4109,
    /// Blocked by the other side.
    Blocked = 4110,
    /// A count limit is exceeded, such as the sessions of one account or the entries of a list.
    OverEntry = 4111,
    /// The password was not changed.
    ModifyPassword = 4112,
    /// The payload cannot be read.
    Format = 4113,
    /// A big-data frame does not have its announced length, or names no target.
    BigData = 4114,
    /// Unknown, used or expired token.
    Token = 4115,
    /// Wrong number of pings.
    Ping = 4116,
    /// The operation has already been done.
    Repeated = 4117,
    /// Anything without a code of its own.
    Undefined = 5101,
    /// The operation is stalled.
    BlockHandle = 5102,
    /// A database operation failed.
    Database = 5103,
    /// The server is overloaded.
    Overload = 5104,
    /// The client is rate limited.
    OverFrequency = 5105,
}

impl ErrorCode {
    /// All codes, in ascending order.
    pub const ALL: [Self; 22] = [
        Self::HasExist,
        Self::NoPass,
        Self::ExpireOperation,
        Self::Parameters,
        Self::PermissionDenied,
        Self::Account,
        Self::Interface,
        Self::Cancelled,
        Self::NotExist,
        Self::Blocked,
        Self::OverEntry,
        Self::ModifyPassword,
        Self::Format,
        Self::BigData,
        Self::Token,
        Self::Ping,
        Self::Repeated,
        Self::Undefined,
        Self::BlockHandle,
        Self::Database,
        Self::Overload,
        Self::OverFrequency,
    ];

    /// Returns the code with this number, if there is one.
    #[must_use]
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|code| code.number() == number)
    }

    /// Returns its number on the wire.
    #[must_use]
    pub const fn number(self) -> i32 {
        self as i32
    }

    /// Returns the text that upstream tim sends with it.
    #[must_use]
    pub const fn info(self) -> &'static str {
        match self {
            Self::HasExist => "has exist",
            Self::NoPass => "no pass",
            Self::ExpireOperation => "expire operate",
            Self::Parameters => "parameter incorrect",
            Self::PermissionDenied => "permission denied",
            Self::Account => "account incorrect",
            Self::Interface => "interface incorrect",
            Self::Cancelled => "must not be a cancle object",
            Self::NotExist => "must not be a no exist object",
            Self::Blocked => "blocked object",
            Self::OverEntry => "over entry",
            Self::ModifyPassword => "modify password failed",
            Self::Format => "format error",
            Self::BigData => "big data error",
            Self::Token => "error token",
            Self::Ping => "error ping count",
            Self::Repeated => "error repetitive operation",
            Self::Undefined => "undefined error",
            Self::BlockHandle => "blocking operation",
            Self::Database => "database error",
            Self::Overload => "heavy server load",
            Self::OverFrequency => "freq out of limit",
        }
    }

    /// Returns the error object with upstream tim's text.
    #[must_use]
    pub fn error(self) -> TimError {
        self.error_with(self.info())
    }

    /// Returns the error object with a custom text, which should begin with the cause's `TIM-` code.
    #[must_use]
    pub fn error_with(self, info: impl Into<String>) -> TimError {
        TimError {
            code: Some(self.number()),
            info: Some(info.into()),
        }
    }

    /// Whether the same request may succeed later without any change by the sender.
    #[must_use]
    pub const fn is_temporary(self) -> bool {
        matches!(
            self,
            Self::BlockHandle | Self::Database | Self::Overload | Self::OverFrequency
        )
    }
}
