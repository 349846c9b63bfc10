//! The `typing` operation. [`crate::events`] sends its event.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::policy::{BotsToo, Carries, Immediate, NoFetch, NoSuchRoom, WritePath};
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::extension::{TimResponse, op};

pub(super) struct Request(Chat);

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[declare(
        op::TYPING,
        Immediate,
        BotsToo,
        NoFetch,
        NoSuchRoom,
        Carries(WritePath::Typing),
    )
    .decode(|fields| fields.chat().map(Self))];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        service.events.typing(principal, &self.0).await?;
        Ok(TimResponse::default())
    }
}
