//! The operations of streamed messages. Only `stopMessage` runs here: those of a writer belong to its
//! connection.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::policy::{
    Background, BotsToo, Carries, Exclusive, NoBots, NoContent, NoFetch, NoSuchRoom, Route, StreamStep,
    WritePath,
};
use crate::principal::Principal;
use crate::service::Service;
use crate::streamed::input;
use crate::tim;
use tim_core::id::AccountId;
use tim_wire::extension::{TimResponse, op};

pub(super) struct Request {
    chat: Chat,
    writer: AccountId,
    id: i64,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(
            op::START_MESSAGE,
            Exclusive,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Streamed),
        )
        .routed(Route::Stream(StreamStep::Start)),
        declare(
            op::APPEND_MESSAGE,
            Exclusive,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Streamed),
        )
        .routed(Route::Stream(StreamStep::Append)),
        declare(
            op::FINISH_MESSAGE,
            Exclusive,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            Carries(WritePath::Streamed),
        )
        .routed(Route::Stream(StreamStep::Finish)),
        declare(
            op::ABORT_MESSAGE,
            Exclusive,
            BotsToo,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .routed(Route::Stream(StreamStep::Abort)),
        declare(
            op::STOP_MESSAGE,
            Background,
            NoBots,
            NoFetch,
            NoSuchRoom,
            NoContent,
        )
        .decode(|fields| {
            Ok(Self {
                chat: fields.chat()?,
                writer: tim::account(fields.ids, fields.account.as_deref(), "request.account")?,
                id: input::message_id(fields.request)?,
            })
        }),
    ];

    async fn run(self, service: &Service, principal: &Principal, _: usize) -> Reply {
        service
            .streams
            .stop_message(principal, &self.chat, &self.writer, self.id)
            .await?;
        Ok(TimResponse::default())
    }
}
