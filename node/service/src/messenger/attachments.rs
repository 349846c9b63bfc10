//! Permissions to upload, send and download attachments. A transfer is authorised by the ticket in its path.

mod resume;
mod revocation;

use super::operation::{Declaration, Handler, Reply, declare};
use crate::accounts::access::Access;
use crate::attachments::description::{file_name, media_type};
use crate::attachments::{Download, ENCRYPTED, Permit, UploadBody, parse_id};
use crate::chat::{Chat, Visibility};
use crate::error::{AttachmentError, Error};
use crate::fields::{Fields, invalid, required};
use crate::policy::{
    BotsToo, Carries, Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom, NotAMember, WritePath,
};
use crate::principal::Principal;
use crate::service::Service;
use crate::tim;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::future::{OptionFuture, join};
use serde::{Deserialize, Serialize};
use tim_core::id::{AccountId, ConversationId, MessageKey, Mid, RoomId};
use tim_core::placement;
use tim_federation::{Address, Conversation, RoomName};
use tim_node_runtime::clock;
use tim_node_runtime::session::Envelope;
use tim_store::attachment::{self, Attachment};
use tim_wire::extension::message::ATTACHMENT;
use tim_wire::extension::{TimAttachment, TimLimits, TimResponse, op};

/// The paths on the client port begin with this, and end with a ticket.
pub const PATH_PREFIX: &str = "/attachments/";

const UPLOAD_PATH_TTL_MS: i64 = 600_000;
const DOWNLOAD_PATH_TTL_MS: i64 = 3_600_000;

pub(super) enum Request {
    /// The response also lists the push providers.
    Info,
    Upload {
        chat: Chat,
        name: String,
        media_type: String,
        size: u64,
    },
    Download(Chat, Mid),
    Copy {
        source: Chat,
        mid: Mid,
        target: Chat,
    },
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::INFO, Exclusive, BotsToo, NoFetch, NoSuchRoom, NoContent).decode(|_| Ok(Self::Info)),
        declare(
            op::UPLOAD,
            Exclusive,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Upload),
        )
        .decode(|fields| {
            Ok(Self::Upload {
                chat: fields.chat()?,
                name: required(fields.name.clone(), "name")?,
                media_type: fields.media_type.clone().unwrap_or_default(),
                size: size(fields)?,
            })
        }),
        declare(op::DOWNLOAD, Exclusive, BotsToo, NoFetch, NotAMember, NoContent)
            .decode(|fields| Ok(Self::Download(fields.chat()?, fields.mid()?))),
        declare(
            op::COPY_ATTACHMENT,
            Exclusive,
            NoBots,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Forward),
        )
        .decode(|fields| {
            let source = fields.chat()?;
            let target = target(fields)?;
            let mid = fields.mid()?;
            Ok(Self::Copy { source, mid, target })
        }),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        let mut response = TimResponse::default();
        match self {
            Self::Info => {
                let settings = join(service.limits(principal), service.push.info(&principal.account));
                let is_temporary = service.accounts.has_temporary_password(&principal.account);
                let ((limits, push), is_temporary) = join(settings, is_temporary).await;
                response.limits = Some(limits?);
                response.push = push?;
                response.temporary_password = is_temporary?.then_some(true);
            }
            Self::Upload {
                chat,
                name,
                media_type,
                size,
            } => {
                let upload = service.begin_upload(principal, &chat, &name, &media_type, size);
                response.attachment = Some(upload.await?);
            }
            Self::Download(chat, mid) => {
                response.attachment = Some(service.download(principal, &chat, mid).await?)
            }
            Self::Copy { source, mid, target } => {
                let copy = service.copy_attachment(principal, (&source, mid), &target);
                response.attachment = Some(copy.await?);
            }
        }
        Ok(response)
    }
}

fn size(fields: &Fields<'_>) -> Result<u64, Error> {
    let size = required(fields.size, "size")?;
    u64::try_from(size).map_err(|_| invalid("size", &format!("{size}; must not be negative")))
}

fn target(fields: &Fields<'_>) -> Result<Chat, Error> {
    let ids = fields.ids;
    match (fields.to_peer.as_deref(), fields.to_room.as_deref()) {
        (peer @ Some(_), None) => tim::account(ids, peer, "request.toPeer").map(Chat::Peer),
        (None, room @ Some(_)) => tim::room(ids, room, "request.toRoom", Error::Invalid).map(Chat::Room),
        _ => Err(invalid(
            "toPeer",
            "this op requires exactly one of toPeer and toRoom",
        )),
    }
}

/// The permission that a path grants.
#[derive(Serialize, Deserialize)]
struct Ticket {
    expires_ms: i64,
    account: AccountId,
    grant: Grant,
    /// Follows the other fields, where version 0.2 ignores it. Its tickets and administrators' downloads have
    /// none.
    #[serde(skip)]
    access: Option<Access>,
    /// The conversation of a user's upload. Follows `access`, where version 0.3 ignores it.
    #[serde(skip)]
    target: Option<Scope>,
}

#[derive(Serialize, Deserialize)]
enum Grant {
    Upload(MessageKey),
    Download(Scope, Mid),
}

#[derive(Serialize, Deserialize)]
enum Scope {
    Peer(AccountId),
    Room(RoomId),
    /// For administrators, who need not be members.
    Any(ConversationId),
}

impl From<&Chat> for Scope {
    fn from(chat: &Chat) -> Self {
        match chat {
            Chat::Peer(peer) => Self::Peer(peer.clone()),
            Chat::Room(room) => Self::Room(room.clone()),
        }
    }
}

fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

impl Service {
    /// Returns the attachment limits, and how much of its quota the account uses.
    #[crate::boxed]
    pub async fn limits(&self, principal: &Principal) -> Result<TimLimits, Error> {
        let config = &self.runtime.config.attachments;
        if !config.is_enabled() {
            return Ok(TimLimits::default());
        }
        let usage = self
            .runtime
            .databases
            .attachment_usage(&principal.account)
            .await?;
        let (_, quota_bytes) = self.attachments.quota_of(&principal.account).await?;
        Ok(TimLimits {
            attachment_bytes_max: signed(config.file_bytes_max),
            attachment_quota_bytes: signed(quota_bytes),
            attachment_used_bytes: signed(usage.bytes),
        })
    }

    /// Reserves quota for a file, and returns the path to upload it to.
    #[crate::boxed]
    pub async fn begin_upload(
        &self,
        principal: &Principal,
        chat: &Chat,
        name: &str,
        declared_type: &str,
        size: u64,
    ) -> Result<TimAttachment, Error> {
        let reserved = self.reserve_upload(principal, chat, (name, declared_type), size);
        Ok(reserved.await?.0)
    }

    /// [`Self::begin_upload`] that also returns the record.
    #[crate::boxed]
    async fn reserve_upload(
        &self,
        principal: &Principal,
        chat: &Chat,
        (name, declared_type): (&str, &str),
        size: u64,
    ) -> Result<(TimAttachment, Attachment), Error> {
        let mut description = (file_name(name)?, media_type(declared_type)?);
        // The description is part of the message, which other clusters can read.
        if self.addresses.address_of(&principal.account).is_some() {
            description = (ENCRYPTED.0.to_owned(), ENCRYPTED.1.to_owned());
        }
        self.access.admit_chat(principal, chat).await?;
        let (writable, access) = join(
            self.access.require_writable(principal, chat),
            self.accounts.access_of(principal),
        )
        .await;
        let access = writable.and(access)?;
        let owner = &principal.account;
        let reserved = self
            .attachments
            .reserve((owner, chat.conversation(owner)), description, size);
        let attachment = reserved.await?;
        let ticket = Ticket {
            expires_ms: attachment.expires_ms.min(clock::wall_ms() + UPLOAD_PATH_TTL_MS),
            account: owner.clone(),
            grant: Grant::Upload(attachment.id),
            access: Some(access),
            target: (!principal.is_administered).then(|| chat.into()),
        };
        let upload = TimAttachment {
            id: attachment.id.to_string(),
            name: attachment.name.clone(),
            media_type: attachment.media_type.clone(),
            size: signed(size),
            resumable: Some(true),
            ..self.issue(&ticket)?
        };
        Ok((upload, attachment))
    }

    /// Returns a finished upload for `target` with the content of a message's attachment. An administrator
    /// has only the account's permissions.
    #[crate::boxed]
    pub async fn copy_attachment(
        &self,
        principal: &Principal,
        (source, mid): (&Chat, Mid),
        target: &Chat,
    ) -> Result<TimAttachment, Error> {
        self.access.admit_chat(principal, source).await?;
        let owner = &principal.account;
        let scope = Scope::from(source);
        let permit = self.attachments.admit_download(owner).await?;
        let source = self.locate(owner, &scope, mid).await?;
        let upload = self.reserve_upload(principal, target, (&source.name, &source.media_type), source.size);
        let (upload, reserved) = upload.await?;
        self.attachments.fill_from((permit, source), reserved).await?;
        Ok(upload)
    }

    /// Stores the content of an upload. The future must not be dropped, or a failed upload is left to the
    /// sweep.
    #[crate::boxed]
    pub async fn receive_upload(
        &self,
        ticket: &str,
        length: Option<u64>,
        body: &mut UploadBody,
    ) -> Result<(), Error> {
        let ticket = self.decode(ticket)?;
        self.require_valid(&ticket).await?;
        let Grant::Upload(id) = ticket.grant else {
            return Err(AttachmentError::InvalidPath.into());
        };
        self.require_uploader(&ticket, id).await?;
        self.attachments
            .receive((&ticket.account, id), length, body)
            .await?;
        self.confirm_upload(&ticket, id).await
    }

    /// Deletes an upload that has not been sent. An expired ticket suffices, because an upload can outlast
    /// it.
    #[crate::boxed]
    pub async fn cancel_upload(&self, ticket: &str) -> Result<(), Error> {
        let ticket = self.decode(ticket)?;
        self.require_access(&ticket).await?;
        let Grant::Upload(id) = ticket.grant else {
            return Err(AttachmentError::InvalidPath.into());
        };
        self.attachments.cancel(&ticket.account, id).await
    }

    /// Returns a message's attachment, and the path to `GET` it from.
    #[crate::boxed]
    pub async fn download(
        &self,
        principal: &Principal,
        chat: &Chat,
        mid: Mid,
    ) -> Result<TimAttachment, Error> {
        let scope = if principal.is_administered {
            Scope::Any(chat.conversation(&principal.account))
        } else {
            chat.into()
        };
        let (account, access) = match scope {
            Scope::Any(_) => (AccountId::system(), None),
            Scope::Peer(_) | Scope::Room(_) => (
                principal.account.clone(),
                Some(self.accounts.access_of(principal)),
            ),
        };
        let (access, download) = join(OptionFuture::from(access), self.locate(&account, &scope, mid)).await;
        let access = access.transpose()?;
        let download = download?;
        let ticket = Ticket {
            expires_ms: clock::wall_ms() + DOWNLOAD_PATH_TTL_MS,
            account,
            grant: Grant::Download(scope, mid),
            access,
            target: None,
        };
        Ok(TimAttachment {
            id: download.id.to_string(),
            name: download.name,
            media_type: download.media_type,
            size: signed(download.size),
            ..self.issue(&ticket)?
        })
    }

    /// Returns a ticket's attachment if its holder may still read the message. The permit also limits these
    /// queries.
    #[crate::boxed]
    pub async fn open_download(&self, ticket: &str) -> Result<(Permit, Download), Error> {
        let ticket = self.decode(ticket)?;
        let permit = self.attachments.admit_download(&ticket.account).await?;
        self.require_valid(&ticket).await?;
        let Grant::Download(scope, mid) = &ticket.grant else {
            return Err(AttachmentError::InvalidPath.into());
        };
        // The path may be older than `tenants.enabled`.
        let chat = match scope {
            Scope::Peer(peer) => Some(Chat::Peer(peer.clone())),
            Scope::Room(room) => Some(Chat::Room(room.clone())),
            Scope::Any(_) => None,
        };
        if let Some(chat) = chat
            && !self.access.exists_for(&ticket.account, &chat).await?
        {
            return Err(AttachmentError::NotFound.into());
        }
        let download = self.locate(&ticket.account, scope, *mid).await?;
        Ok((permit, download))
    }

    #[crate::boxed]
    async fn locate(&self, viewer: &AccountId, scope: &Scope, mid: Mid) -> Result<Download, Error> {
        let (conversation, visibility) = match scope {
            Scope::Any(conversation) => {
                if self.runtime.databases.is_cancelled_room(conversation).await? {
                    return Err(AttachmentError::NotFound.into());
                }
                (*conversation, Visibility::all())
            }
            Scope::Peer(peer) => {
                let visibility = self.access.readable(viewer, &Chat::Peer(peer.clone())).await?;
                (placement::direct_conversation(viewer, peer), visibility)
            }
            Scope::Room(room) => {
                let visibility = self.access.readable(viewer, &Chat::Room(room.clone())).await?;
                (placement::room_conversation(room), visibility)
            }
        };
        let entry = self.runtime.databases.entry_by_mid(&conversation, mid).await?;
        let entry = entry.filter(|entry| visibility.shows(entry));
        let mut entry = entry.ok_or(AttachmentError::NotFound)?;
        // The body is freed before the next wait.
        let message = Envelope::open(&std::mem::take(&mut entry.body)).and_then(Envelope::message);
        let id = message
            .ok()
            .and_then(|message| message.extend?.remove(ATTACHMENT));
        let id = id.ok_or(AttachmentError::NotFound)?;
        let name = match scope {
            Scope::Any(_) => None,
            Scope::Peer(peer) => {
                let addresses = Address::of(viewer).zip(Address::of(peer));
                addresses.map(|(viewer, peer)| Conversation::Direct(viewer, peer))
            }
            Scope::Room(room) => RoomName::of(room).map(Conversation::Room),
        };
        match (&self.network, name.zip(Address::of(&entry.sender))) {
            (Some(network), Some(message)) => {
                let id = parse_id(&id).ok_or(AttachmentError::NotFound)?;
                self.attachments.locate_in_network(network, message, id).await
            }
            _ => self.attachments.locate(&entry).await,
        }
    }

    /// Returns an attachment with only its path and expiry.
    fn issue(&self, ticket: &Ticket) -> Result<TimAttachment, Error> {
        let sealed = attachment::issue_ticket(
            self.runtime.databases.store(),
            &(ticket, ticket.access, &ticket.target),
        );
        let sealed = sealed.ok_or(AttachmentError::InvalidPath)?;
        Ok(TimAttachment {
            path: format!("{PATH_PREFIX}{}", URL_SAFE_NO_PAD.encode(sealed)),
            expires_at: ticket.expires_ms.saturating_mul(1_000_000),
            ..TimAttachment::default()
        })
    }

    fn decode(&self, ticket: &str) -> Result<Ticket, Error> {
        let store = self.runtime.databases.store();
        let sealed = URL_SAFE_NO_PAD.decode(ticket).unwrap_or_default();
        if let Some((ticket, access, target)) =
            attachment::open_ticket::<(Ticket, Option<Access>, Option<Scope>)>(store, &sealed)
        {
            return Ok(Ticket {
                access,
                target,
                ..ticket
            });
        }
        let ticket = match attachment::open_ticket::<(Ticket, Option<Access>)>(store, &sealed) {
            Some((ticket, access)) => Some(Ticket { access, ..ticket }),
            None => attachment::open_ticket(store, &sealed),
        };
        Ok(ticket.ok_or(AttachmentError::InvalidPath)?)
    }

    /// Fails if a ticket has expired or been revoked.
    #[crate::boxed]
    async fn require_valid(&self, ticket: &Ticket) -> Result<(), Error> {
        if ticket.expires_ms < clock::wall_ms() {
            Err(AttachmentError::InvalidPath.into())
        } else {
            self.require_access(ticket).await
        }
    }

    /// Fails if a ticket's account is blocked or deleted, or has had its access revoked since.
    #[crate::boxed]
    async fn require_access(&self, ticket: &Ticket) -> Result<(), Error> {
        let accounts = &self.accounts;
        let account = &ticket.account;
        if let Some(until_ms) = self.runtime.databases.blocked_until(account).await? {
            return Err(Error::Banned { until_ms });
        }
        let is_revoked = match ticket.access {
            Some(access) => accounts.is_revoked(account, access).await?,
            None => !accounts
                .existing
                .deleted_among(std::slice::from_ref(account))
                .await?
                .is_empty(),
        };
        if is_revoked {
            Err(AttachmentError::InvalidPath.into())
        } else {
            Ok(())
        }
    }
}
