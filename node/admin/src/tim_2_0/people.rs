//! Rosters and rooms: the routes that upstream tim implements for its own rooms, and those that it registers
//! but leaves empty. The latter use the server API's argument names as fields: `fromnode` (the account to act
//! as), `tonode`, `room` and `msg`.

use super::{Call, call, json, refused, told};
use crate::access::{AdminState, Concerned};
use crate::ack::Ack;
use crate::operations;
use crate::operations::rooms::{self, About, List};
use crate::problem::Problem;
use axum::Router;
use axum::response::Response;
use std::sync::Arc;
use tim_core::conversation::{Operation, RoomOperation};
use tim_node_service::Principal;

/// An operation and its name in the audit log.
type What<T> = (&'static str, T);

pub(super) fn router() -> Router<AdminState> {
    let roster = |what| call(move |given| with_peer(given, what));
    let room = |what| call(move |given| with_room(given, what));
    Router::new()
        .route("/timNewRoom", call(new_room))
        .route("/timModifyRoomInfo", call(change_room))
        .route("/timAddroster", roster(("add_to_roster", Operation::AddFriend)))
        .route(
            "/timRmroster",
            roster(("remove_from_roster", Operation::RemoveFriend)),
        )
        .route(
            "/timBlockroster",
            roster(("block_for_account", Operation::BlockAccount)),
        )
        .route("/timAddRoom", room(("join_room", RoomOperation::Join)))
        .route("/timPullInRoom", room(("pull_into_room", RoomOperation::Pull)))
        .route(
            "/timRejectRoom",
            room(("reject_from_room", RoomOperation::Refuse)),
        )
        .route("/timKickRoom", room(("kick_from_room", RoomOperation::Kick)))
        .route("/timLeaveRoom", room(("leave_room", RoomOperation::Leave)))
        .route("/timCancelRoom", room(("cancel_room", RoomOperation::Cancel)))
        .route("/timBlockRoom", room(("block_room", RoomOperation::Block)))
        .route("/timBlockRoomMember", room(("ban_from_room", RoomOperation::Ban)))
        .route("/timBlockRosterList", call(blocked_accounts))
        .route("/timBlockRoomList", call(blocked_rooms))
        .route("/timBlockRoomMemberlist", call(banned))
}

async fn new_room(call: Call) -> Response {
    told(try_new_room(call).await)
}

#[crate::boxed]
async fn try_new_room(Call { caller, input }: Call) -> Result<Ack, Problem> {
    let founder = rooms::actor("node", &input.text("node")?, input.optional_text("domain")?)?;
    let account = founder.account.clone();
    let topic = input.text("topic")?;
    let private = rooms::is_private(input.optional_number("gtype")?);
    let work = rooms::create(Arc::clone(&caller.service), founder, topic, private);
    let made = caller.make("create_room", &account, work, |concerned, room| {
        concerned.room(room.as_str())
    });
    let room = made.await?;
    Ok(Ack::named(room.as_str()))
}

async fn change_room(call: Call) -> Response {
    told(try_change_room(call).await)
}

#[crate::boxed]
async fn try_change_room(Call { caller, input }: Call) -> Result<Ack, Problem> {
    // The field is required but unused, because the administrator makes the change.
    rooms::actor("unode", &input.text("unode")?, None)?;
    let room = input.text("gnode")?;
    let given = input.room("roombean")?;
    let concerned = Concerned::default().room(&room);
    let work = rooms::change_any(Arc::clone(&caller.service), room, given);
    caller.change("change_room", concerned, work).await?;
    Ok(Ack::Done)
}

impl Call {
    /// Returns the account to act as.
    fn actor(&self) -> Result<Principal, Problem> {
        let name = self.input.text("fromnode")?;
        let domain = self.input.optional_text("domain")?;
        rooms::actor("fromnode", &name, domain)
    }
}

async fn with_peer(call: Call, what: What<Operation>) -> Response {
    told(try_with_peer(call, what).await)
}

#[crate::boxed]
async fn try_with_peer(call: Call, (operation, action): What<Operation>) -> Result<Ack, Problem> {
    let actor = call.actor()?;
    let peer = (call.input.text("tonode")?, call.input.optional_text("msg")?);
    let concerned = Concerned::from(&actor.account).account(&peer.0);
    let work = rooms::roster(Arc::clone(&call.caller.service), actor, action, peer);
    call.caller.change(operation, concerned, work).await?;
    Ok(Ack::Done)
}

async fn with_room(call: Call, what: What<RoomOperation>) -> Response {
    told(try_with_room(call, what).await)
}

#[crate::boxed]
async fn try_with_room(call: Call, (operation, action): What<RoomOperation>) -> Result<Ack, Problem> {
    let actor = call.actor()?;
    let about = About {
        room: call.input.text("room")?,
        other: if tim_node_service::names_another(action) {
            Some(call.input.text("tonode")?)
        } else {
            None
        },
        text: call.input.optional_text("msg")?,
    };
    let concerned = Concerned::in_room(&actor.account, &about);
    let work = rooms::room(Arc::clone(&call.caller.service), actor, action, about);
    let room = call.caller.change(operation, concerned, work).await?;
    Ok(Ack::named(room.as_str()))
}

async fn blocked_accounts(call: Call) -> Response {
    listed(&call, ("list_blocked_accounts", Ok(List::BlockedAccounts))).await
}

async fn blocked_rooms(call: Call) -> Response {
    listed(&call, ("list_blocked_rooms", Ok(List::BlockedRooms))).await
}

async fn banned(call: Call) -> Response {
    let room = call.input.text("room").map_err(Problem::from);
    let room = room.and_then(|room| rooms::room_id(&call.caller.service, "room", &room));
    listed(&call, ("list_room_bans", room.map(List::Banned))).await
}

/// Responds with a list in the server API's form: `{"nodelist": […]}`.
#[crate::boxed]
async fn listed(call: &Call, (operation, which): (&'static str, Result<List, Problem>)) -> Response {
    let list = async {
        let name = call.input.text("fromnode")?;
        let account = operations::account("fromnode", &name)?;
        let work = rooms::list(&call.caller.service, &account, which?);
        call.caller.read(operation, work).await
    };
    match Box::pin(list).await {
        Err(problem) => refused(&problem),
        Ok(nodelist) => json(serde_json::json!({ "nodelist": nodelist }).to_string().into()),
    }
}
