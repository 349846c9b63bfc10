//! Rosters, rooms, virtual rooms and history, on behalf of the account that a call names.

use super::convert;
use super::methods::{Answer, account, connection, text};
use crate::access::{Admin, Caller, Concerned};
use crate::ack::Ack;
use crate::operations;
use crate::operations::rooms::{self, About, List};
use crate::problem::Problem;
use std::sync::Arc;
use tim_core::conversation::{Operation, RoomOperation};
use tim_node_service::Principal;
use tim_node_service::history::{HistoryScope, PageRange};
use tim_wire::frame::client_frame;
use tim_wire::server_api::{
    AdmMessageList, AdmNodeList, ByNode, Call, CreateRoom, Message, OfflineMsg, Pull, ToNode, VirtualRoomSub,
    WithRoom,
};
use tim_wire::structs::virtual_room;
use tim_wire::{Command, Encoding, TimMessage, TimReq, WireStruct};

/// Maximum undelivered messages in one response.
const WAITING_MAX: usize = 1_000;

/// An operation and its name in the audit log.
type What<T> = (&'static str, T);

/// Runs a call, and returns its result.
#[crate::boxed]
pub(super) async fn result(caller: &Caller<Admin>, message: &Message, call: Call) -> Result<Answer, Problem> {
    let listed = match call {
        Call::Roster(given) => list(caller, "list_roster", given, List::Friends).await,
        Call::UserRoom(given) => list(caller, "list_rooms", given, List::Rooms).await,
        Call::BlockRosterList(given) => {
            list(caller, "list_blocked_accounts", given, List::BlockedAccounts).await
        }
        Call::BlockRoomList(given) => list(caller, "list_blocked_rooms", given, List::BlockedRooms).await,
        Call::RoomUsers(given) => members(caller, given).await,
        Call::BlockRoomMemberlist(given) => banned(caller, given).await,
        Call::PullUserMessage(given) => return history(caller, message, given, false).await,
        Call::PullRoomMessage(given) => return history(caller, message, given, true).await,
        Call::OfflineMsg(given) => return waiting(caller, message, given).await,
        call => return Ok(Answer::Ack(ack(caller, call).await?)),
    };
    // Return an empty list. Upstream tim returns no result at all, which every client treats as an error.
    let list = AdmNodeList {
        nodelist: Some(listed?),
    };
    Ok(Answer::Bytes(message.reply(&list).to_bytes()))
}

#[crate::boxed]
async fn ack(caller: &Caller<Admin>, call: Call) -> Result<Ack, Problem> {
    match call {
        Call::Addroster(given) => with_peer(caller, given, ("add_to_roster", Operation::AddFriend)).await,
        Call::Rmroster(given) => {
            with_peer(caller, given, ("remove_from_roster", Operation::RemoveFriend)).await
        }
        Call::Blockroster(given) => {
            with_peer(caller, given, ("block_for_account", Operation::BlockAccount)).await
        }
        Call::Authroster(given) => are_friends(caller, given).await,
        Call::Authgroupuser(given) => is_member(caller, given).await,
        Call::CreateRoom(given) => create(caller, given).await,
        Call::ModifyRoomInfo(given) => {
            // The field is required but unused, because the administrator makes the change.
            rooms::actor("unode", &text("unode", given.unode)?, None)?;
            let room = text("gnode", given.gnode)?;
            let concerned = Concerned::default().room(&room);
            let change = given.atr.unwrap_or_default();
            let work = rooms::change_any(Arc::clone(&caller.service), room, change);
            caller.change("change_room", concerned, work).await?;
            Ok(Ack::Done)
        }
        Call::AddRoom(given) => with_room(caller, alone(given), ("join_room", RoomOperation::Join)).await,
        Call::LeaveRoom(given) => with_room(caller, alone(given), ("leave_room", RoomOperation::Leave)).await,
        Call::CancelRoom(given) => {
            with_room(caller, alone(given), ("cancel_room", RoomOperation::Cancel)).await
        }
        Call::BlockRoom(given) => with_room(caller, alone(given), ("block_room", RoomOperation::Block)).await,
        Call::PullInRoom(given) => with_room(caller, given, ("pull_into_room", RoomOperation::Pull)).await,
        Call::KickRoom(given) => with_room(caller, given, ("kick_from_room", RoomOperation::Kick)).await,
        Call::RejectRoom(given) => {
            with_room(caller, given, ("reject_from_room", RoomOperation::Refuse)).await
        }
        Call::BlockRoomMember(given) => with_room(caller, given, ("ban_from_room", RoomOperation::Ban)).await,
        Call::DelOfflineMsg(given) => {
            let actor = actor(given.node, given.domain)?;
            let account = actor.account.clone();
            let ids = given.ids.unwrap_or_default().into_iter().collect();
            let work = rooms::confirm(Arc::clone(&caller.service), actor, ids);
            caller
                .change("confirm_waiting_messages", Some(&account), work)
                .await?;
            Ok(Ack::Done)
        }
        call => virtual_rooms(caller, call).await,
    }
}

fn actor(node: Option<String>, domain: Option<String>) -> Result<Principal, Problem> {
    rooms::actor("fromnode", &text("fromnode", node)?, domain)
}

#[crate::boxed]
async fn list(
    caller: &Caller<Admin>,
    operation: &'static str,
    given: ByNode,
    which: List,
) -> Result<Vec<String>, Problem> {
    let account = account("fromnode", given.node)?;
    caller
        .read(operation, rooms::list(&caller.service, &account, which))
        .await
}

/// Lists a room's members. The call names no account to act as, so any authenticated caller may see them.
#[crate::boxed]
async fn members(caller: &Caller<Admin>, given: ByNode) -> Result<Vec<String>, Problem> {
    let room = rooms::room_id(&caller.service, "room", &text("room", given.node)?)?;
    let work = rooms::members(&caller.service, &room);
    let members = caller.read("list_room_members", work).await?;
    Ok(members.iter().map(|member| member.as_str().to_owned()).collect())
}

#[crate::boxed]
async fn banned(caller: &Caller<Admin>, given: ToNode) -> Result<Vec<String>, Problem> {
    let account = account("fromnode", given.node)?;
    let room = rooms::room_id(&caller.service, "room", &text("room", given.to)?)?;
    let work = rooms::list(&caller.service, &account, List::Banned(room));
    caller.read("list_room_bans", work).await
}

#[crate::boxed]
async fn history(
    caller: &Caller<Admin>,
    message: &Message,
    given: Pull,
    of_room: bool,
) -> Result<Answer, Problem> {
    let whose = account("fromnode", given.node)?;
    let concerned = Concerned::from(&whose);
    let other = given.to.clone().unwrap_or_default();
    let concerned = if of_room {
        concerned.room(&other)
    } else {
        concerned.account(&other)
    };
    let of = if of_room {
        HistoryScope::Room(rooms::room_id(
            &caller.service,
            "tonode",
            &text("tonode", given.to)?,
        )?)
    } else {
        HistoryScope::Peer(account("tonode", given.to)?)
    };
    let asked = PageRange::new(
        given.mid.unwrap_or_default(),
        given.timeseries,
        given.limit.unwrap_or_default(),
    );
    let work = rooms::history(Arc::clone(&caller.service), whose, of, asked);
    // A read, but access to message content must be audited.
    let messages = caller.change("read_history", concerned, work).await?;
    Ok(Answer::Bytes(message.reply(&message_list(messages)).to_bytes()))
}

#[crate::boxed]
async fn waiting(caller: &Caller<Admin>, message: &Message, given: OfflineMsg) -> Result<Answer, Problem> {
    let actor = actor(given.node, given.domain)?;
    let service = Arc::clone(&caller.service);
    let account = actor.account.clone();
    let wanted = usize::try_from(given.limit.unwrap_or_default()).unwrap_or_default();
    let wanted = if wanted == 0 {
        WAITING_MAX
    } else {
        wanted.min(WAITING_MAX)
    };
    let work = async move { rooms::waiting(&service, &actor, wanted).await };
    // A read, but access to message content must be audited.
    let messages = caller
        .change("read_waiting_messages", Some(&account), work)
        .await?;
    Ok(Answer::Bytes(message.reply(&message_list(messages)).to_bytes()))
}

fn message_list(messages: Vec<TimMessage>) -> AdmMessageList {
    AdmMessageList {
        status: Some(0),
        totalcount: i64::try_from(messages.len()).ok(),
        msglist: Some(messages.into_iter().map(convert::listed).collect()),
    }
}

async fn with_peer(
    caller: &Caller<Admin>,
    given: ToNode,
    (operation, action): What<Operation>,
) -> Result<Ack, Problem> {
    let actor = actor(given.node, given.domain)?;
    let peer = (text("tonode", given.to)?, given.msg);
    let concerned = Concerned::from(&actor.account).account(&peer.0);
    let work = rooms::roster(Arc::clone(&caller.service), actor, action, peer);
    caller.change(operation, concerned, work).await?;
    Ok(Ack::Done)
}

fn may(is: bool) -> Ack {
    if is { Ack::Done } else { Ack::No }
}

#[crate::boxed]
async fn are_friends(caller: &Caller<Admin>, given: ToNode) -> Result<Ack, Problem> {
    let one = account("fromnode", given.node)?;
    let other = account("tonode", given.to)?;
    let work = async { Ok(caller.service.accounts.are_friends(&one, &other).await?) };
    Ok(may(caller.read("look_up_friendship", work).await?))
}

#[crate::boxed]
async fn is_member(caller: &Caller<Admin>, given: ToNode) -> Result<Ack, Problem> {
    let account = account("fromnode", given.node)?;
    let room = rooms::room_id(&caller.service, "room", &text("room", given.to)?)?;
    let work = async { Ok(caller.service.access.is_member(&room, &account).await?) };
    Ok(may(caller.read("look_up_membership", work).await?))
}

#[crate::boxed]
async fn create(caller: &Caller<Admin>, given: CreateRoom) -> Result<Ack, Problem> {
    let founder = actor(given.node, given.domain)?;
    let account = founder.account.clone();
    let private = rooms::is_private(given.gtype.map(i64::from));
    let topic = text("topic", given.topic)?;
    let work = rooms::create(Arc::clone(&caller.service), founder, topic, private);
    let made = caller.make("create_room", &account, work, |concerned, room| {
        concerned.room(room.as_str())
    });
    Ok(Ack::named(made.await?.as_str()))
}

/// Converts the arguments of a room call that names no other account.
fn alone(given: ToNode) -> WithRoom {
    WithRoom {
        node: given.node,
        domain: given.domain,
        room: given.to,
        to: None,
        msg: given.msg,
    }
}

async fn with_room(
    caller: &Caller<Admin>,
    given: WithRoom,
    (operation, action): What<RoomOperation>,
) -> Result<Ack, Problem> {
    let actor = actor(given.node, given.domain)?;
    let about = About {
        room: text("room", given.room)?,
        other: if tim_node_service::names_another(action) {
            Some(text("tonode", given.to)?)
        } else {
            None
        },
        text: given.msg,
    };
    let concerned = Concerned::in_room(&actor.account, &about);
    let work = rooms::room(Arc::clone(&caller.service), actor, action, about);
    let room = caller.change(operation, concerned, work).await?;
    Ok(Ack::named(room.as_str()))
}

#[crate::boxed]
async fn virtual_rooms(caller: &Caller<Admin>, call: Call) -> Result<Ack, Problem> {
    let service = Arc::clone(&caller.service);
    match call {
        Call::VirtualroomRegister(given) => {
            let owner = account("fromnode", given.node)?;
            let work = operations::create_virtual_room(service, owner.clone());
            let made = caller.make("create_virtual_room", &owner, work, |concerned, room| {
                concerned.room(room)
            });
            Ok(Ack::named(&made.await?))
        }
        Call::VirtualroomRemove(given) => {
            let owner = account("fromnode", given.node)?;
            let id = text("vNode", given.to)?;
            let room = operations::virtual_room("vNode", &id)?;
            let concerned = Concerned::from(&owner).room(&id);
            let work = operations::remove_virtual_room(service, room, owner);
            caller.change("remove_virtual_room", concerned, work).await?;
            Ok(Ack::named(&id))
        }
        Call::VirtualroomAddAuth(given) => let_push(caller, given, true).await,
        Call::VirtualroomDelAuth(given) => let_push(caller, given, false).await,
        Call::VirtualroomSub(given) => subscribe(caller, given, virtual_room::SUBSCRIBE).await,
        Call::VirtualroomUnSub(given) => subscribe(caller, given, virtual_room::UNSUBSCRIBE).await,
        // All other methods are handled earlier.
        _ => Ok(Ack::No),
    }
}

#[crate::boxed]
async fn let_push(caller: &Caller<Admin>, given: WithRoom, may: bool) -> Result<Ack, Problem> {
    let owner = account("fromnode", given.node)?;
    let other = account("tonode", given.to)?;
    let room = operations::virtual_room("vNode", &text("vNode", given.room)?)?;
    let told = other.as_str().to_owned();
    let concerned = Concerned::from(&owner).account(&told).room(room.as_str());
    let work = rooms::let_push(Arc::clone(&caller.service), room, (owner, other), may);
    caller.change("change_virtual_room", concerned, work).await?;
    Ok(Ack::named(&told))
}

/// Runs a subscription request on behalf of a connection, which also gets the response. `wsid` 0 means every
/// connection of `fromnode`.
#[crate::boxed]
async fn subscribe(caller: &Caller<Admin>, given: VirtualRoomSub, number: i32) -> Result<Ack, Problem> {
    let (sessions, concerned, subscriber) = match given.wsid.unwrap_or_default() {
        0 => {
            let account = account("fromnode", given.node)?;
            let mut online = operations::sessions(&caller.service, &account).await?;
            // Virtual rooms belong to one data centre.
            online.retain(|entry| entry.is_local());
            if online.is_empty() {
                return Err(Problem::field("fromnode", "the account has no open connection"));
            }
            let sessions = online.into_iter().map(|entry| entry.session).collect();
            (sessions, Concerned::from(&account), Some(account))
        }
        _ => {
            let session = connection(given.wsid, "wsid")?;
            (vec![session], Concerned::default().connection(session), None)
        }
    };
    let room = text("vNode", given.room)?;
    let id = operations::virtual_room("vNode", &room)?;
    let asked = TimReq {
        rtype: Some(number),
        node: Some(room.clone()),
        req_int: (given.sub_type == Some(1)).then_some(1),
        ..TimReq::default()
    };
    let payload = asked.encode_payload(Encoding::Thrift);
    let frame = client_frame(Command::VirtualRoom, Encoding::Thrift, &payload);
    let service = Arc::clone(&caller.service);
    let work = async move {
        let key = match subscriber {
            Some(account) => Some(operations::virtual_room_of(&service, &account, id).await?),
            // Only the connection's node knows its tenant.
            None => (!service.access.has_tenants()).then_some(id),
        };
        // Otherwise only the connection would get the error, and not the caller.
        if let Some(key) = key.filter(|_| number == virtual_room::SUBSCRIBE) {
            operations::find_virtual_room(&service, key).await?;
        }
        for session in sessions {
            operations::send_as(Arc::clone(&service), session, frame.clone()).await?;
        }
        Ok(())
    };
    let concerned = concerned.room(&room);
    caller.change("subscribe_connection", concerned, work).await?;
    Ok(Ack::named(&room))
}
