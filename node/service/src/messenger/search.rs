//! The operations `search` and `mentions`. [`crate::search`] implements them.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::fields::required;
use crate::policy::{Background, BotsToo, NoBots, NoContent, NoFetch, NotAMember};
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::extension::op;

pub(super) struct Request {
    /// `None` for all conversations.
    chat: Option<Chat>,
    /// `None` for the caller's mentions.
    text: Option<String>,
    token: Option<String>,
    limit: u32,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[
        declare(op::SEARCH, Background, BotsToo, NoFetch, NotAMember, NoContent).decode(|fields| {
            let is_named = fields.peer.is_some() || fields.room.is_some();
            Ok(Self {
                chat: is_named.then(|| fields.chat()).transpose()?,
                text: Some(required(fields.text.clone(), "text")?),
                token: fields.token.clone(),
                limit: fields.limit()?,
            })
        }),
        declare(op::MENTIONS, Background, NoBots, NoFetch, NotAMember, NoContent).decode(|fields| {
            let is_named = fields.peer.is_some() || fields.room.is_some();
            Ok(Self {
                chat: is_named.then(|| fields.chat()).transpose()?,
                text: None,
                token: fields.token.clone(),
                limit: fields.limit()?,
            })
        }),
    ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let Self { chat, limit, .. } = self;
        let token = self.token.as_deref();
        let search = &service.search;
        match &self.text {
            Some(text) => search.page(principal, chat, text, token, limit, bytes_max).await,
            None => search.mentions(principal, chat, token, limit, bytes_max).await,
        }
    }
}
