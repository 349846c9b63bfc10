//! The `search` operation. [`crate::search`] implements it.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::fields::required;
use crate::policy::{Background, BotsToo, NoFetch, NotAMember};
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::complete::op;

pub(super) struct Request {
    /// `None` for all conversations.
    chat: Option<Chat>,
    text: String,
    token: Option<String>,
    limit: u32,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[declare(op::SEARCH, Background, BotsToo, NoFetch, NotAMember)
        .decode(|fields| {
            let is_named = fields.peer.is_some() || fields.room.is_some();
            Ok(Self {
                chat: is_named.then(|| fields.chat()).transpose()?,
                text: required(fields.text.clone(), "text")?,
                token: fields.token.clone(),
                limit: fields.limit()?,
            })
        })];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let token = self.token.as_deref();
        let page = service
            .search
            .page(principal, self.chat, &self.text, token, self.limit, bytes_max);
        page.await
    }
}
