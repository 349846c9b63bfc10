//! The `conversations` operation. [`crate::lists`] implements it.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::lists::{Query, Section};
use crate::policy::{Background, BotsToo, Fetchable, NoContent, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::extension::op;

pub(super) struct Request {
    token: Option<String>,
    limit: u32,
    section: Section,
    with_hidden: bool,
    allows_partial: bool,
    wants_short_token: bool,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] = &[declare(
        op::CONVERSATIONS,
        Background,
        BotsToo,
        Fetchable,
        NoSuchRoom,
        NoContent,
    )
    .decode(|fields| {
        Ok(Self {
            token: fields.token.clone(),
            limit: fields.limit()?,
            section: Section::requested(fields.archived),
            with_hidden: fields.include_hidden == Some(true),
            allows_partial: fields.allow_partial == Some(true),
            wants_short_token: fields.short_token == Some(true),
        })
    })];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let query = Query {
            token: self.token.as_deref(),
            limit: self.limit,
            bytes_max,
            section: self.section,
            with_hidden: self.with_hidden,
            allows_partial: self.allows_partial,
            wants_short_token: self.wants_short_token,
        };
        service.lists.conversations(principal, query).await
    }
}
