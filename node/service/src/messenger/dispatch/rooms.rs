//! The requests for moderation, invitations and pins.

use super::{chat, mid, required, room};
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use crate::tim;
use tim_core::conversation::{PinChange, RoomConfiguration};
use tim_wire::extension::{TimRequest, TimResponse, op};

impl Service {
    pub(super) async fn room_request(
        &self,
        principal: &Principal,
        request: &TimRequest,
        bytes_max: usize,
    ) -> Result<TimResponse, Error> {
        let ids = &self.runtime.ids;
        let (room, chat) = (|| room(ids, request), || chat(ids, request));
        let account = || tim::account(ids, request.account.as_deref(), "request.account");
        let seconds = || required(request.seconds, "seconds");
        let mut response = TimResponse::default();
        match request.op.as_str() {
            op::MUTE_MEMBER => {
                self.mute_member(principal, &room()?, &account()?, seconds()?)
                    .await?
            }
            op::CONFIGURE_ROOM => {
                let change = RoomConfiguration {
                    closed: request.closed,
                    history_hidden: request.history_hidden,
                    announcement: request.announcement,
                    link_epoch: None,
                };
                self.configure_room(principal, &room()?, change).await?;
            }
            op::PIN_MESSAGE => {
                let (mid, pinned) = (mid(request)?, required(request.pinned, "pinned")?);
                self.pin_message(principal, &chat()?, PinChange { mid, pinned })
                    .await?;
            }
            op::PINS => {
                let before = request.mid.map(|_| mid(request)).transpose()?;
                response = self.pins(principal, &chat()?, before, bytes_max).await?;
            }
            op::REMOVE_REACTION => {
                self.remove_reaction(principal, (&room()?, mid(request)?), &account()?)
                    .await?
            }
            op::ACCEPT_INVITATION => self.accept_invitation(principal, &room()?).await?,
            op::DECLINE_INVITATION => self.decline_invitation(principal, &room()?).await?,
            op::CREATE_LINK => {
                let (token, expires_ms) = self.create_link(principal, &room()?, seconds()?).await?;
                (response.token, response.expires_at) =
                    (Some(token), Some(expires_ms.saturating_mul(1_000_000)));
            }
            op::REVOKE_LINKS => self.revoke_links(principal, &room()?).await?,
            _ => {
                let token = required(request.token.as_deref(), "token")?;
                response.room = Some(self.join_by_link(principal, token).await?.to_string());
            }
        }
        Ok(response)
    }
}
