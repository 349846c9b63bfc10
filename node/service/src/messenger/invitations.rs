//! Answers to invitations, and invitation links.
//!
//! A link is an encrypted ticket, so creating one stores nothing. It names the room's link epoch, which a revocation replaces.
//! With data centres it is encrypted under their link key, and otherwise under the storage key.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::command::Command;
use crate::draft::Draft;
use crate::error::Error;
use crate::fields::required;
use crate::listing::list_room;
use crate::principal::Principal;
use crate::rooms::notice;
use crate::service::Service;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use tim_catalogue::protocol::{INVITATION_INVALID, REFUSED_BY_A_RULE};
use tim_core::conversation::{Rank, Refusal, RoomConfiguration, RoomOperation, Standing};
use tim_core::id::{AccountId, RoomId};
use tim_core::placement;
use tim_node_runtime::{clock, random};
use tim_wire::ErrorCode;
use tim_wire::extension::{TimResponse, op};

/// The longest validity of a link: 30 days.
const LINK_SECONDS_MAX: i64 = 30 * 86_400;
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

fn invalid(problem: &str) -> Error {
    let detail = format!("{problem}: ask the room's founder or a manager for a new invitation");
    Error::refused(ErrorCode::PermissionDenied, &INVITATION_INVALID, detail)
}

pub(super) enum Request {
    Accept(RoomId),
    Decline(RoomId),
    CreateLink { room: RoomId, seconds: i64 },
    RevokeLinks(RoomId),
    JoinByLink { token: String },
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::ACCEPT_INVITATION, |fields| fields.room().map(Self::Accept)),
        declare(op::DECLINE_INVITATION, |fields| fields.room().map(Self::Decline)),
        declare(op::CREATE_LINK, |fields| {
            let (room, seconds) = (fields.room()?, required(fields.seconds, "seconds")?);
            Ok(Self::CreateLink { room, seconds })
        }),
        declare(op::REVOKE_LINKS, |fields| fields.room().map(Self::RevokeLinks)),
        declare(op::JOIN_BY_LINK, |fields| {
            required(fields.token.clone(), "token").map(|token| Self::JoinByLink { token })
        }),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        let mut response = TimResponse::default();
        match self {
            Self::Accept(room) => service.accept_invitation(principal, &room).await?,
            Self::Decline(room) => service.decline_invitation(principal, &room).await?,
            Self::CreateLink { room, seconds } => {
                let (token, expires_ms) = service.create_link(principal, &room, seconds).await?;
                response.token = Some(token);
                response.expires_at = Some(expires_ms.saturating_mul(1_000_000));
            }
            Self::RevokeLinks(room) => service.revoke_links(principal, &room).await?,
            Self::JoinByLink { token } => {
                response.room = Some(service.join_by_link(principal, &token).await?.to_string());
            }
        }
        Ok(response)
    }
}

impl Service {
    /// Makes an invitee a member. It succeeds for a member too, so it can be retried.
    #[crate::boxed]
    pub async fn accept_invitation(&self, principal: &Principal, room: &RoomId) -> Result<(), Error> {
        self.require_invitations(principal, "an invitation that needs consent")?;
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
        self.require_invitations(principal, "an invitation that needs consent")?;
        if !self.standing(principal, room).await?.is_invited() {
            return Err(invalid("the account has no open invitation to this room"));
        }
        let target = (room.clone(), principal.account.clone());
        let draft = Draft::in_room(principal, target, RoomOperation::Decline, Default::default());
        Box::pin(self.commit(draft)).await.map(drop)
    }

    /// Returns a link's token and its expiry in Unix milliseconds. The principal is the founder or a manager.
    #[crate::boxed]
    pub async fn create_link(
        &self,
        principal: &Principal,
        room: &RoomId,
        seconds: i64,
    ) -> Result<(String, i64), Error> {
        self.require_invitations(principal, "an invitation link")?;
        self.check_room(&principal.account, room)?;
        self.accounts.refuse_room_changes(&principal.account)?;
        if !(1..=LINK_SECONDS_MAX).contains(&seconds) {
            let detail = format!("request.seconds: {seconds}; valid: 1 to {LINK_SECONDS_MAX}");
            return Err(Error::Invalid(detail));
        }
        let found = self
            .moderated_room(principal, room, RoomOperation::Configure)
            .await?;
        let databases = &self.runtime.databases;
        if !databases.is_member(room, &principal.account).await? {
            return Err(Refusal::NotAllowed.into());
        }
        if databases.key_epoch(&placement::room_conversation(room)).await? != 0 {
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
        let ticket = match &self.runtime.data_centers {
            Some(data_centers) => data_centers.tickets.load().issue(&link),
            None => databases.store().issue_ticket(&link),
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
        self.require_invitations(principal, "an invitation link")?;
        let ticket = URL_SAFE_NO_PAD.decode(token).unwrap_or_default();
        let data_centers = self.runtime.data_centers.as_ref();
        let link = data_centers.and_then(|data_centers| data_centers.tickets.load().open::<Link>(&ticket));
        let link = link.or_else(|| self.runtime.databases.store().open_ticket(&ticket));
        let link = link.filter(|link| link.purpose == PURPOSE);
        let link = link.ok_or_else(|| invalid("the link is damaged, or its key has been rotated"))?;
        if link.expires_ms <= clock::wall_ms() {
            return Err(invalid("the link has expired"));
        }
        let room = self.room(&link.room).await?;
        if room.is_none_or(|room| {
            room.settings.link_epoch != link.epoch || room.rank(&link.creator) < Rank::Manager
        }) {
            return Err(invalid(
                "the link was revoked, its creator no longer leads the room, or the room was cancelled",
            ));
        }
        if !self.standing(principal, &link.room).await?.is_member() {
            self.enter(principal, (&link.room, &link.creator), RoomOperation::JoinByLink)
                .await?;
        }
        Ok(link.room)
    }

    /// Returns the accounts with an open invitation to a room.
    #[crate::boxed]
    pub async fn invitees(&self, room: &RoomId) -> Result<Vec<AccountId>, Error> {
        self.room(room).await?.ok_or(Error::NoSuchRoom(None))?;
        Ok(self
            .runtime
            .databases
            .room_accounts(room, &[Standing::INVITED])
            .await?)
    }

    /// Returns the principal's standing in a room that has not been cancelled.
    async fn standing(&self, principal: &Principal, room: &RoomId) -> Result<Standing, Error> {
        self.accounts.refuse_room_changes(&principal.account)?;
        self.require_administered(principal).await?;
        if self.room(room).await?.is_none() {
            return Ok(Standing::default());
        }
        let row = self
            .runtime
            .databases
            .room_member(room, &principal.account)
            .await?;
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
        self.limit_unsolicited(principal, &join).await?;
        list_room(&self.runtime.databases, &principal.account, room).await?;
        let sealed = notice(principal, (room, &principal.account), String::new());
        let draft = Draft::in_room(principal, (room.clone(), peer.clone()), operation, sealed);
        match Box::pin(self.commit(draft)).await {
            Ok(_) | Err(Error::Rule(Refusal::AlreadyMember)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}
