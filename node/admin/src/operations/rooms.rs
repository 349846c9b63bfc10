//! Roster, room and history operations on behalf of an account.

use super::{account, connection_free_stream, virtual_room_of};
use crate::problem::Problem;
use std::collections::HashSet;
use std::sync::Arc;
use tim_core::conversation::{Operation, Room, RoomOperation, Standing};
use tim_core::id::{AccountId, RoomId, VirtualRoomId};
use tim_core::stream::Operation as StreamOperation;
use tim_node_service::history::{HistoryScope, PageRange};
use tim_node_service::messenger::Chat;
use tim_node_service::tenants::CrossingKind;
use tim_node_service::{Command, Error, Outcome, Principal, Service, tim};
use tim_wire::extension::TimHistoryItem;
use tim_wire::{TimMessage, TimRoomBean};

/// A list that an account can request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum List {
    Friends,
    BlockedAccounts,
    Rooms,
    BlockedRooms,
    /// The accounts banned from a room that it manages.
    Banned(RoomId),
}

/// Parses a room ID. It confines nothing, so the REST API's handlers take a `RoomRef` instead.
pub(crate) fn room_id(service: &Service, field: &str, text: &str) -> Result<RoomId, Problem> {
    tim::room(&service.runtime.ids, Some(text), field, Error::Invalid)
        .map_err(|_| Problem::field(field, "not a valid room ID for this cluster"))
}

/// Returns the account that a call acts as.
pub(crate) fn actor(field: &str, name: &str, domain: Option<String>) -> Result<Principal, Problem> {
    Ok(Principal::administered(account(field, name)?, domain))
}

/// Adds, removes or blocks a contact.
pub(crate) async fn roster(
    service: Arc<Service>,
    actor: Principal,
    operation: Operation,
    (peer, text): (String, Option<String>),
) -> Result<(), Problem> {
    let peer = tim::account(&service.runtime.ids, Some(&peer), "request.node")?;
    let text = text.unwrap_or_default();
    service
        .send_path
        .submit(
            &actor,
            Command::Roster {
                peer,
                operation,
                text,
            },
        )
        .await?;
    Ok(())
}

/// The arguments of a room operation.
#[derive(Debug)]
pub(crate) struct About {
    pub(crate) room: String,
    /// The affected account, if it is not the actor.
    pub(crate) other: Option<String>,
    /// Text for the notice.
    pub(crate) text: Option<String>,
}

/// Changes a membership.
pub(crate) async fn room(
    service: Arc<Service>,
    actor: Principal,
    operation: RoomOperation,
    about: About,
) -> Result<RoomId, Problem> {
    let room = tim::room(
        &service.runtime.ids,
        Some(&about.room),
        "request.node",
        Error::Invalid,
    )?;
    let target = about
        .other
        .map(|other| tim::account(&service.runtime.ids, Some(&other), "request.node2"));
    let target = target.transpose()?;
    if let Some(declared) = declared(&service, &actor, &room).await? {
        service
            .change_declared_member(&declared, operation, target)
            .await?;
        return Ok(room);
    }
    let command = Command::Membership {
        room: room.clone(),
        operation,
        target,
        text: about.text.unwrap_or_default(),
    };
    service.send_path.submit(&actor, command).await?;
    Ok(room)
}

/// Returns a declared room if the call acts as its founder, which is the system.
async fn declared(service: &Service, actor: &Principal, room: &RoomId) -> Result<Option<Arc<Room>>, Problem> {
    if actor.account != AccountId::system() {
        return Ok(None);
    }
    Ok(Some(find(service, room).await?).filter(|room| room.declaration().is_some()))
}

/// Creates a room.
pub(crate) async fn create(
    service: Arc<Service>,
    founder: Principal,
    topic: String,
    private: bool,
) -> Result<RoomId, Problem> {
    match service
        .send_path
        .submit(
            &founder,
            Command::CreateRoom {
                topic,
                private,
                earlier: None,
            },
        )
        .await?
    {
        Outcome::Stored { room: Some(room), .. } => Ok(room),
        _ => Err(Problem::no_such_room()),
    }
}

/// Returns whether a call's `gtype` means a private room. A room is open only if the call says so.
pub(crate) fn is_private(gtype: Option<i64>) -> bool {
    gtype != Some(i64::from(tim::OPEN_ROOM))
}

/// Changes a room's description, managers or founder.
pub(crate) async fn change(
    service: Arc<Service>,
    actor: Principal,
    room: String,
    given: TimRoomBean,
) -> Result<(), Problem> {
    let command = tim::room_update(&service.runtime.ids, &room, given)?;
    if let Command::UpdateRoom { room, change } = &command
        && let Some(declared) = declared(&service, &actor, room).await?
    {
        if let (Some(founder), None, false) = (&change.founder, &change.managers, declared.private) {
            service
                .appoint_founder(room, founder.clone(), change.profile.clone())
                .await?;
            return Ok(());
        }
        if change.founder.is_some() || change.managers.is_some() {
            return Err(Problem::field(
                "managers",
                "a declared room has no founder, and takes moderators in its declaration; an open default room takes a founder first, and then managers",
            ));
        }
        service.modify_declared(&declared, change.profile.clone()).await?;
        return Ok(());
    }
    service.send_path.submit(&actor, command).await?;
    Ok(())
}

/// Like [`change`], for the tim APIs. Their calls name an account that need not lead the room, because an
/// administrator may change everything.
pub(crate) async fn change_any(
    service: Arc<Service>,
    room: String,
    given: TimRoomBean,
) -> Result<(), Problem> {
    let founder = acting(&service, &room_id(&service, "gnode", &room)?, None).await?;
    change(service, founder, room, given).await
}

/// Returns a room, or an error if it does not exist or was cancelled.
#[crate::boxed]
pub(crate) async fn find(service: &Service, room: &RoomId) -> Result<Arc<Room>, Problem> {
    service.access.room(room).await?.ok_or_else(Problem::no_such_room)
}

/// Returns the account to act as in a room: `by`, or else the founder.
pub(crate) async fn acting(
    service: &Service,
    room: &RoomId,
    by: Option<AccountId>,
) -> Result<Principal, Problem> {
    service.accounts.users.refuse_room_changes()?;
    let founder = find(service, room).await?.founder.clone();
    Ok(Principal::administered(by.unwrap_or(founder), None))
}

/// Returns a list as the account itself would receive it.
pub(crate) async fn list(service: &Service, of: &AccountId, which: List) -> Result<Vec<String>, Problem> {
    service.accounts.require(of).await?;
    let accounts = |ids: Vec<AccountId>| ids.iter().map(|id| id.as_str().to_owned()).collect();
    let rooms = |ids: Vec<RoomId>| ids.iter().map(|id| id.as_str().to_owned()).collect();
    Ok(match which {
        List::Friends => accounts(service.accounts.friends(of).await?),
        List::BlockedAccounts => accounts(service.accounts.blocked_accounts(of).await?),
        List::Rooms => rooms(service.accounts.joined_rooms(of).await?),
        List::BlockedRooms => rooms(service.accounts.blocked_rooms(of).await?),
        List::Banned(room) => accounts(service.access.banned(&room, of).await?),
    })
}

/// Returns the suspended relations that [`list`] omits, for an administrator without a tenant.
pub(crate) async fn suspended(
    service: &Service,
    of: &AccountId,
    which: &List,
) -> Result<Vec<String>, Problem> {
    let crossings = service.tenants.suspended_relations(of).await?.into_iter();
    let listed = crossings.filter_map(|crossing| match (which, crossing.kind, crossing.other) {
        (List::Friends, CrossingKind::Friendship, Chat::Peer(peer))
        | (List::BlockedAccounts, CrossingKind::Block, Chat::Peer(peer)) => Some(peer.to_string()),
        (List::Rooms, CrossingKind::Member, Chat::Room(room))
        | (List::BlockedRooms, CrossingKind::Block, Chat::Room(room)) => Some(room.to_string()),
        _ => None,
    });
    Ok(listed.collect())
}

/// Returns a room's members, including the suspended ones.
pub(crate) async fn members(service: &Service, room: &RoomId) -> Result<Vec<AccountId>, Problem> {
    find(service, room).await?;
    let members = service
        .runtime
        .databases
        .stored_room_accounts(room, &[Standing::MEMBER])
        .await;
    members.map_err(Problem::database)
}

/// Returns a page of history as the account would receive it.
pub(crate) async fn history(
    service: Arc<Service>,
    of: AccountId,
    with: HistoryScope,
    asked: PageRange,
) -> Result<Vec<TimMessage>, Problem> {
    service.accounts.require(&of).await?;
    let items = service.history.page(&of, &with, asked, false).await?;
    Ok(items.into_iter().map(|item| item.message).collect())
}

/// Returns a page of a room's history with its reactions, regardless of membership.
pub(crate) async fn room_history(
    service: Arc<Service>,
    room: RoomId,
    asked: PageRange,
) -> Result<Vec<TimHistoryItem>, Problem> {
    let founder = find(&service, &room).await?.founder.clone();
    let of = HistoryScope::AnyRoom(room);
    Ok(service.history.page(&founder, &of, asked, true).await?)
}

/// Returns an account's undelivered messages.
pub(crate) async fn waiting(
    service: &Service,
    actor: &Principal,
    limit: usize,
) -> Result<Vec<TimMessage>, Problem> {
    let entries = service.history.undelivered(actor).await?;
    let messages = entries
        .iter()
        .filter_map(|entry| tim::stored_message(entry, &actor.account, true));
    Ok(messages.take(limit).collect())
}

/// Marks the messages with these IDs as delivered.
pub(crate) async fn confirm(
    service: Arc<Service>,
    actor: Principal,
    ids: HashSet<i64>,
) -> Result<(), Problem> {
    Ok(service.history.confirm(&actor, &ids).await?)
}

/// Grants or revokes another account's permission to push to a virtual room.
pub(crate) async fn let_push(
    service: Arc<Service>,
    room: VirtualRoomId,
    (owner, other): (AccountId, AccountId),
    may: bool,
) -> Result<(), Problem> {
    let room = virtual_room_of(&service, &owner, room).await?;
    let operation = if may {
        StreamOperation::Grant { by: owner, to: other }
    } else {
        StreamOperation::Withdraw {
            by: owner,
            from: other,
        }
    };
    connection_free_stream(&service, room, operation).await
}
