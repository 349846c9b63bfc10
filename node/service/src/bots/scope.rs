//! The allow-list of everything that a bot's credential reaches, on a client connection and in the admin API.
//!
//! A new command, operation or route is refused until it is listed here. An ordinary user's permissions apply on top.

use crate::error::Error;
use crate::principal::Principal;
use crate::route::Route;
use tim_catalogue::protocol::NOT_FOR_BOTS;
use tim_wire::extension::message::{EDIT, REACTION};
use tim_wire::extension::{COMMAND, TimRequest, op};
use tim_wire::structs::operation::{APPLICATION_FIRST, NORMAL, REVOKE};
use tim_wire::structs::{business, node_kind};
use tim_wire::{ClientFrame, ClientRequest, ErrorCode};

/// The operations of command 98, besides those of a stream's writer.
const OPERATIONS: &[&str] = &[
    op::INFO,
    op::CONVERSATIONS,
    op::HISTORY,
    op::SEARCH,
    op::PINS,
    op::READ,
    op::RECEIPTS,
    op::TYPING,
    op::UPLOAD,
    op::DOWNLOAD,
    op::ACCEPT_INVITATION,
    op::DECLINE_INVITATION,
    // The SDKs check with it that a conversation is not encrypted.
    op::CONVERSATION_KEYS,
];

/// The operations of command 41. The service lets a bot add only an account that has sent it a friend request.
const BUSINESS: &[i32] = &[
    business::ROSTER,
    business::ADD_ROSTER,
    business::REMOVE_ROSTER,
    business::USER_ROOMS,
    business::ROOM_USERS,
    business::LEAVE_ROOM,
];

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

pub(crate) fn refusal(detail: &str) -> Error {
    Error::refused(ErrorCode::PermissionDenied, &NOT_FOR_BOTS, detail)
}

/// Checks a frame of a bot's session. One that cannot be decoded passes, so that its handler reports the cause.
pub fn check_frame(frame: &ClientFrame) -> Result<(), Error> {
    let is_allowed = match frame.number {
        COMMAND => frame
            .decode::<TimRequest>()
            .ok()
            .map(|request| allows_operation(&request.op)),
        _ => frame.request().ok().as_ref().map(allows_request),
    };
    match is_allowed {
        Some(false) => Err(refusal(
            "a bot cannot make this request: see docs/how-to/bots.md for its permissions",
        )),
        Some(true) | None => Ok(()),
    }
}

fn allows_operation(name: &str) -> bool {
    OPERATIONS.contains(&name) || matches!(Route::of(name), Route::Stream(_))
}

fn allows_request(request: &ClientRequest) -> bool {
    match request {
        ClientRequest::Confirm { .. }
        | ClientRequest::Ping
        | ClientRequest::Login(_)
        | ClientRequest::OfflineMessages
        | ClientRequest::PullMessages(_)
        | ClientRequest::BroadcastPresence(_)
        | ClientRequest::Presence(_) => true,
        ClientRequest::Message { message, .. } => {
            matches!(
                message.od_type,
                NORMAL | EDIT | REACTION | REVOKE | APPLICATION_FIRST..
            )
        }
        ClientRequest::Business(request) => request.rtype.is_some_and(|rtype| BUSINESS.contains(&rtype)),
        ClientRequest::Nodes(nodes) => matches!(nodes.ntype, node_kind::USER_INFO | node_kind::ROOM_INFO),
        _ => false,
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::frame::client_frame;
    use tim_wire::{Command, Encoding};

    fn passes(command: Command, json: &str) -> bool {
        let frame = client_frame(command, Encoding::Json, json.as_bytes());
        check_frame(&ClientFrame::parse(frame).unwrap()).is_ok()
    }

    /// Returns the values of a JSON object's last field with which the frame passes.
    fn allowed(command: Command, start: &str) -> Vec<i32> {
        Vec::from_iter((-1..=31).filter(|value| passes(command, &format!("{start}:{value}}}"))))
    }

    #[test]
    fn bot_session_reaches_only_the_listed_commands() {
        let fields = r#"{"msType":2,"odType":1,"rtype":1,"ntype":4,"id":1,"VNode":"a","fromNode":"a"}"#;
        let commands = Command::ALL
            .into_iter()
            .filter(|command| passes(*command, fields));
        assert_eq!(
            Vec::from_iter(commands.map(Command::number)),
            [12, 13, 16, 17, 19, 21, 41, 42, 90, 91, 92, 93]
        );
        assert_eq!(allowed(Command::Business, r#"{"rtype""#), [1, 2, 3, 4, 6, 16]);
        assert_eq!(allowed(Command::Nodes, r#"{"ntype""#), [4, 5]);
        for command in [Command::Message, Command::RevokeMessage, Command::BurnMessage] {
            assert_eq!(allowed(command, r#"{"msType":2,"odType""#), [1, 2, 20, 21, 31]);
        }
    }
}
