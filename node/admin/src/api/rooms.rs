//! Rooms. Changes are made on behalf of the founder or of the account in `by`, with that account's
//! permissions and the usual notices to members.

use super::OrProblem;
use super::blocks::Page;
use super::body::{Body, Params, Path};
use super::idempotency::{Effect, IdempotencyKey, Replayable, key_reused};
use super::identifiers::{AccountIdentifier, RoomIdentifier, identifiers};
use crate::access::{AccountRef, Actor, Caller, Concerned, Operate, Read, RoomRef};
use crate::operations::rooms::{self, About};
use crate::problem::Problem;
use axum::Json;
use axum::http::StatusCode;
use futures::future::join3;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::conversation::{Audience, RoomOperation};
use tim_core::id::AccountId;
use tim_core::placement;
use tim_node_runtime::clock;
use tim_node_service::{Principal, RoomList, Service};
use tim_wire::TimRoomBean;
use utoipa::{IntoParams, ToSchema};

/// A new room.
#[derive(Deserialize, ToSchema)]
pub(super) struct NewRoom {
    /// Account ID of the founder, who becomes the first member.
    founder: AccountRef,
    /// Room topic.
    topic: String,
    /// Whether joining requires approval. Default: true. If false, any account that has the room's ID can
    /// join and read its history.
    private: Option<bool>,
    /// The founder's domain, if any.
    domain: Option<String>,
}

/// A room ID.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RoomId {
    /// Identifies the room in the client protocol and in this API.
    room: RoomIdentifier,
}

/// What sessions may do that attend a room without being members: `readers` read, and `writers` with an
/// account also send and react.
#[derive(Debug, Clone, Copy, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) enum RoomAudience {
    None,
    Readers,
    Writers,
}

impl From<RoomAudience> for Audience {
    fn from(audience: RoomAudience) -> Self {
        match audience {
            RoomAudience::None => Self::None,
            RoomAudience::Readers => Self::Readers,
            RoomAudience::Writers => Self::Writers,
        }
    }
}

/// A room.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Room {
    /// Room ID.
    room: RoomIdentifier,
    /// Account ID of the owner. Omitted for a declared room, and if membership comes from
    /// `accounts.database`.
    #[serde(skip_serializing_if = "Option::is_none")]
    founder: Option<AccountIdentifier>,
    /// Accounts that can admit and ban members. In a declared room, its moderators.
    managers: Vec<AccountIdentifier>,
    /// Whether joining requires approval.
    private: bool,
    /// Whether the room rejects messages and new members.
    closed: bool,
    /// Whether members can read only the messages sent during their membership.
    history_hidden: bool,
    /// Whether only the founder and the managers can send.
    announcement: bool,
    /// The pause between two messages of a member, if a declaration has set one.
    #[serde(skip_serializing_if = "Option::is_none")]
    slow_mode_seconds: Option<u32>,
    /// Omitted if the room has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    audience: Option<RoomAudience>,
    /// The number of sessions that attend a room with an audience, as of a few seconds ago.
    #[serde(skip_serializing_if = "Option::is_none")]
    viewers: Option<u32>,
    /// True if a declaration has archived the room. Otherwise omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    archived: Option<bool>,
    /// The highest revision that was declared.
    #[serde(skip_serializing_if = "Option::is_none")]
    revision: Option<u64>,
    /// Number of members.
    members: u32,
    /// Maximum number of members (`limits.room_members_max`).
    members_max: u32,
    /// Creation time, in Unix milliseconds.
    created_unix_millis: i64,
    /// Room topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// Cover image.
    #[serde(skip_serializing_if = "Option::is_none")]
    cover: Option<String>,
    /// Label.
    #[serde(skip_serializing_if = "Option::is_none")]
    label: Option<String>,
    /// Application-defined room type.
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<i64>,
    /// Application-defined key-value pairs.
    #[serde(skip_serializing_if = "Option::is_none")]
    extend: Option<BTreeMap<String, String>>,
}

/// A room update. It replaces the fields it includes and leaves the rest unchanged.
#[derive(Deserialize, ToSchema)]
pub(super) struct RoomChange {
    /// Account to act as. Default: the founder. A manager can change every field except `founder` and
    /// `managers`.
    by: Option<AccountRef>,
    /// Transfers ownership to this member.
    founder: Option<AccountRef>,
    /// Replaces the list of managers. At most 256, all of whom must be members.
    managers: Option<Vec<AccountRef>>,
    /// Room topic.
    topic: Option<String>,
    /// Cover image.
    cover: Option<String>,
    /// Label.
    label: Option<String>,
    /// Application-defined room type.
    kind: Option<i64>,
    /// Application-defined key-value pairs.
    extend: Option<BTreeMap<String, String>>,
}

/// The account to act as, and the notification text.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct By {
    /// Account to act as: the founder (default), a manager or, in an open room, any member.
    by: Option<AccountRef>,
    /// Text to include in the notification, at most 1 KiB. It needs the `admin` role.
    text: Option<String>,
}

/// How to cancel a room.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cancellation {
    /// Closes the room and removes its members first. They are notified of their removal. If the request
    /// fails or times out, repeat it. Default: false.
    remove_members: Option<bool>,
}

/// A page of accounts. The pages have an arbitrary but fixed order.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Accounts {
    /// The IDs on this page.
    accounts: Vec<AccountIdentifier>,
    /// Cursor for the next page. Omitted on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The mutes of this page's members. Only with `mutes=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    mutes: Option<Vec<ActiveMute>>,
}

/// A mute that has not ended.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct ActiveMute {
    /// Account ID.
    account: AccountIdentifier,
    /// Its end, in Unix milliseconds.
    until_unix_millis: i64,
}

/// Selects a page of members.
#[derive(Debug, Deserialize, IntoParams, ToSchema)]
#[into_params(parameter_in = Query)]
pub(super) struct MemberPage {
    /// Page size, 1 to 1000. Default: 100.
    limit: Option<u32>,
    /// The `next` value of the previous page. Omit for the first page.
    cursor: Option<String>,
    /// Also returns the mutes of the page's members. Default: false.
    mutes: Option<bool>,
}

/// Returns one page of a sorted list, and the cursor for the next.
pub(super) fn page_of(all: Vec<String>, page: Page) -> Result<(Vec<String>, Option<String>), Problem> {
    let (limit, after) = page.bounds()?;
    let rest = all
        .into_iter()
        .filter(|name| after.as_deref().is_none_or(|after| name.as_str() > after));
    let mut listed: Vec<String> = rest.take(limit + 1).collect();
    let more = listed.len() > limit;
    listed.truncate(limit);
    let next = listed.last().filter(|_| more).cloned();
    Ok((listed, next))
}

/// Returns one page of those accounts in a room's list that exist for the caller.
pub(super) async fn accounts(
    caller: &Caller<Read>,
    operation: &'static str,
    room: &RoomRef,
    list: RoomList<'_>,
    page: Page,
) -> Result<Json<Accounts>, Problem> {
    accounts_and_mutes(caller, operation, room, list, page, false).await
}

async fn accounts_and_mutes(
    caller: &Caller<Read>,
    operation: &'static str,
    room: &RoomRef,
    list: RoomList<'_>,
    page: Page,
    wants_mutes: bool,
) -> Result<Json<Accounts>, Problem> {
    let room = caller.room("room", room).await?;
    let (limit, cursor) = page.bounds()?;
    let after = cursor.filter(|cursor| !cursor.is_empty()).map(AccountId::new);
    let after = after.transpose().map_err(|_| {
        Problem::field(
            "cursor",
            "not the next of a previous page; omit it to start again",
        )
    })?;
    let access = &caller.service.access;
    let work = async {
        let page = access
            .room_list_page(&room, list, caller.tenant(), after, limit)
            .await?;
        let mutes = if wants_mutes {
            Some(active_mutes(&caller.service, &room, &page.accounts).await?)
        } else {
            None
        };
        Ok(Accounts {
            accounts: identifiers(&page.accounts),
            next: page.next.map(String::from),
            mutes,
        })
    };
    Ok(Json(caller.read(operation, work).await?))
}

async fn active_mutes(
    service: &Service,
    room: &tim_core::id::RoomId,
    members: &[AccountId],
) -> Result<Vec<ActiveMute>, Problem> {
    let ends = service.runtime.databases.mute_ends(room, members).await;
    let now_ms = clock::wall_ms();
    let mut mutes = Vec::new();
    for (account, until_unix_millis) in members.iter().zip(ends.map_err(Problem::database)?) {
        if until_unix_millis > now_ms {
            mutes.push(ActiveMute {
                account: account.into(),
                until_unix_millis,
            });
        }
    }
    Ok(mutes)
}

impl RoomChange {
    /// Returns `by` and the change.
    async fn resolve(self, caller: &Caller<Operate>) -> Result<(Option<AccountId>, TimRoomBean), Problem> {
        // Their names are read together, in one round trip.
        let (by, founder, managers) = join3(
            caller.optional_account("by", self.by.as_ref()),
            caller.optional_account("founder", self.founder.as_ref()),
            caller.accounts("managers", self.managers.as_deref().unwrap_or_default()),
        )
        .await;
        let by = by?;
        let founder = founder?.map(String::from);
        let managers: Vec<String> = managers?.into_iter().map(String::from).collect();
        let bean = TimRoomBean {
            founder,
            managers: self.managers.is_some().then_some(managers),
            cover: self.cover,
            topic: self.topic,
            label: self.label,
            kind: self.kind,
            extend: self.extend,
            ..TimRoomBean::default()
        };
        Ok((by, bean))
    }
}

/// Creates a room with a founder. It is private unless `private` is false.
#[utoipa::path(post, path = "/api/v1/rooms", tag = "rooms", request_body = NewRoom, params(IdempotencyKey),
    operation_id = "createRoom", responses((status = 201, description = "The ID of the new room.", body = RoomId), OrProblem))]
pub(super) async fn create(
    mut caller: Caller<Operate>,
    Replayable(replay, given): Replayable<NewRoom>,
) -> Result<(StatusCode, Json<RoomId>), Problem> {
    if given.topic.is_empty() {
        return Err(Problem::field("topic", "a string is required"));
    }
    if let Some(domain) = &given.domain {
        caller.use_domain(domain);
    }
    let account = caller.account("founder", &given.founder).await?;
    let founder = Principal::administered(account.clone(), given.domain);
    let private = given.private.unwrap_or(true);
    let service = Arc::clone(&caller.service);
    let topic = given.topic;
    let work = replay.derive(&caller.service, move |used| async move {
        let Some(used) = used else {
            let room = rooms::create(service, founder, topic, private).await?;
            return Ok((room, Effect::verbatim(false)));
        };
        let created = service
            .send_path
            .create_room_once(&founder, &used.key, topic.clone(), private);
        let (room, is_repeat) = created.await?;
        if is_repeat && let Some(stored) = service.access.room(&room).await? {
            if stored.private != private {
                return Err(key_reused("private"));
            }
            if stored.profile.topic.as_ref() != Some(&topic) {
                return Err(key_reused("topic, or the room's topic has changed since"));
            }
        }
        Ok((room, Effect::verbatim(is_repeat)))
    });
    let made = caller.make("create_room", &account, work, |concerned, room| {
        concerned.room(room.as_str())
    });
    let room = RoomIdentifier::from(&made.await?);
    Ok((StatusCode::CREATED, Json(RoomId { room })))
}

/// Returns a room, unless it was cancelled.
#[utoipa::path(get, path = "/api/v1/rooms/{room}", tag = "rooms",
    operation_id = "findRoom", params(("room" = RoomRef, Path, description = "Room ID.")),
    responses((status = 200, description = "The room.", body = Room), OrProblem))]
pub(super) async fn find(caller: Caller<Read>, Path(room): Path<RoomRef>) -> Result<Json<Room>, Problem> {
    let service = &caller.service;
    let room = caller.room("room", &room).await?;
    let found = caller.read("find_room", rooms::find(service, &room)).await?;
    let profile = found.profile.clone();
    let declared = found.declared_state();
    let managers = caller.visible(found.managers.clone()).await?;
    let audience = match found.audience() {
        Audience::None => None,
        Audience::Readers => Some(RoomAudience::Readers),
        Audience::Writers => Some(RoomAudience::Writers),
    };
    let viewers = service
        .runtime
        .streams
        .viewers(&placement::room_conversation(&found.id));
    Ok(Json(Room {
        room: RoomIdentifier::from(&found.id),
        founder: found.founder().map(AccountIdentifier::from),
        managers: identifiers(&managers),
        private: found.private,
        closed: found.settings.closed,
        history_hidden: found.settings.history_hidden,
        announcement: found.settings.announcement,
        slow_mode_seconds: Some(declared.slow_mode_seconds).filter(|seconds| *seconds > 0),
        audience,
        viewers: audience.is_some().then_some(viewers),
        archived: declared.archived.then_some(true),
        revision: declared.revision,
        members: found.members,
        members_max: service.runtime.config.limits.room_members_max,
        created_unix_millis: found.created_ns / 1_000_000,
        topic: profile.topic,
        cover: profile.cover,
        label: profile.label,
        kind: profile.kind,
        extend: profile.extend,
    }))
}

/// Updates a room's details, managers or owner. `founder` and `managers` need the `admin` role.
#[utoipa::path(patch, path = "/api/v1/rooms/{room}", tag = "rooms",
    operation_id = "changeRoom", params(("room" = RoomRef, Path, description = "Room ID.")), request_body = RoomChange,
    responses((status = 204, description = "The room was updated."), OrProblem))]
pub(super) async fn change(
    caller: Caller<Operate>,
    Path(room): Path<RoomRef>,
    Body(given): Body<RoomChange>,
) -> Result<StatusCode, Problem> {
    let changes_leaders = given.founder.is_some() || given.managers.is_some();
    caller.require_admin_if(changes_leaders, "change a room's founder or managers")?;
    let room = caller.room("room", &room).await?;
    let (by, bean) = given.resolve(&caller).await?;
    let actor = rooms::acting(&caller.service, &room, by).await?;
    let concerned = Concerned::from(&actor.account).room(room.as_str());
    let work = rooms::change(Arc::clone(&caller.service), actor, room.to_string(), bean);
    caller.change("change_room", concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Cancels a room. The founder must be its only member, unless `removeMembers` is set.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}", tag = "rooms",
    operation_id = "endRoom", params(("room" = RoomRef, Path, description = "Room ID."), Cancellation),
    responses((status = 204, description = "The room was cancelled."), OrProblem))]
pub(super) async fn cancel(
    caller: Caller<Operate>,
    Path(room): Path<RoomRef>,
    Params(cancellation): Params<Cancellation>,
) -> Result<StatusCode, Problem> {
    if cancellation.remove_members == Some(true) {
        let service = Arc::clone(&caller.service);
        let room = caller.room("room", &room).await?;
        let concerned = Concerned::from(&room);
        let work = async move { Ok(service.delete_room(&room).await?) };
        caller.change("delete_room", concerned, work).await?;
        return Ok(StatusCode::NO_CONTENT);
    }
    let by = By { by: None, text: None };
    ask(&caller, ("cancel_room", RoomOperation::Cancel), (room, None), by).await
}

/// Lists a room's members.
#[utoipa::path(get, path = "/api/v1/rooms/{room}/members", tag = "rooms",
    operation_id = "listRoomMembers", params(("room" = RoomRef, Path, description = "Room ID."), MemberPage),
    responses((status = 200, description = "A page of members.", body = Accounts), OrProblem))]
pub(super) async fn members(
    caller: Caller<Read>,
    Path(room): Path<RoomRef>,
    Params(MemberPage { limit, cursor, mutes }): Params<MemberPage>,
) -> Result<Json<Accounts>, Problem> {
    let page = Page { limit, cursor };
    let wants_mutes = mutes == Some(true);
    accounts_and_mutes(
        &caller,
        "list_room_members",
        &room,
        RoomList::Members,
        page,
        wants_mutes,
    )
    .await
}

/// Lists the members of a room that an account is in.
#[utoipa::path(get, path = "/api/v1/accounts/{account}/rooms/{room}/members", tag = "rooms",
    operation_id = "listRoomMembersAsMember", params(("account" = AccountRef, Path, description = "Account ID of the member."), ("room" = RoomRef, Path, description = "Room ID."), Page),
    responses((status = 200, description = "A page of members.", body = Accounts), OrProblem))]
pub(super) async fn fellow_members(
    Actor { caller, principal }: Actor<Read>,
    Path((_, room)): Path<(AccountRef, RoomRef)>,
    Params(page): Params<Page>,
) -> Result<Json<Accounts>, Problem> {
    let list = RoomList::MembersFor(&principal.account);
    accounts(&caller, "list_room_members", &room, list, page).await
}

/// Lists the accounts banned from a room.
#[utoipa::path(get, path = "/api/v1/rooms/{room}/banned", tag = "rooms",
    operation_id = "listRoomBans", params(("room" = RoomRef, Path, description = "Room ID."), Page),
    responses((status = 200, description = "A page of accounts.", body = Accounts), OrProblem))]
pub(super) async fn banned(
    caller: Caller<Read>,
    Path(room): Path<RoomRef>,
    Params(page): Params<Page>,
) -> Result<Json<Accounts>, Problem> {
    accounts(&caller, "list_room_bans", &room, RoomList::Banned, page).await
}

/// Adds an account to a room, with or without a join request, and lifts any ban on it.
///
/// The account becomes a member at once, without an invitation. A private room needs the `admin` role.
#[utoipa::path(put, path = "/api/v1/rooms/{room}/members/{account}", tag = "rooms",
    operation_id = "pullIntoRoom", params(("room" = RoomRef, Path, description = "Room ID."), ("account" = AccountRef, Path, description = "Account ID."), By),
    responses((status = 204, description = "The account is a member."), OrProblem))]
pub(super) async fn pull(
    caller: Caller<Operate>,
    Path((room, account)): Path<(RoomRef, AccountRef)>,
    Params(by): Params<By>,
) -> Result<StatusCode, Problem> {
    let what = ("pull_into_room", RoomOperation::Pull);
    ask(&caller, what, (room, Some(account)), by).await
}

/// Removes a member from a room, or withdraws an invitation. The account can rejoin.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/members/{account}", tag = "rooms",
    operation_id = "kickFromRoom", params(("room" = RoomRef, Path, description = "Room ID."), ("account" = AccountRef, Path, description = "Account ID."), By),
    responses((status = 204, description = "The account is no longer a member."), OrProblem))]
pub(super) async fn kick(
    caller: Caller<Operate>,
    Path((room, account)): Path<(RoomRef, AccountRef)>,
    Params(by): Params<By>,
) -> Result<StatusCode, Problem> {
    let what = ("kick_from_room", RoomOperation::Kick);
    ask(&caller, what, (room, Some(account)), by).await
}

/// Rejects a request to join a private room.
#[utoipa::path(delete, path = "/api/v1/rooms/{room}/applications/{account}", tag = "rooms",
    operation_id = "rejectApplication", params(("room" = RoomRef, Path, description = "Room ID."), ("account" = AccountRef, Path, description = "Account ID."), By),
    responses((status = 204, description = "The join request was rejected."), OrProblem))]
pub(super) async fn reject(
    caller: Caller<Operate>,
    Path((room, account)): Path<(RoomRef, AccountRef)>,
    Params(by): Params<By>,
) -> Result<StatusCode, Problem> {
    let what = ("reject_from_room", RoomOperation::Refuse);
    ask(&caller, what, (room, Some(account)), by).await
}

/// Removes an account from a room and bans it.
#[utoipa::path(put, path = "/api/v1/rooms/{room}/banned/{account}", tag = "rooms",
    operation_id = "banFromRoom", params(("room" = RoomRef, Path, description = "Room ID."), ("account" = AccountRef, Path, description = "Account ID."), By),
    responses((status = 204, description = "The account is banned."), OrProblem))]
pub(super) async fn ban(
    caller: Caller<Operate>,
    Path((room, account)): Path<(RoomRef, AccountRef)>,
    Params(by): Params<By>,
) -> Result<StatusCode, Problem> {
    let what = ("ban_from_room", RoomOperation::Ban);
    ask(&caller, what, (room, Some(account)), by).await
}

async fn ask(
    caller: &Caller<Operate>,
    (operation, action): (&'static str, RoomOperation),
    (room, other): (RoomRef, Option<AccountRef>),
    by: By,
) -> Result<StatusCode, Problem> {
    let room = caller.room("room", &room).await?;
    let other = caller.optional_account("account", other.as_ref()).await?;
    let leader = caller.optional_account("by", by.by.as_ref()).await?;
    let actor = rooms::acting(&caller.service, &room, leader).await?;
    let reveals = action == RoomOperation::Pull && rooms::find(&caller.service, &room).await?.private;
    caller.require_admin_if(reveals, "add a member to a private room")?;
    let about = About {
        room: room.to_string(),
        other: other.map(String::from),
        text: by.text,
    };
    in_room(caller, (operation, action), actor, about).await
}

/// Runs a room operation on behalf of an account.
pub(super) async fn in_room(
    caller: &Caller<Operate>,
    (operation, action): (&'static str, RoomOperation),
    actor: Principal,
    about: About,
) -> Result<StatusCode, Problem> {
    caller.check_notice_text(about.text.as_deref())?;
    let concerned = Concerned::in_room(&actor.account, &about);
    let work = rooms::room(Arc::clone(&caller.service), actor, action, about);
    caller.change(operation, concerned, work).await?;
    Ok(StatusCode::NO_CONTENT)
}
