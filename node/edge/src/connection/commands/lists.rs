//! Command 41, lists of accounts and rooms. An empty list gets no response, as clients expect.

use super::business::refuse;
use super::pieces;
use crate::connection::Connection;
use crate::refusal::Refusal;
use crate::session::frames;
use bytes::Bytes;
use std::collections::VecDeque;
use tim_core::conversation;
use tim_core::id::{AccountId, RoomId};
use tim_node_service::{Error, Service, tim};
use tim_wire::structs::{business, node_kind};
use tim_wire::{ErrorCode, TimNodes};

/// Maximum bytes of a list in one frame, enough for a million accounts. Clients accept up to 32 MiB.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// Maximum overhead of a frame around the accounts, mostly the room ID.
const AROUND_LIST_BYTES: usize = 96;
/// Maximum overhead per account.
const AROUND_BYTES: usize = 3;

/// Handles a request for a list. `room` is the room that it concerns, if any.
pub(super) fn begin(connection: &mut Connection, rtype: i32, room: Option<String>) {
    connection.call(
        "list",
        |service, principal| async move { read(&service, &principal.account, rtype, room).await },
        move |connection, read| match (read, &connection.live) {
            (Ok((list, listed)), Some(live)) => {
                let frames = written(&list, listed, live.form());
                pieces::send(connection, frames, Box::new(|_| {}));
            }
            (Ok(_), None) => {}
            (Err(error @ Error::Rule(conversation::Refusal::NotAMember)), _) => {
                refuse(
                    connection,
                    rtype,
                    Refusal::from(error).with_code(ErrorCode::Parameters),
                );
            }
            (Err(error), _) => refuse(connection, rtype, error.into()),
        },
    );
}

/// Returns the header of the answer and the IDs in it.
async fn read(
    service: &Service,
    own: &AccountId,
    rtype: i32,
    room: Option<String>,
) -> Result<(TimNodes, Vec<String>), Error> {
    let accounts = |ids: Vec<AccountId>| ids.iter().map(|id| id.as_str().to_owned()).collect();
    let rooms = |ids: Vec<RoomId>| ids.iter().map(|id| id.as_str().to_owned()).collect();
    let named = |error| tim::room(&service.runtime.ids, room.as_deref(), "request.node", error);
    let (ntype, listed) = match rtype {
        business::ROSTER => (node_kind::ROSTER, accounts(service.accounts.friends(own).await?)),
        business::BLOCK_ROSTER_LIST => (
            node_kind::BLOCKED_ACCOUNTS,
            accounts(service.accounts.blocked_accounts(own).await?),
        ),
        business::USER_ROOMS => (
            node_kind::USER_ROOMS,
            rooms(service.accounts.joined_rooms(own).await?),
        ),
        business::BLOCK_ROOM_LIST => (
            node_kind::BLOCKED_ROOMS,
            rooms(service.accounts.blocked_rooms(own).await?),
        ),
        business::ROOM_USERS => (
            node_kind::ROOM_USERS,
            accounts(service.access.members(&named(Error::InvalidId)?, own).await?),
        ),
        _ => (
            node_kind::BANNED_MEMBERS,
            accounts(service.access.banned(&named(Error::Invalid)?, own).await?),
        ),
    };
    let node = room.filter(|_| matches!(ntype, node_kind::ROOM_USERS | node_kind::BANNED_MEMBERS));
    Ok((
        TimNodes {
            ntype,
            node,
            ..TimNodes::default()
        },
        listed,
    ))
}

/// Encodes a list. The protocol cannot mark a list as continued, and some clients treat the last frame as the
/// whole list, so it is one frame of up to half their limit. A client that accepts only small frames gets
/// several: atim passes each to the application, which then queries the profiles in it.
fn written(list: &TimNodes, listed: Vec<String>, form: frames::Form) -> VecDeque<Bytes> {
    let bytes_max = form.frame_bytes_max.min(FRAME_BYTES_MAX) - AROUND_LIST_BYTES;
    let runs = pieces::runs(listed, bytes_max, |listed| listed.len() + AROUND_BYTES);
    let frame = |nodelist| {
        let part = TimNodes {
            nodelist: Some(nodelist),
            ..list.clone()
        };
        frames::nodes(&part, form.encoding)
    };
    runs.into_iter().map(frame).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::frame::SMALL_FRAME_BYTES;
    use tim_wire::{Encoding, ServerFrame, WireStruct};

    /// Encodes the accounts as a member list. Returns each frame's size and accounts.
    fn sent(accounts: &[String], encoding: Encoding, frame_bytes_max: usize) -> Vec<(usize, Vec<String>)> {
        let list = TimNodes {
            ntype: node_kind::ROOM_USERS,
            node: Some("r".repeat(64)),
            ..TimNodes::default()
        };
        let form = frames::Form {
            encoding,
            frame_bytes_max,
            field_bytes_max: usize::MAX,
        };
        let frames = written(&list, accounts.to_vec(), form);
        let read = |frame: Bytes| {
            let bytes = frame.len();
            let payload = ServerFrame::parse(frame).unwrap().payload;
            let part = TimNodes::decode_payload(&payload, encoding).unwrap();
            assert_eq!((part.ntype, &part.node), (list.ntype, &list.node));
            (bytes, part.nodelist.unwrap())
        };
        frames.into_iter().map(read).collect()
    }

    #[test]
    fn list_is_split_for_small_frame_clients() {
        for length in [4, 11, 64] {
            let accounts: Vec<String> = (0..3_000).map(|number| format!("{number:0length$}")).collect();
            let frames = sent(&accounts, Encoding::Thrift, SMALL_FRAME_BYTES);
            let listed = frames.iter().flat_map(|(_, listed)| listed.clone());
            assert_eq!(listed.collect::<Vec<_>>(), accounts, "in their order");
            assert!(frames.iter().all(|(bytes, _)| *bytes <= SMALL_FRAME_BYTES));
            let (_, full) = frames.split_last().unwrap();
            assert!(full.iter().all(|(bytes, _)| *bytes > SMALL_FRAME_BYTES / 2));
        }
    }

    #[test]
    fn list_is_one_frame_for_other_clients_and_none_if_empty() {
        let accounts: Vec<String> = (0..100_000).map(|number| format!("{number:011}")).collect();
        for encoding in Encoding::ALL {
            assert_eq!(sent(&accounts, encoding, usize::MAX).len(), 1);
            assert!(sent(&[], encoding, usize::MAX).is_empty());
        }
        assert!(sent(&[], Encoding::Thrift, SMALL_FRAME_BYTES).is_empty());
    }
}
