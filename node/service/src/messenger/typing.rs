//! The `typing` operation, whose event [`crate::events`] sends, and the declaration of `watch`.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::policy::{BotsToo, Carries, Immediate, NoBots, NoContent, NoFetch, NoSuchRoom, Route, WritePath};
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::extension::{TimResponse, op};

pub(super) struct Request(Chat);

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(
            op::TYPING,
            Immediate,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Typing),
        )
        .decode(|fields| fields.chat().map(Self)),
        declare(op::WATCH, Immediate, NoBots, NoFetch, NoSuchRoom, NoContent).routed(Route::Watch),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        service.events.typing(principal, &self.0).await?;
        Ok(TimResponse::default())
    }
}
