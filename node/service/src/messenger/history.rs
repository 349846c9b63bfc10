//! History with edits and reactions.

use super::operation::{Declaration, Handler, Reply, declare};
use super::reactions::count_reactions;
use crate::chat::{Chat, PAGE_MESSAGES_MAX};
use crate::error::Error;
use crate::fields::{Fields, invalid};
use crate::history::item::{RESPONSE_OVERHEAD_BYTES, encoded_bytes, items};
use crate::policy::{Background, BotsToo, Fetchable, NoContent, NotAMember};
use crate::principal::Principal;
use crate::service::Service;
use tim_core::id::{AccountId, Mid};
use tim_core::inbox::HistoryRange;
use tim_store::{AnnotatedPage, PageShape};
use tim_wire::extension::{TimHistoryItem, TimResponse, op};

pub(super) struct Request {
    chat: Chat,
    range: HistoryRange,
    limit: u32,
    accepts_counts: bool,
}

impl Handler for Request {
    const OPERATIONS: &[Declaration<Self>] =
        &[
            declare(op::HISTORY, Background, BotsToo, Fetchable, NotAMember, NoContent).decode(|fields| {
                let chat = fields.chat()?;
                let limit = fields.limit()?;
                let range = range(fields)?;
                Ok(Self {
                    chat,
                    range,
                    limit,
                    accepts_counts: fields.count_reactions == Some(true),
                })
            }),
        ];

    /// Returns the first message even if it exceeds `bytes_max`.
    async fn run(self, service: &Service, principal: &Principal, bytes_max: usize) -> Reply {
        let viewer = &principal.account;
        let (visibility, head) = service.access.readable_with_head(viewer, &self.chat).await?;
        let conversation = self.chat.conversation(viewer);
        let limit = self.limit.min(PAGE_MESSAGES_MAX);
        let databases = &service.runtime.databases;
        let range = self.range;
        let shape = PageShape {
            accepts_counts: self.accepts_counts,
            ..PageShape::MESSENGER.up_to(head)
        };
        let page =
            databases.annotated_history(&conversation, &visibility, range, limit + 1, bytes_max, shape);
        let mut page = page.await?;
        if self.accepts_counts {
            count_reactions(databases, &conversation, viewer, &mut page).await?;
        }
        Ok(response(page, viewer, limit as usize, bytes_max))
    }
}

/// Returns the range that `mid` or `after` selects.
pub(super) fn range(fields: &Fields<'_>) -> Result<HistoryRange, Error> {
    match (fields.after, fields.optional_mid()?) {
        (None, before) => Ok(HistoryRange::up_to(
            before.map(|before| Mid(before.0.saturating_sub(1))),
        )),
        (Some(after @ 0..), None) => Ok(HistoryRange::After(Mid(after.cast_unsigned()))),
        (Some(_), Some(_)) => Err(invalid("after", "cannot be combined with mid; omit one")),
        (Some(after), None) => Err(invalid("after", &format!("{after}; must not be negative"))),
    }
}

/// Returns as many of a page's messages as `limit` and `bytes_max` allow.
pub(super) fn response(
    mut page: AnnotatedPage,
    viewer: &AccountId,
    limit: usize,
    bytes_max: usize,
) -> TimResponse {
    let found = page.messages.len();
    page.messages.truncate(limit);
    let mut messages = items(page.messages, viewer);
    messages.truncate(fitting(&messages, bytes_max));
    TimResponse {
        more: Some(!messages.is_empty() && (page.is_cut || messages.len() < found)),
        messages: Some(messages),
        ..TimResponse::default()
    }
}

/// Returns how many items fit a response, but at least one.
fn fitting(items: &[TimHistoryItem], bytes_max: usize) -> usize {
    // Measuring would copy a single large message.
    if items.len() <= 1 {
        return 1;
    }
    let mut bytes = RESPONSE_OVERHEAD_BYTES;
    let fit = items.iter().take_while(|item| {
        bytes += encoded_bytes(item);
        bytes <= bytes_max
    });
    fit.count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_wire::extension::response_frame;
    use tim_wire::{Encoding, TimMessage};

    #[test]
    fn page_fits_the_frame_limit_in_both_encodings() {
        let item = TimHistoryItem {
            message: TimMessage {
                data_string: Some("\"".repeat(50)),
                ..TimMessage::direct("bob", 1)
            },
            ..TimHistoryItem::default()
        };
        let items = vec![item; 10];
        assert_eq!((fitting(&items, 0), fitting(&items, usize::MAX)), (1, 10));
        for bytes_max in 300..700 {
            let response = TimResponse {
                id: Some(i64::MIN),
                more: Some(false),
                messages: Some(items[..fitting(&items, bytes_max)].to_vec()),
                ..TimResponse::default()
            };
            for encoding in Encoding::ALL {
                assert!(response_frame(&response, encoding).len() <= bytes_max);
            }
        }
    }
}
