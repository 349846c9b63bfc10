//! The allow-list of frames that a bot's session may send.
//!
//! A new command is refused until it is listed here, and an operation of command 98 declares its own policy.
//! An ordinary user's permissions apply on top.

use tim_node_service::policy::Bots;
use tim_node_service::{Error, messenger};
use tim_wire::extension::message::{EDIT, REACTION};
use tim_wire::extension::{COMMAND, TimRequest};
use tim_wire::structs::operation::{APPLICATION_FIRST, NORMAL, REVOKE};
use tim_wire::structs::{business, node_kind};
use tim_wire::{ClientFrame, ClientRequest};

/// The operations of command 41. The service lets a bot add only an account that has sent it a friend
/// request.
const BUSINESS: &[i32] = &[
    business::ROSTER,
    business::ADD_ROSTER,
    business::REMOVE_ROSTER,
    business::USER_ROOMS,
    business::ROOM_USERS,
    business::LEAVE_ROOM,
];

/// Checks a frame of a bot's session. One that cannot be decoded passes, so that its handler reports the
/// cause.
pub(super) fn check_frame(frame: &ClientFrame) -> Result<(), Error> {
    let is_allowed = match frame.number {
        COMMAND => frame
            .decode::<TimRequest>()
            .ok()
            .map(|request| messenger::policy(&request.op).bots == Bots::BotsToo),
        _ => frame.request().ok().as_ref().map(allows_request),
    };
    match is_allowed {
        Some(false) => Err(Error::not_for_bots(
            "a bot cannot make this request: see docs/how-to/bots.md for its permissions",
        )),
        Some(true) | None => Ok(()),
    }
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
