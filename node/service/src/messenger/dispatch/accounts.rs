//! Validates the requests for device credentials, account lookups and copies of attachments.

use super::{chat, invalid, mid, required};
use crate::error::Error;
use crate::messenger::Chat;
use crate::principal::Principal;
use crate::service::Service;
use crate::tim;
use tim_catalogue::protocol::NO_SUCH_OBJECT;
use tim_core::feature::Feature;
use tim_wire::extension::{TimRequest, TimResponse, op};
use tim_wire::{ErrorCode, IdScheme};

impl Service {
    /// Runs `deviceCredential`, `findAccount` or `copyAttachment`.
    pub(super) async fn account_request(
        &self,
        principal: &Principal,
        request: &TimRequest,
    ) -> Result<TimResponse, Error> {
        self.require_feature(Feature::Credentials)?;
        let (ids, mut response) = (&self.runtime.ids, TimResponse::default());
        match request.op.as_str() {
            op::DEVICE_CREDENTIAL => {
                let issued = Box::pin(self.accounts.issue_device_credential(principal)).await?;
                response.expires_at = Some(issued.expires_ms.saturating_mul(1_000_000));
                response.token = Some(issued.token);
            }
            op::FIND_ACCOUNT => {
                let name = required(request.name.as_deref(), "name")?;
                let found = self
                    .accounts
                    .find_by_name(principal, name, request.domain.as_deref());
                let account = Box::pin(found).await?.ok_or_else(|| {
                    let detail = "no account has this login name: check its spelling and its domain";
                    Error::refused(ErrorCode::NotExist, &NO_SUCH_OBJECT, detail)
                })?;
                response.account = Some(account.as_str().to_owned());
            }
            _ => {
                let (source, target) = (chat(ids, request)?, target(ids, request)?);
                let copy = self.copy_attachment(principal, (&source, mid(request)?), &target);
                response.attachment = Some(copy.await?);
            }
        }
        Ok(response)
    }
}

fn target(ids: &IdScheme, request: &TimRequest) -> Result<Chat, Error> {
    match (request.to_peer.as_deref(), request.to_room.as_deref()) {
        (peer @ Some(_), None) => tim::account(ids, peer, "request.toPeer").map(Chat::Peer),
        (None, room @ Some(_)) => tim::room(ids, room, "request.toRoom", Error::Invalid).map(Chat::Room),
        _ => Err(invalid(
            "toPeer",
            "this op requires exactly one of toPeer and toRoom",
        )),
    }
}
