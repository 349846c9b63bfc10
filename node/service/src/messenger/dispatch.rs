//! Validates the fields of a command 98 request and calls its use case.

mod accounts;
mod inbox;
mod network;
mod privacy;
mod rooms;

use super::Chat;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use crate::{mailboxes, tim};
use tim_core::id::{Mid, RoomId};
use tim_store::push::DeviceId;
use tim_wire::IdScheme;
use tim_wire::extension::{TimAttachment, TimRequest, TimResponse, op};

/// The page size of a request without a `limit`.
const LIMIT_DEFAULT: u32 = 50;

const OPS: [&str; 53] = [
    op::INFO,
    op::CONVERSATIONS,
    op::HISTORY,
    op::READ,
    op::RECEIPTS,
    op::PREFERENCES,
    op::TYPING,
    op::MUTE_MEMBER,
    op::CONFIGURE_ROOM,
    op::UPLOAD,
    op::DOWNLOAD,
    op::DEVICES,
    op::REMOVE_DEVICE,
    op::KEYS,
    op::PUT_KEYS,
    op::RECORDS,
    op::ENCRYPT,
    op::CONVERSATION_KEYS,
    op::PUT_MEMBER_LIST,
    op::PUT_GRANTS,
    op::GRANTS,
    op::DELETE_ACCOUNT,
    op::REGISTER_PUSH,
    op::UNREGISTER_PUSH,
    op::NETWORK,
    op::FIND_ADDRESS,
    op::JOIN_NETWORK,
    op::LEAVE_NETWORK,
    op::ADDRESS_TOKEN,
    op::SEARCH,
    op::HIDE,
    op::CLEAR_HISTORY,
    op::PIN_MESSAGE,
    op::PINS,
    op::REMOVE_REACTION,
    op::ACCEPT_INVITATION,
    op::DECLINE_INVITATION,
    op::CREATE_LINK,
    op::REVOKE_LINKS,
    op::JOIN_BY_LINK,
    op::FIND_ACCOUNT,
    op::DEVICE_CREDENTIAL,
    op::COPY_ATTACHMENT,
    op::START_MESSAGE,
    op::APPEND_MESSAGE,
    op::FINISH_MESSAGE,
    op::MAILBOX_TOKENS,
    op::MAILBOX_INFO,
    op::CREATE_MAILBOX,
    op::PUT,
    op::FETCH,
    op::TRIM,
    op::DELETE_MAILBOX,
];

/// Returns the name of an operation for telemetry, which must not hold a client's own text.
pub fn op_name(op: &str) -> &'static str {
    OPS.into_iter().find(|known| *known == op).unwrap_or("unknown")
}

impl Service {
    /// Runs a request of command 98. Pages end before the response exceeds `bytes_max`.
    #[crate::boxed]
    pub async fn extension(
        &self,
        principal: &Principal,
        request: TimRequest,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        self.require_messenger()?;
        let (ids, token) = (&self.runtime.ids, request.token.as_deref());
        let chat = || chat(ids, &request);
        let mut response = TimResponse::default();
        match request.op.as_str() {
            op::INFO => {
                (response.limits, response.push) = (Some(self.limits(principal).await?), self.push.info())
            }
            op::CONVERSATIONS => {
                let with_hidden = request.include_hidden == Some(true);
                let page = self.conversations(principal, token, limit(&request)?, bytes_max, with_hidden);
                response = page.await?;
            }
            op::HISTORY | op::SEARCH | op::HIDE | op::CLEAR_HISTORY => {
                response = Box::pin(self.inbox_request(principal, &request, bytes_max)).await?;
            }
            op::READ => self.mark_read(principal, &chat()?, mid(&request)?).await?,
            op::RECEIPTS => {
                let limit = super::receipts::limit_within(limit(&request)?, bytes_max);
                response = self.receipts(principal, &chat()?, token, limit).await?;
            }
            op::PREFERENCES => {
                self.set_preferences(principal, &chat()?, request.pinned, request.muted)
                    .await?;
            }
            op::TYPING => self.typing(principal, &chat()?).await?,
            op::MUTE_MEMBER
            | op::CONFIGURE_ROOM
            | op::PIN_MESSAGE
            | op::PINS
            | op::REMOVE_REACTION
            | op::ACCEPT_INVITATION
            | op::DECLINE_INVITATION
            | op::CREATE_LINK
            | op::REVOKE_LINKS
            | op::JOIN_BY_LINK => {
                response = Box::pin(self.room_request(principal, &request, bytes_max)).await?
            }
            op::FIND_ACCOUNT | op::DEVICE_CREDENTIAL | op::COPY_ATTACHMENT => {
                response = Box::pin(self.account_request(principal, &request)).await?;
            }
            op::UPLOAD => response.attachment = Some(self.upload_request(principal, &request).await?),
            op::DOWNLOAD => {
                response.attachment = Some(self.download(principal, &chat()?, mid(&request)?).await?);
            }
            op::DEVICES => response.devices = Some(self.devices(principal).await?),
            op::REMOVE_DEVICE => {
                let device = required(request.device.as_deref(), "device")?;
                self.remove_device(principal, device).await?;
            }
            op::REGISTER_PUSH | op::UNREGISTER_PUSH => self.push_request(principal, &request).await?,
            op::NETWORK | op::FIND_ADDRESS | op::JOIN_NETWORK | op::LEAVE_NETWORK | op::ADDRESS_TOKEN => {
                response = Box::pin(self.network_request(principal, &request)).await?;
            }
            op::MAILBOX_TOKENS => {
                let tokens = self
                    .mailboxes
                    .issue_tokens(&principal.account, request.mailbox.as_ref());
                response.mailbox_tokens = Some(tokens.await?);
            }
            op::MAILBOX_INFO | op::CREATE_MAILBOX | op::PUT | op::FETCH | op::TRIM | op::DELETE_MAILBOX => {
                return Err(mailboxes::logged_in());
            }
            _ => response = Box::pin(self.key_request(principal, &request, bytes_max)).await?,
        }
        response.id = Some(request.id);
        Ok(response)
    }

    async fn upload_request(
        &self,
        principal: &Principal,
        request: &TimRequest,
    ) -> Result<TimAttachment, Error> {
        let (chat, name) = (
            chat(&self.runtime.ids, request)?,
            required(request.name.as_deref(), "name")?,
        );
        let media_type = request.media_type.as_deref().unwrap_or_default();
        self.begin_upload(principal, &chat, name, media_type, size(request)?)
            .await
    }

    async fn push_request(&self, principal: &Principal, request: &TimRequest) -> Result<(), Error> {
        let device = DeviceId {
            account: principal.account.clone(),
            class: principal.class,
        };
        if request.op == op::UNREGISTER_PUSH {
            return self.unregister_push(device).await;
        }
        let provider = required(request.provider.as_deref(), "provider")?;
        let address = required(request.address.as_deref(), "address")?;
        self.register_push(&device, provider, address).await
    }
}

fn invalid(field: &str, problem: &str) -> Error {
    Error::Invalid(format!("request.{field}: {problem}"))
}

fn required<T>(value: Option<T>, field: &str) -> Result<T, Error> {
    value.ok_or_else(|| invalid(field, "missing; this op requires it"))
}

fn chat(ids: &IdScheme, request: &TimRequest) -> Result<Chat, Error> {
    match (&request.peer, &request.room) {
        (Some(peer), None) => tim::account(ids, Some(peer), "request.peer").map(Chat::Peer),
        (None, Some(_)) => room(ids, request).map(Chat::Room),
        _ => Err(invalid("peer", "this op requires exactly one of peer and room")),
    }
}

fn room(ids: &IdScheme, request: &TimRequest) -> Result<RoomId, Error> {
    let room = required(request.room.as_deref(), "room")?;
    tim::room(ids, Some(room), "request.room", Error::Invalid)
}

fn mid(request: &TimRequest) -> Result<Mid, Error> {
    match required(request.mid, "mid")? {
        mid @ 1.. => Ok(Mid(mid.cast_unsigned())),
        mid => Err(invalid("mid", &format!("{mid}; must be positive"))),
    }
}

fn limit(request: &TimRequest) -> Result<u32, Error> {
    match request.limit {
        None => Ok(LIMIT_DEFAULT),
        Some(limit @ 1..) => Ok(limit.cast_unsigned()),
        Some(limit) => Err(invalid("limit", &format!("{limit}; must be positive"))),
    }
}

fn size(request: &TimRequest) -> Result<u64, Error> {
    let size = required(request.size, "size")?;
    u64::try_from(size).map_err(|_| invalid("size", &format!("{size}; must not be negative")))
}
