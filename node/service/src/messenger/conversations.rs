//! The `conversations` operation. [`crate::lists`] implements it.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::policy::{Background, BotsToo, Fetchable, NoSuchRoom};
use crate::principal::Principal;
use crate::service::Service;
use tim_wire::complete::op;

pub(super) struct Request {
    token: Option<String>,
    limit: u32,
    with_hidden: bool,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] =
        &[
            declare(op::CONVERSATIONS, Background, BotsToo, Fetchable, NoSuchRoom).decode(|fields| {
                Ok(Self {
                    token: fields.token.clone(),
                    limit: fields.limit()?,
                    with_hidden: fields.include_hidden == Some(true),
                })
            }),
        ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let token = self.token.as_deref();
        let page = service
            .lists
            .conversations(principal, token, self.limit, bytes_max, self.with_hidden);
        page.await
    }
}
