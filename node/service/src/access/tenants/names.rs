//! The accounts and rooms that a request names, each with the error that it gets if it does not exist.
//!
//! Every field is listed, so a new one does not compile until it has a rule.

use crate::chat::Chat;
use crate::command::Command;
use crate::error::Error;
use crate::policy::MissingRoom;
use crate::tim;
use tim_core::conversation::{Operation, Refusal, RoomChange, RoomOperation};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::session::Receiver;
use tim_store::{Listed, ListedConversation};
use tim_wire::IdScheme;
use tim_wire::extension::TimRequest;

type Named = (Chat, Error);

pub(super) fn missing(chat: &Chat) -> Error {
    match chat {
        Chat::Peer(_) => Error::NoSuchAccount,
        Chat::Room(_) => Error::NoSuchRoom(None),
    }
}

pub(super) fn listed_room(room: &RoomId) -> ListedConversation {
    ListedConversation {
        conversation: placement::room_conversation(room),
        what: Listed::Room(room.clone()),
    }
}

fn named_account(account: &AccountId) -> Named {
    (Chat::Peer(account.clone()), Error::NoSuchAccount)
}

/// Upstream tim refuses a message to another domain like one to a non-friend.
fn recipient(account: &AccountId) -> Named {
    (Chat::Peer(account.clone()), Refusal::NotFriends.into())
}

fn named_room(room: &RoomId, operation: Option<RoomOperation>) -> Named {
    (Chat::Room(room.clone()), Error::NoSuchRoom(operation))
}

fn joined_room(room: &RoomId) -> Named {
    (Chat::Room(room.clone()), Refusal::NotAMember.into())
}

/// Returns whether a command only ends a relation.
pub(super) fn is_removal(command: &Command) -> bool {
    use RoomOperation::{Cancel, Kick, Leave, Refuse};
    matches!(
        command,
        Command::Roster {
            operation: Operation::RemoveFriend,
            ..
        } | Command::Membership {
            operation: Kick | Refuse | Leave | Cancel,
            ..
        }
    )
}

pub(in crate::access) fn of_command(command: &Command) -> Vec<Named> {
    let mut named = Vec::new();
    match command {
        Command::SendDirect {
            to,
            within,
            operation,
            body: _,
        } => {
            named.push(recipient(to));
            // An erasure gets the room of its target, whichever it names.
            let within = within.as_ref().filter(|_| operation.erases().is_none());
            named.extend(within.map(joined_room));
        }
        Command::SendToRoom {
            room,
            operation,
            body: _,
        } => named.push(named_room(room, Some(*operation))),
        Command::Relay {
            to,
            within,
            content: _,
        } => {
            named.push(match to {
                Receiver::Account(account) => recipient(account),
                Receiver::Room(room) => named_room(room, None),
            });
            named.extend(within.as_ref().map(joined_room));
        }
        Command::Notify { to, body: _ } => named.push(named_account(to)),
        Command::Roster {
            peer,
            operation: _,
            text: _,
        } => named.push(named_account(peer)),
        // Only federation uses `earlier`.
        Command::CreateRoom {
            topic: _,
            private: _,
            earlier: _,
        } => {}
        Command::Membership {
            room,
            operation,
            target,
            text: _,
        } => {
            named.extend(target.as_ref().map(named_account));
            named.push(named_room(room, Some(*operation)));
        }
        Command::UpdateRoom { room, change } => {
            let RoomChange {
                founder,
                managers,
                profile: _,
            } = &**change;
            named.push(named_room(room, Some(RoomOperation::Modify)));
            named.extend(founder.iter().chain(managers.iter().flatten()).map(named_account));
        }
    }
    named
}

/// Skips a malformed ID, which an operation that uses it has refused already.
pub(in crate::access) fn of_request(
    ids: &IdScheme,
    request: &TimRequest,
    missing_room: MissingRoom,
) -> Vec<Named> {
    let TimRequest {
        peer,
        room,
        account,
        to_peer,
        to_room,
        boxes,
        // Their handlers omit what does not exist for the caller.
        accounts: _,
        sessions: _,
        // The handlers check the account of a name, and the room of a link.
        name: _,
        domain: _,
        token: _,
        // Only federation uses them.
        rooms: _,
        proof: _,
        with_standby: _,
        settings: _,
        events: _,
        position: _,
        // Mailboxes belong to no account.
        mailbox: _,
        // A mention reaches only a reader of the message.
        extend: _,
        // These name no account or room.
        op: _,
        id: _,
        mid: _,
        limit: _,
        pinned: _,
        muted: _,
        marked_unread: _,
        checkpoint: _,
        seconds: _,
        closed: _,
        history_hidden: _,
        media_type: _,
        size: _,
        device: _,
        record: _,
        vault: _,
        rekey: _,
        merged: _,
        epoch: _,
        session: _,
        header: _,
        member_list: _,
        version: _,
        provider: _,
        address: _,
        password: _,
        after: _,
        text: _,
        announcement: _,
        message_id: _,
        offset: _,
        include_hidden: _,
        archived: _,
        unlisted: _,
        allow_partial: _,
        mention_everyone: _,
        reason: _,
        comment: _,
        disclosed_text: _,
        seen_text: _,
        short_token: _,
        count_reactions: _,
    } = request;
    let mut named = Vec::new();
    for text in [room, to_room].into_iter().flatten() {
        named.extend(
            tim::room(ids, Some(text), "", Error::Invalid)
                .ok()
                .map(|room| match missing_room {
                    MissingRoom::NotAMember => joined_room(&room),
                    MissingRoom::NoSuchRoom => named_room(&room, None),
                }),
        );
    }
    let readers = boxes.iter().flatten().map(|one| &one.account);
    for text in [peer, to_peer, account].into_iter().flatten().chain(readers) {
        named.extend(tim::account(ids, Some(text), "").ok().as_ref().map(named_account));
    }
    named
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::extension::TimKeyBox;

    #[test]
    fn request_names_its_rooms_and_accounts_and_no_malformed_id() {
        let ids = IdScheme::default();
        let [room, peer, reader] = ["room", "peer", "reader"].map(|name| ids.account_id(name, ""));
        let request = TimRequest {
            room: Some(room.clone()),
            to_peer: Some(peer.clone()),
            account: Some("not an ID".to_owned()),
            boxes: Some(vec![TimKeyBox {
                account: reader.clone(),
                ..TimKeyBox::default()
            }]),
            ..TimRequest::default()
        };
        let expected = vec![
            joined_room(&RoomId::new(room).unwrap()),
            named_account(&AccountId::new(peer).unwrap()),
            named_account(&AccountId::new(reader).unwrap()),
        ];
        assert_eq!(of_request(&ids, &request, MissingRoom::NotAMember), expected);
    }

    #[test]
    fn new_leaders_of_a_room_are_named() {
        let [founder, manager] = ["founder", "manager"].map(|name| AccountId::new(name).unwrap());
        let room = RoomId::new("room").unwrap();
        let expected = vec![
            named_room(&room, Some(RoomOperation::Modify)),
            named_account(&founder),
            named_account(&manager),
        ];
        let change = Box::new(RoomChange {
            founder: Some(founder),
            managers: Some(vec![manager]),
            ..RoomChange::default()
        });
        let command = Command::UpdateRoom { room, change };
        assert_eq!(of_command(&command), expected);
        assert!(!is_removal(&command));
    }
}
