//! Finds an account's mentions through their index.

use super::{Access, SLICE_BYTES, Scanner, Search, Slice, in_chat};
use crate::chat::Chat;
use crate::error::Error;
use crate::history::item::item;
use std::collections::BTreeSet;
use tim_core::conversation::RoomMember;
use tim_core::id::{AccountId, Mid};
use tim_core::inbox::search::Position;
use tim_core::inbox::{Key, Mention};
use tim_store::{AnnotatedPage, MentionQuery};

/// Returns the position after which a member can be mentioned.
pub(super) fn last_join(member: &RoomMember) -> Mid {
    let event = member.registers.and_then(|registers| registers.last_join());
    let entry = member.windows.as_slice().last().map(|window| window.after.into());
    event.or(entry).unwrap_or_default()
}

fn position(mention: &Mention) -> Position {
    Position {
        timestamp_ns: mention.timestamp_ns,
        mid: mention.position,
    }
}

impl Search {
    /// [`Self::scope`] without the conversations that have never mentioned the account.
    #[crate::boxed]
    pub(super) async fn mentioning_chats(
        &self,
        viewer: &AccountId,
        chat: Option<Chat>,
    ) -> Result<Vec<(Chat, (Key, i64))>, Error> {
        let scope = self.scope(viewer, chat, true).await?;
        let conversations = Vec::from_iter(scope.iter().map(|(chat, _)| chat.conversation(viewer)));
        let found = self.lists.have_mentions(viewer, &conversations).await?;
        let kept = scope
            .into_iter()
            .zip(found)
            .filter(|(_, has_mention)| *has_mention);
        Ok(kept.map(|(chat, _)| chat).collect())
    }
}

impl Scanner<'_> {
    #[crate::boxed]
    pub(super) async fn scan_mentions(
        &mut self,
        chat: &Chat,
        access: &Access,
        up_to: Mid,
    ) -> Result<Slice, Error> {
        let viewer = self.viewer;
        let search = self.search;
        let databases = &search.runtime.databases;
        let conversation = chat.conversation(viewer);
        let query = MentionQuery {
            account: viewer,
            visibility: &access.visibility,
            is_replicated: access.head.is_none(),
            after: access.joined,
            up_to,
            limit: self.limit,
        };
        let mut page = databases.mentions(&conversation, query).await?;
        self.budget.bytes = self.budget.bytes.saturating_sub(page.bytes as u64);
        self.budget.messages = self
            .budget
            .messages
            .saturating_sub(page.mentions.len().max(1) as u32);
        if page.mentions.is_empty() {
            return Ok((Vec::new(), page.last));
        }
        let senders = BTreeSet::from_iter(page.mentions.iter().map(|mention| mention.sender.clone()));
        let blocked = databases.blocked_by(viewer, &Vec::from_iter(senders)).await?;
        page.mentions.retain(|mention| !blocked.contains(&mention.sender));
        let mids = Vec::from_iter(page.mentions.iter().map(|mention| mention.mid));
        let read = databases.messages_by_mid(&conversation, &access.visibility, &mids, SLICE_BYTES);
        let AnnotatedPage { messages, is_cut } = read.await?;
        let mut matches = Vec::new();
        let mut done = page.mentions.first();
        for (entry, annotated) in &messages {
            if let Some(mention) = page.mentions.iter().find(|mention| mention.mid == entry.mid()) {
                let item = item(entry, annotated, viewer);
                matches.extend(item.map(|item| (position(mention), in_chat(item, chat))));
                done = Some(mention);
            }
        }
        Ok((matches, done.filter(|_| is_cut).map(position).or(page.last)))
    }
}
