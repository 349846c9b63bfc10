//! Class A: the admin APIs.

use crate::{Cause, Severity};

/// The admin API has no usable token.
pub static NOT_CONFIGURED: Cause = Cause {
    code: "TIM-A101",
    name: "admin_not_configured",
    reason: "AdminNotConfigured",
    what: "The admin API has no usable token.",
    why: "No token is configured, or the tokens file is unreadable or invalid. There is no default token.",
    meaning: "Nothing was changed.",
    remedy: "use the token created with the cluster (Secret NAME-administrator or .tim/NAME/keys/administrator.token), or add the output of tim-node admin-token NAME --role ROLE to admin.tokens_file; pods older than the Secret need a restart to load it: kubectl annotate timcluster NAME timcluster.io/restart=$(date +%s) --overwrite",
    severity: Severity::Stays,
};

/// Admin API authentication failed.
pub static NOT_AUTHENTICATED: Cause = Cause {
    code: "TIM-A102",
    name: "not_authenticated",
    reason: "NotAuthenticated",
    what: "Admin API authentication failed.",
    why: "The token or password is missing or wrong.",
    meaning: "Nothing was changed.",
    remedy: "send the header Authorization: Bearer TOKEN with a configured token; for the tim-compatible interfaces, send a console user's name and password",
    severity: Severity::Stays,
};

/// The token lacks permission for this operation.
pub static ROLE_TOO_LOW: Cause = Cause {
    code: "TIM-A103",
    name: "role_too_low",
    reason: "RoleTooLow",
    what: "The token lacks permission for this operation.",
    why: "The operation requires a higher role, which the message names.",
    meaning: "Nothing was changed.",
    remedy: "use a token with the required role",
    severity: Severity::Stays,
};

/// The admin API request is invalid.
pub static INVALID_REQUEST: Cause = Cause {
    code: "TIM-A104",
    name: "invalid_request",
    reason: "InvalidRequest",
    what: "The admin API request is invalid.",
    why: "The body is not JSON, or a field is missing or has an invalid value.",
    meaning: "Nothing was changed.",
    remedy: "correct the request; see /api/v1/openapi.json for /api/v1, and docs/how-to/administer.md for the tim-compatible interfaces",
    severity: Severity::Stays,
};

/// The account does not exist.
pub static NO_SUCH_ACCOUNT: Cause = Cause {
    code: "TIM-A105",
    name: "no_such_account",
    reason: "NoSuchAccount",
    what: "The account does not exist.",
    why: "The ID is mistyped or belongs to another cluster.",
    meaning: "Nothing was changed.",
    remedy: "look up the ID with GET /api/v1/accounts?name=NAME&domain=DOMAIN",
    severity: Severity::Stays,
};

/// The account already exists.
pub static ACCOUNT_EXISTS: Cause = Cause {
    code: "TIM-A106",
    name: "account_exists",
    reason: "AccountExists",
    what: "The account already exists.",
    why: "The name is already registered in this domain.",
    meaning: "Nothing was changed.",
    remedy: "choose another name or domain",
    severity: Severity::Stays,
};

/// No admin API route matches the request.
pub static NO_SUCH_PATH: Cause = Cause {
    code: "TIM-A107",
    name: "no_such_path",
    reason: "NoSuchPath",
    what: "No admin API route matches the request.",
    why: "The path or method is mistyped or belongs to another version.",
    meaning: "Nothing was changed.",
    remedy: "see /api/v1/openapi.json for the available routes",
    severity: Severity::Stays,
};

/// The admin API request body is too large.
pub static BODY_TOO_LARGE: Cause = Cause {
    code: "TIM-A108",
    name: "body_too_large",
    reason: "BodyTooLarge",
    what: "The admin API request body is too large.",
    why: "It exceeds admin.body_bytes_max.",
    meaning: "Nothing was changed.",
    remedy: "split the request, or raise admin.body_bytes_max",
    severity: Severity::Stays,
};

/// The admin API request timed out.
pub static TIMED_OUT: Cause = Cause {
    code: "TIM-A109",
    name: "admin_request_timed_out",
    reason: "AdminRequestTimedOut",
    what: "The admin API request timed out.",
    why: "A database or another node is slow, or the request body did not arrive.",
    meaning: "The operation may still take effect; the audit log records when it finishes.",
    remedy: "check the current state before retrying, or raise admin.request_timeout_millis",
    severity: Severity::Retried,
};

/// The connection does not exist.
pub static NO_SUCH_CONNECTION: Cause = Cause {
    code: "TIM-A110",
    name: "no_such_connection",
    reason: "NoSuchConnection",
    what: "The connection does not exist.",
    why: "The client disconnected, or logged in again and received a new connection ID.",
    meaning: "Nothing was sent.",
    remedy: "use the connection ID (n2) from the latest login response",
    severity: Severity::Stays,
};

/// The room does not exist.
pub static NO_SUCH_ROOM: Cause = Cause {
    code: "TIM-A120",
    name: "no_such_room",
    reason: "NoSuchRoom",
    what: "The room does not exist.",
    why: "The ID is mistyped or belongs to another cluster, or the room was cancelled.",
    meaning: "Nothing was changed.",
    remedy: "look up the ID with GET /api/v1/accounts/ACCOUNT/rooms",
    severity: Severity::Stays,
};

/// A roster or room rule forbids the operation.
pub static AGAINST_THE_RULES: Cause = Cause {
    code: "TIM-A121",
    name: "against_the_rules",
    reason: "AgainstTheRules",
    what: "A roster or room rule forbids the operation.",
    why: "A request made on behalf of an account has that account's permissions. The message names the rule.",
    meaning: "Nothing was changed.",
    remedy: "check the current state of the room or roster, and act on behalf of an account that has permission",
    severity: Severity::Stays,
};

/// Every cause of this class, by number.
pub(crate) static ALL: &[&Cause] = &[
    &NOT_CONFIGURED,
    &NOT_AUTHENTICATED,
    &ROLE_TOO_LOW,
    &INVALID_REQUEST,
    &NO_SUCH_ACCOUNT,
    &ACCOUNT_EXISTS,
    &NO_SUCH_PATH,
    &BODY_TOO_LARGE,
    &TIMED_OUT,
    &NO_SUCH_CONNECTION,
    &NO_SUCH_ROOM,
    &AGAINST_THE_RULES,
];
