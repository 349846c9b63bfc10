//! The allow-list of admin API routes that a bot's credential reaches. The edge has the one for client frames.
//!
//! A new route is refused until it is listed here. An ordinary user's permissions apply on top.

use crate::error::Error;
use crate::principal::Principal;
use tim_catalogue::protocol::NOT_FOR_BOTS;
use tim_wire::ErrorCode;

/// The routes below `/accounts/{account}` for every bot credential. They read nothing, because the account may be a person's.
const WRITING_ROUTES: &[(&str, &str)] = &[
    ("POST", "messages"),
    ("POST", "streamed-messages"),
    ("POST", "attachments"),
    ("PUT", "history/{peer}/{number}"),
    ("PUT", "history/{peer}/{number}/reaction"),
    ("PUT", "rooms/{room}/history/{number}"),
    ("PUT", "rooms/{room}/history/{number}/reaction"),
];

/// The further routes for the credential of a bot account.
const BOT_ACCOUNT_ROUTES: &[(&str, &str)] = &[
    ("POST", "conversations"),
    ("PUT", "roster/{peer}"),
    ("DELETE", "roster/{peer}"),
    ("PUT", "invitations/{room}"),
    ("DELETE", "invitations/{room}"),
    ("DELETE", "rooms/{room}"),
    ("GET", "history/{peer}"),
    ("GET", "history/{peer}/{number}/attachment"),
    ("DELETE", "history/{peer}/{number}"),
    ("GET", "rooms/{room}/history"),
    ("GET", "rooms/{room}/history/{number}/attachment"),
    ("DELETE", "rooms/{room}/history/{number}"),
];

/// Returns the error for anything that a bot may not do.
#[must_use]
pub fn refusal(detail: &str) -> Error {
    Error::refused(ErrorCode::PermissionDenied, &NOT_FOR_BOTS, detail)
}

/// Returns whether a bot credential opens a route. `path` begins with `/accounts/{account}`, whose account the caller must check.
pub fn allows_route(bot: &Principal, method: &str, path: &str) -> bool {
    let given: Vec<&str> = path.split('/').collect();
    let ["", "accounts", _, rest @ ..] = given.as_slice() else {
        return false;
    };
    let fits = |route: &(&str, &str)| {
        let mut pairs = route.1.split('/').zip(rest);
        route.0 == method
            && route.1.split('/').count() == rest.len()
            && pairs.all(|(wanted, given)| wanted.starts_with('{') || wanted == *given)
    };
    WRITING_ROUTES.iter().any(fits) || (bot.is_bot && BOT_ACCOUNT_ROUTES.iter().any(fits))
}
