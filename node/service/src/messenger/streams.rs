//! The `stopMessage` operation. A writer's operations belong to its connection, and have their own routes.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::principal::Principal;
use crate::service::Service;
use crate::streamed::input;
use crate::tim;
use tim_core::id::AccountId;
use tim_wire::complete::{TimResponse, op};

pub(super) struct Request {
    chat: Chat,
    writer: AccountId,
    id: i64,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[declare(op::STOP_MESSAGE, |fields| {
        Ok(Self {
            chat: fields.chat()?,
            writer: tim::account(fields.ids, fields.account.as_deref(), "request.account")?,
            id: input::message_id(fields.request)?,
        })
    })];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        service
            .stop_message(principal, &self.chat, &self.writer, self.id)
            .await?;
        Ok(TimResponse::default())
    }
}
