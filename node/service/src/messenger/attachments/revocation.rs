//! Ends an upload with its owner's permission to send it.

use super::{Scope, Ticket};
use crate::chat::Chat;
use crate::error::Error;
use crate::principal::Principal;
use crate::service::Service;
use tim_core::id::{DeviceClass, MessageKey};
use tim_node_runtime::session::Sender;
use tim_wire::Tid;

impl Service {
    /// Fails, and deletes the upload, if its owner may no longer send to its conversation.
    #[crate::boxed]
    pub(super) async fn require_uploader(&self, ticket: &Ticket, id: MessageKey) -> Result<(), Error> {
        let chat = match &ticket.target {
            Some(Scope::Peer(peer)) => Chat::Peer(peer.clone()),
            Some(Scope::Room(room)) => Chat::Room(room.clone()),
            Some(Scope::Any(_)) | None => return Ok(()),
        };
        let sender = Sender::new(Tid::of(ticket.account.as_str()));
        let owner = Principal::user(ticket.account.clone(), &sender, DeviceClass(0));
        let checked = self.access.require_writable(&owner, &chat).await;
        self.cancel_if_refused(ticket, id, checked).await
    }

    /// Repeats the checks once the content is complete, because a transfer can take an hour.
    #[crate::boxed]
    pub(super) async fn confirm_upload(&self, ticket: &Ticket, id: MessageKey) -> Result<(), Error> {
        let checked = self.require_access(ticket).await;
        self.cancel_if_refused(ticket, id, checked).await?;
        self.require_uploader(ticket, id).await
    }

    /// Ignores a temporary failure, because the upload's message is checked anyway.
    async fn cancel_if_refused(
        &self,
        ticket: &Ticket,
        id: MessageKey,
        checked: Result<(), Error>,
    ) -> Result<(), Error> {
        match checked {
            Err(refusal) if !refusal.is_temporary() => {
                // An upload that has been sent stays, and the sweep finds any other.
                drop(self.attachments.cancel(&ticket.account, id).await);
                Err(refusal)
            }
            _ => Ok(()),
        }
    }
}
