//! Attending a room, and what its watchers read.
//!
//! A connection knows which rooms it attends, and that is the permission for these reads.

use super::history::{range, response};
use super::operation::{Declaration, Handler, Reply, declare};
use super::reactions::count_reactions;
use crate::accounts::guest_login::Guest;
use crate::audience_cache::{Page, Shared};
use crate::chat::{Chat, PAGE_MESSAGES_MAX, Visibility};
use crate::error::Error;
use crate::fields::{Fields, invalid};
use crate::policy::{AudienceOp, Background, Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom, Route};
use crate::principal::Principal;
use crate::service::Service;
use crate::{names, tim};
use std::sync::Arc;
use tim_catalogue::protocol::{NO_AUDIENCE, TOO_MANY_ATTENDED};
use tim_core::conversation::Audience;
use tim_core::id::{AccountId, Mid, RoomId, SessionId};
use tim_core::inbox::HistoryRange;
use tim_core::stream::audience::{Ending, ROOMS_MAX};
use tim_core::tenant::Tenant;
use tim_node_runtime::session::AttendedRoom;
use tim_node_runtime::streams::Attending;
use tim_store::{AnnotatedPage, PageShape};
use tim_wire::ErrorCode;
use tim_wire::extension::audience::{READERS, WRITERS};
use tim_wire::extension::{TimAttendedRoom, TimRequest, TimResponse, op};

/// A watcher's page ends at this size. A slow watcher skips entries at twice as much, so loading a page does
/// not make it lag again.
const PAGE_BYTES_MAX: usize = 128 << 10;
const AUTHORS_MAX: usize = 100;

/// It has no value, because all of its operations belong to their connection.
pub(super) enum Request {}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::ATTEND, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent)
            .routed(Route::Audience(AudienceOp::Attend)),
        declare(
            op::STOP_ATTENDING,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .routed(Route::Audience(AudienceOp::Stop)),
        declare(op::AUTHORS, Background, NoBots, NoFetch, NoSuchRoom, NoContent)
            .routed(Route::Audience(AudienceOp::Authors)),
    ];

    async fn run(self, _: &Service, _: &Principal, _: usize) -> Reply {
        match self {}
    }
}

/// Who asks to attend a room.
#[derive(Debug)]
pub enum Attendee {
    Guest(Arc<Guest>),
    Account(AccountId, Tenant),
}

fn refusal(ending: Ending) -> Error {
    let denied = ErrorCode::PermissionDenied;
    match ending {
        Ending::NoAudience => {
            let detail = "no room with this ID or name has an audience: have the backend declare one";
            Error::refused(denied, &NO_AUDIENCE, detail)
        }
        Ending::Banned => Error::banned_from_audience(),
        Ending::SessionLimit => {
            let detail = "the session attends limits.subscriptions_per_session_max rooms: stop attending one";
            Error::refused(denied, &TOO_MANY_ATTENDED, detail)
        }
        Ending::NodeLimit => Error::overloaded(&format!(
            "this node's sessions attend {ROOMS_MAX} rooms; try again later"
        )),
        Ending::Unavailable => Error::overloaded("the room's database does not respond; try again later"),
    }
}

fn shown(attending: &Attending) -> TimAttendedRoom {
    let room = attending.room.details();
    let is_for_writers = room.audience() == Audience::Writers;
    let pause = room.declared_state().slow_mode_seconds.cast_signed();
    TimAttendedRoom {
        room: room.id.as_str().to_owned(),
        name: room
            .declaration()
            .map(|declared| declared.name)
            .unwrap_or_default(),
        audience: if is_for_writers { WRITERS } else { READERS }.to_owned(),
        viewers: attending.viewers.cast_signed(),
        member: attending.is_member,
        closed: room.settings.closed,
        announcement: room.settings.announcement,
        slow_mode_seconds: Some(pause).filter(|seconds| *seconds > 0),
        topic: room.profile.topic.clone(),
        cover: room.profile.cover.clone(),
        kind: room.profile.kind,
        extend: room.profile.extend.clone(),
    }
}

/// Returns the first `limit` messages of a page.
fn first(page: &Page, limit: usize) -> TimResponse {
    TimResponse {
        more: Some(page.more || page.messages.len() > limit),
        messages: Some(page.messages.iter().take(limit).cloned().collect()),
        ..TimResponse::default()
    }
}

impl Service {
    /// Subscribes a session to the room that the request names. It writes nothing.
    #[crate::boxed]
    pub async fn attend(
        &self,
        session: SessionId,
        attendee: Attendee,
        request: &TimRequest,
    ) -> Result<TimResponse, Error> {
        let (account, tenant, room) = match attendee {
            Attendee::Guest(guest) => (None, guest.domain.clone(), self.room_of_guest(&guest, request)?),
            Attendee::Account(account, tenant) => {
                self.accounts.refuse_address(&account, "a room's audience")?;
                // With tenants off, only the account's row has its domain.
                let domain = match request.name {
                    Some(_) => self.runtime.databases.recorded_tenant(&account).await?,
                    None => None,
                };
                let room = self.room_to_attend(&domain.unwrap_or_default(), request)?;
                (Some(account), tenant, room)
            }
        };
        if !self.access.is_within(&tenant, &Chat::Room(room.clone())).await? {
            return Err(refusal(Ending::NoAudience));
        }
        let attending = self.runtime.streams.attend(session, room, account).await;
        Ok(TimResponse {
            attended: Some(shown(&attending.map_err(refusal)?)),
            ..TimResponse::default()
        })
    }

    fn room_to_attend(&self, domain: &Tenant, request: &TimRequest) -> Result<RoomId, Error> {
        match (request.room.as_deref(), request.name.as_deref()) {
            (room @ Some(_), None) => tim::room(&self.runtime.ids, room, "request.room", Error::Invalid),
            (None, Some(name)) => names::room_id(&self.runtime, name, domain.as_str()),
            _ => Err(invalid("room", "this op requires exactly one of room and name")),
        }
    }

    fn room_of_guest(&self, guest: &Guest, request: &TimRequest) -> Result<RoomId, Error> {
        let room = self.room_to_attend(&guest.domain, request)?;
        for name in &guest.rooms {
            if names::room_id(&self.runtime, name, guest.domain.as_str())? == room {
                return Ok(room);
            }
        }
        Err(Error::not_for_guests(
            "the token's tim_guest claim does not name this room: get a token that does",
        ))
    }

    /// Answers `history`, `pins` or `authors` for a session that attends the room. All watchers get the same.
    #[crate::boxed]
    pub async fn read_as_watcher(
        &self,
        room: &AttendedRoom,
        request: &TimRequest,
    ) -> Result<TimResponse, Error> {
        let fields = Fields {
            request,
            ids: &self.runtime.ids,
            caller: &AccountId::vacant(),
        };
        let cache = &self.audience_cache;
        match request.op.as_str() {
            op::HISTORY => {
                let limit = fields.limit()?.min(PAGE_MESSAGES_MAX);
                let range = range(&fields)?;
                if range != HistoryRange::up_to(None) {
                    let page = self.watchers_history(room, range, limit).await?;
                    return Ok(first(&page, limit as usize));
                }
                let read = self.watchers_history(room, range, PAGE_MESSAGES_MAX);
                let page = cache.page(room, Shared::Newest, read).await?;
                Ok(first(&page, limit as usize))
            }
            op::PINS => {
                let before = fields.optional_mid()?;
                let read = self.watchers_pins(room, before);
                let page = match before {
                    Some(_) => Arc::new(read.await?),
                    None => cache.page(room, Shared::Pins, read).await?,
                };
                Ok(first(&page, usize::MAX))
            }
            _ => self.authors(room, request).await,
        }
    }

    #[crate::boxed]
    async fn watchers_history(
        &self,
        room: &AttendedRoom,
        range: HistoryRange,
        limit: u32,
    ) -> Result<Page, Error> {
        let shape = PageShape {
            accepts_counts: true,
            ..PageShape::MESSENGER
        };
        let visibility = Visibility::of_audience();
        let databases = &self.runtime.databases;
        let found = databases.annotated_history(
            &room.conversation,
            &visibility,
            range,
            limit + 1,
            PAGE_BYTES_MAX,
            shape,
        );
        self.watchers_page(room, found.await?, limit as usize).await
    }

    #[crate::boxed]
    async fn watchers_pins(&self, room: &AttendedRoom, before: Option<Mid>) -> Result<Page, Error> {
        let databases = &self.runtime.databases;
        let mut pins = databases.pins(&room.conversation).await?;
        pins.retain(|mid| before.is_none_or(|before| *mid < before));
        let visibility = Visibility::of_audience();
        let found = databases.messages_by_mid(&room.conversation, &visibility, &pins, PAGE_BYTES_MAX);
        self.watchers_page(room, found.await?, pins.len()).await
    }

    async fn watchers_page(
        &self,
        room: &AttendedRoom,
        mut found: AnnotatedPage,
        limit: usize,
    ) -> Result<Page, Error> {
        // This node learns of a withdrawal later than the database, and what follows it is private.
        let state = self
            .runtime
            .databases
            .conversation_state(&room.conversation)
            .await?;
        if state
            .room
            .is_none_or(|stored| stored.audience() == Audience::None)
        {
            return Err(refusal(Ending::NoAudience));
        }
        let nobody = AccountId::vacant();
        count_reactions(&self.runtime.databases, &room.conversation, &nobody, &mut found).await?;
        let page = response(found, &nobody, limit, PAGE_BYTES_MAX);
        let messages = page.messages.unwrap_or_default();
        for item in &messages {
            room.note_author(&item.message);
        }
        Ok(Page {
            messages,
            more: page.more == Some(true),
        })
    }

    /// Leaves out accounts that the audience has not seen as authors, so that it cannot probe for members.
    async fn authors(&self, room: &AttendedRoom, request: &TimRequest) -> Reply {
        let asked = request.accounts.as_deref().unwrap_or_default();
        if asked.len() > AUTHORS_MAX {
            let problem = format!("{} accounts; valid: at most {AUTHORS_MAX}", asked.len());
            return Err(invalid("accounts", &problem));
        }
        let mut accounts = Vec::from_iter(asked.iter().filter_map(|id| AccountId::new(id).ok()));
        accounts.sort_unstable();
        accounts.dedup();
        accounts.retain(|account| room.is_author(account));
        let authors = self
            .audience_cache
            .authors(&self.runtime.databases, room, accounts);
        Ok(TimResponse {
            authors: Some(authors.await?),
            ..TimResponse::default()
        })
    }
}
