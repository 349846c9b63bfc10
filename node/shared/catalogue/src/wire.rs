//! The four-digit codes of the wire protocol (`TimAck.error.code`), for `tim explain 4104`.

/// The explanation of a wire protocol error code.
#[derive(Debug, PartialEq, Eq)]
pub struct WireCode {
    /// The number in `TimAck.error.code`.
    pub code: i32,
    /// The constant's name in the tim protocol.
    pub name: &'static str,
    pub meaning: &'static str,
}

/// Looks up a wire code.
pub fn explain(code: i32) -> Option<&'static WireCode> {
    ALL.iter().find(|known| known.code == code)
}

/// Every wire code, by number. Source: the tim protocol, section "errors".
pub static ALL: &[WireCode] = &[
    WireCode {
        code: 4101,
        name: "HASEXIST",
        meaning: "The account, friend or member already exists.",
    },
    WireCode {
        code: 4102,
        name: "NOPASS",
        meaning: "The password is wrong (token request).",
    },
    WireCode {
        code: 4103,
        name: "EXPIREOP",
        meaning: "The operation was superseded by another.",
    },
    WireCode {
        code: 4104,
        name: "PARAMS",
        meaning: "A field is missing or invalid, or the command is not supported.",
    },
    WireCode {
        code: 4105,
        name: "PERM_DENIED",
        meaning: "Permission denied: wrong credentials, not friends, not a member, or not the owner.",
    },
    WireCode {
        code: 4106,
        name: "ACCOUNT",
        meaning: "The account or room ID is malformed or does not exist.",
    },
    WireCode {
        code: 4107,
        name: "INTERFACE",
        meaning: "The configured user system does not support the operation.",
    },
    WireCode {
        code: 4108,
        name: "CANCEL",
        meaning: "The room was cancelled.",
    },
    WireCode {
        code: 4109,
        name: "NOEXIST",
        meaning: "The target of the operation does not exist.",
    },
    WireCode {
        code: 4110,
        name: "BLOCK",
        meaning: "The other account or the room has blocked the caller.",
    },
    WireCode {
        code: 4111,
        name: "OVERENTRY",
        meaning: "Too many devices are logged in to this account.",
    },
    WireCode {
        code: 4112,
        name: "MODIFYAUTH",
        meaning: "The password was not changed.",
    },
    WireCode {
        code: 4113,
        name: "FORMAT",
        meaning: "The frame contains invalid JSON.",
    },
    WireCode {
        code: 4114,
        name: "BIGDATA",
        meaning: "A big-data frame does not match its declared length, or has no target.",
    },
    WireCode {
        code: 4115,
        name: "TOKEN",
        meaning: "The login token is unknown, expired or revoked, or it was used and its session cannot be resumed. A JSON Web Token is malformed, has an invalid signature, or is refused with TIM-P161.",
    },
    WireCode {
        code: 4116,
        name: "PING",
        meaning: "Too many unanswered pings.",
    },
    WireCode {
        code: 4117,
        name: "REPEAT",
        meaning: "The operation was already performed.",
    },
    WireCode {
        code: 5101,
        name: "UNDEFINED",
        meaning: "Unexpected error; see the node log for the cause.",
    },
    WireCode {
        code: 5102,
        name: "BLOCKHANDLE",
        meaning: "The operation is temporarily blocked.",
    },
    WireCode {
        code: 5103,
        name: "DATABASE",
        meaning: "The database operation failed; nothing was stored.",
    },
    WireCode {
        code: 5104,
        name: "OVERLOAD",
        meaning: "The node has reached a capacity limit; retry later.",
    },
    WireCode {
        code: 5105,
        name: "OVERHZ",
        meaning: "The client exceeded its rate limit (frames per second).",
    },
];
