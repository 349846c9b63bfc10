//! Command 41, lists of accounts: friends, and whom one has blocked. An empty list is answered by nothing, as clients
//! expect.

use super::{Refusal, pieces};
use crate::databases::Acquaintance;
use crate::edge::{Connection, Continuation};
use crate::node::Node;
use crate::session::frames;
use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::Arc;
use tim_core::id::{AccountId, RoomId};
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, TimNodes};

/// Most bytes of a list in one frame: a million accounts. Clients take up to 32 MiB.
const FRAME_BYTES_MAX: usize = 16 << 20;
/// What a frame has around the accounts, at most; a room's id is most of it.
const AROUND_LIST_BYTES: usize = 96;
/// What a frame has around each account, at most.
const AROUND_BYTES: usize = 3;

/// Answers with the friends.
pub(super) fn friends(connection: &mut Connection) {
    let friends: Belongs = Acquaintance::is_friend;
    answer(connection, business::ROSTER, node_kind::ROSTER, friends);
}

/// Answers with whom the account has blocked.
pub(super) fn blocked(connection: &mut Connection) {
    answer(
        connection,
        business::BLOCK_ROSTER_LIST,
        node_kind::BLOCKED_ACCOUNTS,
        Acquaintance::is_blocked,
    );
}

/// Who of those that an account knows is in a list.
type Belongs = fn(&Acquaintance) -> bool;

/// The accounts in a list of an account, by the kind in which clients are told it.
pub(super) async fn of(
    node: &Node,
    account: &AccountId,
    (ntype, belongs): (i32, Belongs),
) -> Result<Vec<String>, Refusal> {
    let listed = match ntype {
        node_kind::ROSTER => friends_of(node, account).await?,
        _ => acquaintances(node, account, belongs).await?,
    };
    Ok(listed.iter().map(|id| id.as_str().to_owned()).collect())
}

/// The friends of an account, wherever it is said who they are.
pub(super) async fn friends_of(node: &Node, account: &AccountId) -> Result<Vec<AccountId>, Refusal> {
    match node.accounts.users.roster(account).await {
        Some(elsewhere) => elsewhere,
        None => acquaintances(node, account, Acquaintance::is_friend).await,
    }
}

async fn acquaintances(
    node: &Node,
    account: &AccountId,
    belongs: Belongs,
) -> Result<Vec<AccountId>, Refusal> {
    let known = node.databases.acquaintances(account).await;
    let known = known.map_err(|report| Refusal::database(&report))?;
    let listed = known.into_iter().filter(belongs);
    Ok(listed.map(|known| known.account).collect())
}

fn answer(connection: &mut Connection, rtype: i32, ntype: i32, belongs: Belongs) {
    let Some(live) = &connection.live else { return };
    let account = live.account.clone();
    let node = Arc::clone(&connection.node);
    connection.begin(Box::pin(async move {
        let listed = Box::pin(of(&node, &account, (ntype, belongs))).await;
        let continuation: Continuation = Box::new(move |connection| match listed {
            Err(refusal) => refusal
                .within(rtype)
                .answer(connection, Command::Business.tim_type()),
            Ok(listed) => send(connection, ntype, None, listed),
        });
        continuation
    }));
}

/// Answers with a list, if there is anything in it.
pub(super) fn send(connection: &mut Connection, ntype: i32, room: Option<RoomId>, listed: Vec<String>) {
    let Some(live) = &connection.live else { return };
    let list = TimNodes {
        ntype,
        node: room.map(|room| room.as_str().to_owned()),
        ..TimNodes::default()
    };
    let frames = written(&list, listed, live.form());
    pieces::send(connection, frames, Box::new(|_| {}));
}

/// A list as it is sent. Nothing tells clients that a list goes on in another frame, and some take the last one for all: so it is one
/// frame, up to half of what they take. Who takes only smaller ones gets as many as it needs: atim hands each to the application as it
/// comes, which asks for the profiles of those in it.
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

    /// These accounts, listed as members of a room; per frame its bytes and whom it names.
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
    fn a_list_comes_in_small_frames_to_who_takes_no_others() {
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
    fn a_list_is_one_frame_to_all_others_and_none_where_it_is_empty() {
        let accounts: Vec<String> = (0..100_000).map(|number| format!("{number:011}")).collect();
        for encoding in Encoding::ALL {
            assert_eq!(sent(&accounts, encoding, usize::MAX).len(), 1);
            assert!(sent(&[], encoding, usize::MAX).is_empty());
        }
        assert!(sent(&[], Encoding::Thrift, SMALL_FRAME_BYTES).is_empty());
    }
}
