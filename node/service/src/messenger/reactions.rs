//! Messages with many reactions: their counts in history, and the pages of their authors.

use super::operation::{Declaration, Handler, Reply, declare};
use crate::chat::Chat;
use crate::error::Error;
use crate::fields::invalid;
use crate::history::item::{RESPONSE_OVERHEAD_BYTES, decode_reaction};
use crate::policy::{Background, NoBots, NoContent, NoFetch, NotAMember};
use crate::principal::Principal;
use crate::send::reactions::plain_text;
use crate::service::Service;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use tim_core::conversation::Refusal;
use tim_core::id::{AccountId, ConversationId, MAX_NAME_BYTES, Mid};
use tim_node_runtime::databases::Databases;
use tim_peer::federation::REACTION_DATA_BYTES_MAX;
use tim_store::AnnotatedPage;
use tim_store::history::ReactionCursor;
use tim_wire::extension::message::REACTION_BYTES_MAX;
use tim_wire::extension::{TimResponse, op};

/// The most reactions in a page.
const PAGE_MAX: usize = 100;
/// The JSON size of an encrypted reaction whose account ID and text are fully escaped, and of a token.
const ITEM_BYTES_MAX: usize = 6 * (MAX_NAME_BYTES + REACTION_BYTES_MAX) + 2 * REACTION_DATA_BYTES_MAX;

pub(super) struct Request {
    chat: Chat,
    mid: Mid,
    after: Option<ReactionCursor>,
    limit: u32,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] =
        &[
            declare(op::REACTIONS, Background, NoBots, NoFetch, NotAMember, NoContent).decode(|fields| {
                let token = fields.token.as_deref().filter(|token| !token.is_empty());
                Ok(Self {
                    chat: fields.chat()?,
                    mid: fields.mid()?,
                    after: token.map(cursor).transpose()?,
                    limit: fields.limit()?,
                })
            }),
        ];

    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let viewer = &principal.account;
        let visibility = service.access.readable(viewer, &self.chat).await?;
        let conversation = self.chat.conversation(viewer);
        let fitting = bytes_max.saturating_sub(RESPONSE_OVERHEAD_BYTES) / ITEM_BYTES_MAX;
        let limit = (self.limit as usize).min(fitting).clamp(1, PAGE_MAX);
        let databases = &service.runtime.databases;
        let page = databases.reaction_page(&conversation, &visibility, self.mid, self.after, limit);
        let page = page.await?.ok_or(Refusal::NoSuchMessage)?;
        let mut reactions = Vec::new();
        for (account, stored) in &page.reactions {
            if let Some((reaction, _)) = decode_reaction(account, stored)
                && (!reaction.text.is_empty() || reaction.data.is_some())
            {
                reactions.push(reaction);
            }
        }
        Ok(TimResponse {
            more: Some(page.next.is_some()),
            token: page.next.map(|next| BASE64.encode(next)),
            reactions: Some(reactions),
            ..TimResponse::default()
        })
    }
}

fn cursor(token: &str) -> Result<ReactionCursor, Error> {
    let bytes = BASE64.decode(token).unwrap_or_default();
    ReactionCursor::try_from(bytes).map_err(|_| invalid("token", "not from a page of reactions; omit it"))
}

/// Makes each message with many reactions list only its first ones and the viewer's, and count the others.
#[crate::boxed]
pub(super) async fn count_reactions(
    databases: &Databases,
    conversation: &ConversationId,
    viewer: &AccountId,
    page: &mut AnnotatedPage,
) -> Result<(), Error> {
    let mut counted = Vec::new();
    for (entry, annotated) in &mut page.messages {
        if annotated.annotations.is_shown_as_counts() {
            // A row of an earlier release lists all of its reactions.
            annotated.annotations.count_for(viewer, plain_text);
            counted.push((entry.seq, &mut annotated.annotations));
        }
    }
    databases.list_reactions_of(conversation, viewer, counted).await?;
    Ok(())
}
