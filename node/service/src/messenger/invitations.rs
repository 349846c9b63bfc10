//! The list of invitations, answers to them, and invitation links.
//!
//! A link is an encrypted ticket, so creating one stores nothing. It names the room's link epoch, which a
//! revocation replaces. It also names the moment in the room's log and its creator's security stamp, so it
//! ends with the creator's permissions. With data centres it is encrypted under their link key, and otherwise
//! under the storage key.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::command::Command;
use crate::draft::Draft;
use crate::error::Error;
use crate::fields::required;
use crate::listing::list_room;
use crate::policy::{BotsToo, Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom};
use crate::principal::Principal;
use crate::send::rooms::notice;
use crate::service::Service;
use crate::tim;
use crate::withdrawal;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::future::{OptionFuture, join3, join5};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use tim_catalogue::protocol::{INVITATION_INVALID, REFUSED_BY_A_RULE};
use tim_core::conversation::{Invitation, Refusal, Room, RoomConfiguration, RoomOperation, Standing};
use tim_core::id::{AccountId, MAX_NAME_BYTES, RoomId};
use tim_core::placement;
use tim_node_runtime::{clock, random};
use tim_store::{SecurityStamp, attachment};
use tim_wire::ErrorCode;
use tim_wire::extension::{TimInvitation, TimLinkPreview, TimResponse, op};

/// The longest validity of a link: 30 days.
const LINK_SECONDS_MAX: i64 = 30 * 86_400;
/// The most invitations in a page, and the most bytes that one takes in both forms, if JSON escapes every
/// byte of its IDs.
const PAGE_MAX: usize = 1_000;
const INVITATION_BYTES_MAX: usize = 192 + 4 * 6 * MAX_NAME_BYTES;
/// A preview has as much of the topic as the conversation list.
const TOPIC_BYTES_MAX: usize = 256;
/// Keeps links apart from other tickets.
const PURPOSE: &str = "room link";

#[derive(Serialize, Deserialize)]
struct Link {
    purpose: String,
    room: RoomId,
    creator: AccountId,
    epoch: u64,
    expires_ms: i64,
}

/// Follows a [`Link`], where version 0.3 ignores it. That version's links have none.
#[derive(Clone, Copy, Serialize, Deserialize)]
struct Origin {
    /// The room's newest timestamp when the link was created.
    timestamp_ns: i64,
    stamp: SecurityStamp,
}

fn invalid(problem: &str) -> Error {
    let detail = format!("{problem}: ask the room's founder or a manager for a new invitation");
    Error::refused(ErrorCode::PermissionDenied, &INVITATION_INVALID, detail)
}

pub(super) enum Request {
    Accept(RoomId),
    Decline(RoomId),
    List {
        room: RoomId,
        after: Option<AccountId>,
        limit: u32,
    },
    CreateLink {
        room: RoomId,
        seconds: i64,
    },
    RevokeLinks(RoomId),
    JoinByLink {
        token: String,
    },
    PreviewLink {
        token: String,
    },
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(
            op::ACCEPT_INVITATION,
            Exclusive,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| fields.room().map(Self::Accept)),
        declare(
            op::DECLINE_INVITATION,
            Exclusive,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| fields.room().map(Self::Decline)),
        declare(op::INVITATIONS, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent).decode(|fields| {
            let room = fields.room()?;
            let limit = fields.limit()?;
            let after = match fields.token.as_deref() {
                None => None,
                token => Some(tim::account(fields.ids, token, "request.token")?),
            };
            Ok(Self::List { room, after, limit })
        }),
        declare(op::CREATE_LINK, Exclusive, NoBots, NoFetch, NoSuchRoom, NoContent).decode(|fields| {
            let room = fields.room()?;
            let seconds = required(fields.seconds, "seconds")?;
            Ok(Self::CreateLink { room, seconds })
        }),
        declare(
            op::REVOKE_LINKS,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| fields.room().map(Self::RevokeLinks)),
        declare(
            op::JOIN_BY_LINK,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| required(fields.token.clone(), "token").map(|token| Self::JoinByLink { token })),
        declare(
            op::PREVIEW_LINK,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| required(fields.token.clone(), "token").map(|token| Self::PreviewLink { token })),
    ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let mut response = TimResponse::default();
        match self {
            Self::Accept(room) => service.accept_invitation(principal, &room).await?,
            Self::Decline(room) => service.decline_invitation(principal, &room).await?,
            Self::List { room, after, limit } => {
                // The token and the response's other fields take the place of one more.
                let fitting = (bytes_max / INVITATION_BYTES_MAX).saturating_sub(1);
                let limit = fitting.min(limit as usize).clamp(1, PAGE_MAX);
                return service.invitations(principal, &room, after, limit).await;
            }
            Self::CreateLink { room, seconds } => {
                let (token, expires_ms) = service.create_link(principal, &room, seconds).await?;
                response.token = Some(token);
                response.expires_at = Some(expires_ms.saturating_mul(1_000_000));
            }
            Self::RevokeLinks(room) => service.revoke_links(principal, &room).await?,
            Self::JoinByLink { token } => {
                response.room = Some(service.join_by_link(principal, &token).await?.to_string());
            }
            Self::PreviewLink { token } => {
                response.link_preview = Some(service.preview_link(principal, &token).await?);
            }
        }
        Ok(response)
    }
}

fn listed(invitation: Invitation) -> TimInvitation {
    TimInvitation {
        account: invitation.invitee.to_string(),
        timestamp: invitation.timestamp_ns,
        invited_by: invitation.inviter.map(|inviter| inviter.to_string()),
    }
}

impl Service {
    /// Returns a page of a room's open invitations to one of its leaders.
    #[crate::boxed]
    async fn invitations(
        &self,
        principal: &Principal,
        room: &RoomId,
        after: Option<AccountId>,
        limit: usize,
    ) -> Reply {
        self.accounts
            .refuse_address(&principal.account, "an invitation that needs consent")?;
        self.access
            .moderated_room(principal, room, RoomOperation::Configure)
            .await?;
        let databases = &self.runtime.databases;
        let conversation = placement::room_conversation(room);
        let mut page = databases
            .invitations(&conversation, after.as_ref(), limit + 1)
            .await?;
        let more = page.len() > limit;
        page.truncate(limit);
        let token = page.last().filter(|_| more).map(|last| last.invitee.to_string());
        if self.access.has_tenants() {
            let invitees = page.iter().map(|invitation| invitation.invitee.clone()).collect();
            let active = databases.active_in_room(&conversation, invitees).await?;
            page.retain(|invitation| active.contains(&invitation.invitee));
        }
        Ok(TimResponse {
            more: Some(more),
            token,
            invitations: Some(page.into_iter().map(listed).collect()),
            ..TimResponse::default()
        })
    }

    /// Makes an invitee a member. It succeeds for a member too, so it can be retried.
    #[crate::boxed]
    pub async fn accept_invitation(&self, principal: &Principal, room: &RoomId) -> Result<(), Error> {
        self.accounts
            .refuse_address(&principal.account, "an invitation that needs consent")?;
        self.access
            .admit_chat(principal, &Chat::Room(room.clone()))
            .await?;
        if let Some((found, row)) = self.access.room_with_row(room, &principal.account).await? {
            withdrawal::withdraw_if_ended(&self.runtime, &found, row).await?;
        }
        match self.standing(principal, room).await? {
            Standing::MEMBER => Ok(()),
            Standing::INVITED => {
                self.enter(principal, (room, &principal.account), RoomOperation::Accept)
                    .await
            }
            _ => Err(invalid("the account has no open invitation to this room")),
        }
    }

    /// Discards an invitation.
    #[crate::boxed]
    pub async fn decline_invitation(&self, principal: &Principal, room: &RoomId) -> Result<(), Error> {
        self.accounts
            .refuse_address(&principal.account, "an invitation that needs consent")?;
        if !self.standing(principal, room).await?.is_invited() {
            return Err(invalid("the account has no open invitation to this room"));
        }
        let target = (room.clone(), principal.account.clone());
        let draft = Draft::in_room(principal, target, RoomOperation::Decline, Default::default());
        self.send_path.commit(draft).await.map(drop)
    }

    /// Returns a link's token and its expiry in Unix milliseconds. The principal is the founder or a manager.
    #[crate::boxed]
    pub async fn create_link(
        &self,
        principal: &Principal,
        room: &RoomId,
        seconds: i64,
    ) -> Result<(String, i64), Error> {
        self.accounts
            .refuse_address(&principal.account, "an invitation link")?;
        self.access.check_room(&principal.account, room)?;
        self.access
            .admit_chat(principal, &Chat::Room(room.clone()))
            .await?;
        self.accounts.refuse_room_changes(&principal.account)?;
        if !(1..=LINK_SECONDS_MAX).contains(&seconds) {
            let detail = format!("request.seconds: {seconds}; valid: 1 to {LINK_SECONDS_MAX}");
            return Err(Error::Invalid(detail));
        }
        let databases = &self.runtime.databases;
        let conversation = placement::room_conversation(room);
        // Read first, so that a loss of permission during the checks ends the link.
        let timestamp_ns = databases
            .conversation_state(&conversation)
            .await?
            .last_timestamp_ns;
        let (found, row, blocked_until, key_epoch, stamp) = join5(
            self.access
                .moderated_room(principal, room, RoomOperation::Configure),
            databases.room_member(room, &principal.account),
            databases.blocked_until(&principal.account),
            databases.key_epoch(&conversation),
            self.accounts.stamp_of(principal),
        )
        .await;
        let found = found?;
        let row = row?
            .filter(|row| row.standing.is_member() && !found.is_run_by_backend())
            .ok_or(Refusal::NotAllowed)?;
        if !principal.is_administered {
            found.may_publish(&row, clock::wall_ms())?;
        }
        if blocked_until?.is_some() {
            let detail =
                "the account is blocked, so its links admit no one: unblock it, or act as another leader";
            return Err(Error::refused(
                ErrorCode::PermissionDenied,
                &REFUSED_BY_A_RULE,
                detail,
            ));
        }
        if key_epoch? != 0 {
            let detail = "an encrypted room has no links, because its founder signs each member: add the account instead";
            return Err(Error::refused(
                ErrorCode::PermissionDenied,
                &REFUSED_BY_A_RULE,
                detail,
            ));
        }
        let link = Link {
            purpose: PURPOSE.to_owned(),
            room: room.clone(),
            creator: principal.account.clone(),
            epoch: found.settings.link_epoch,
            expires_ms: clock::wall_ms() + seconds * 1_000,
        };
        let stamp = stamp?;
        let claims = (&link, Origin { timestamp_ns, stamp });
        let ticket = match &self.runtime.data_centers {
            Some(data_centers) => data_centers.tickets.load().issue(&claims),
            None => attachment::issue_ticket(databases.store(), &claims),
        };
        let ticket = ticket.ok_or_else(|| Error::overloaded("the key that encrypts links is not loaded"))?;
        Ok((URL_SAFE_NO_PAD.encode(ticket), link.expires_ms))
    }

    /// Invalidates all links to a room. The principal is a manager or [`Principal::system`].
    #[crate::boxed]
    pub async fn revoke_links(&self, principal: &Principal, room: &RoomId) -> Result<(), Error> {
        let change = RoomConfiguration {
            link_epoch: Some(random::number()),
            ..RoomConfiguration::default()
        };
        self.configure_room(principal, room, change).await
    }

    /// Joins the room of a link, and returns it. It succeeds for a member too.
    #[crate::boxed]
    pub async fn join_by_link(&self, principal: &Principal, token: &str) -> Result<RoomId, Error> {
        let (link, _) = self.valid_link(principal, token).await?;
        if !self.standing(principal, &link.room).await?.is_member() {
            self.enter(principal, (&link.room, &link.creator), RoomOperation::JoinByLink)
                .await?;
        }
        Ok(link.room)
    }

    /// Describes the room of a link to an account that could use it.
    #[crate::boxed]
    async fn preview_link(&self, principal: &Principal, token: &str) -> Result<TimLinkPreview, Error> {
        let (link, room) = self.valid_link(principal, token).await?;
        self.send_path
            .count_link_preview(&principal.account, &link.room)?;
        if self.standing(principal, &link.room).await?.is_banned() {
            return Err(invalid("the room has banned this account"));
        }
        let topic = room.profile.topic.as_deref();
        Ok(TimLinkPreview {
            room: link.room.to_string(),
            topic: topic.map(|topic| topic[..topic.floor_char_boundary(TOPIC_BYTES_MAX)].to_owned()),
            members: room.members.cast_signed(),
            invited_by: link.creator.to_string(),
        })
    }

    #[crate::boxed]
    async fn valid_link(&self, principal: &Principal, token: &str) -> Result<(Link, Arc<Room>), Error> {
        self.accounts
            .refuse_address(&principal.account, "an invitation link")?;
        let ticket = URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        let opened = match self.open_link::<(Link, Origin)>(&ticket) {
            Some((link, origin)) => Some((link, Some(origin))),
            None => self.open_link::<Link>(&ticket).map(|link| (link, None)),
        };
        let opened = opened.filter(|(link, _)| link.purpose == PURPOSE);
        let damaged = || invalid("the link is damaged, or its key has been rotated");
        let (link, origin) = opened.ok_or_else(damaged)?;
        if self.access.has_tenants() {
            for named in [Chat::Room(link.room.clone()), Chat::Peer(link.creator.clone())] {
                self.access.admit_id(principal, &named, damaged()).await?;
            }
        }
        if link.expires_ms <= clock::wall_ms() {
            return Err(invalid("the link has expired"));
        }
        let (room, blocked_until, is_outdated) = join3(
            self.access.room(&link.room),
            self.runtime.databases.blocked_until(&link.creator),
            OptionFuture::from(origin.map(|origin| self.accounts.is_outdated(&link.creator, origin.stamp))),
        )
        .await;
        if let Some(room) = room?
            && room.settings.link_epoch == link.epoch
            && room.is_led_since(&link.creator, origin.map_or(0, |origin| origin.timestamp_ns))
            && blocked_until?.is_none()
            && is_outdated.transpose()? != Some(true)
        {
            return Ok((link, room));
        }
        Err(invalid(
            "the link was revoked, has ended with its creator's permissions, or the room was cancelled",
        ))
    }

    fn open_link<T: DeserializeOwned>(&self, ticket: &[u8]) -> Option<T> {
        let data_centers = self.runtime.data_centers.as_ref();
        let claims = data_centers.and_then(|data_centers| data_centers.tickets.load().open::<T>(ticket));
        claims.or_else(|| attachment::open_ticket(self.runtime.databases.store(), ticket))
    }

    /// Returns the principal's standing in a room that has not been cancelled.
    async fn standing(&self, principal: &Principal, room: &RoomId) -> Result<Standing, Error> {
        self.accounts.refuse_room_changes(&principal.account)?;
        self.access.require_administered(principal).await?;
        let found = self.access.room_with_row(room, &principal.account).await?;
        let row = found.and_then(|(_, row)| row);
        Ok(row.map(|row| row.standing).unwrap_or_default())
    }

    /// Commits an operation that makes the principal a member, under the limits of a join.
    async fn enter(
        &self,
        principal: &Principal,
        (room, peer): (&RoomId, &AccountId),
        operation: RoomOperation,
    ) -> Result<(), Error> {
        let join = Command::Membership {
            room: room.clone(),
            operation: RoomOperation::Join,
            target: None,
            text: String::new(),
        };
        self.send_path.limit_unsolicited(principal, &join).await?;
        list_room(&self.runtime.databases, &principal.account, room).await?;
        let sealed = notice(principal, (room, &principal.account), String::new());
        let draft = Draft::in_room(principal, (room.clone(), peer.clone()), operation, sealed);
        match self.send_path.commit(draft).await {
            Ok(_) | Err(Error::Rule(Refusal::AlreadyMember)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
