//! Sums the unread messages and mentions of an account's list.

use super::{Candidate, Lists, PAGE_MAX, PREVIEWS, Section, view};
use crate::content::mentions::drop_blocked;
use crate::error::Error;
use crate::principal::Principal;
use std::collections::BTreeMap;
use tim_core::inbox::MAX_CONVERSATIONS;
use tim_node_runtime::conversation_cache::Known;
use tim_node_runtime::databases::Urgency;
use tim_store::Priority;

/// The sums over the conversations that a sync would return.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UnreadTotal {
    /// Unread messages in the conversations that are not muted.
    pub messages: i64,
    /// How many of those conversations have unread messages.
    pub conversations: i64,
    /// Unread messages in muted conversations.
    pub muted_messages: i64,
    /// Mentions that the account's read positions do not cover.
    pub mentions: i64,
}

/// The sums over a whole list, and over its rooms of each `kind`.
#[derive(Debug, Default)]
pub struct UnreadTotals {
    /// Includes the conversations without a kind.
    pub all: UnreadTotal,
    /// Only the kinds with unread messages or mentions.
    pub by_kind: BTreeMap<i64, UnreadTotal>,
}

/// The unread messages of one conversation.
#[derive(Debug, Clone, Copy)]
pub(super) struct Unread {
    messages: i32,
    is_muted: bool,
    kind: Option<i64>,
}

impl UnreadTotal {
    fn add(
        &mut self,
        Unread {
            messages, is_muted, ..
        }: Unread,
        mentions: i32,
    ) {
        self.mentions += i64::from(mentions);
        if is_muted {
            self.muted_messages += i64::from(messages);
        } else {
            self.messages += i64::from(messages);
            self.conversations += i64::from(messages > 0);
        }
    }
}

impl UnreadTotals {
    fn add(&mut self, unread: Unread, mentions: i32) {
        self.all.add(unread, mentions);
        if let Some(kind) = unread.kind
            && (unread.messages > 0 || mentions > 0)
        {
            self.by_kind.entry(kind).or_default().add(unread, mentions);
        }
    }
}

impl Lists {
    /// Counts an account's unread messages. Of a long list, it reads the conversations that have changed or
    /// have unseen mentions.
    #[crate::boxed]
    pub async fn unread_total(&self, principal: &Principal) -> Result<UnreadTotals, Error> {
        self.access.require_administered(principal).await?;
        Priority::Login.scope(self.count_unread(principal)).await
    }

    #[crate::boxed]
    async fn count_unread(&self, principal: &Principal) -> Result<UnreadTotals, Error> {
        let account = &principal.account;
        let (list, changes) = self.runtime.current_list(account).await?;
        let all = list.conversations();
        let mut candidates = self.candidates(changes, account, &all, Urgency::FullSync).await?;
        candidates.retain(|candidate| Section::Current.has(&candidate.summary));
        if candidates.len() > MAX_CONVERSATIONS {
            candidates.select_nth_unstable_by_key(MAX_CONVERSATIONS, |candidate| candidate.item(0).order());
            candidates.truncate(MAX_CONVERSATIONS);
        }
        let known = self.unread.open(changes, account, (), candidates.len());
        let mut total = UnreadTotals::default();
        let mut unknown = Vec::new();
        for candidate in candidates {
            match known.get(&candidate.listed.conversation) {
                Some(unread) => total.add(unread, 0),
                None => unknown.push(candidate),
            }
        }
        let mut done = 0;
        while done < unknown.len() {
            let page = &unknown[done..unknown.len().min(done + PAGE_MAX as usize)];
            done += self.read_unread(principal, page, &known, &mut total).await?;
        }
        Ok(total)
    }

    /// Adds a non-empty prefix of the candidates to the total, and returns its length.
    #[crate::boxed]
    async fn read_unread(
        &self,
        principal: &Principal,
        candidates: &[Candidate<'_>],
        known: &Known<'_, Unread>,
        total: &mut UnreadTotals,
    ) -> Result<usize, Error> {
        let databases = &self.runtime.databases;
        let queries = Vec::from_iter(candidates.iter().map(|candidate| candidate.query(principal)));
        let mut page = databases.inbox_details(&queries, PREVIEWS).await?;
        // Whether a mention counts depends on a block of its sender, which changes another conversation.
        let are_cacheable = Vec::from_iter(page.iter().map(|details| details.unseen_mentions.is_empty()));
        drop_blocked(databases, &principal.account, &mut page).await;
        for ((candidate, details), is_cacheable) in candidates.iter().zip(page).zip(&are_cacheable) {
            let listed = view::conversation(candidate, details, None).unwrap_or_default();
            let unread = Unread {
                messages: listed.unread,
                is_muted: listed.muted,
                kind: listed.kind,
            };
            total.add(unread, listed.mentions.unwrap_or(0));
            if *is_cacheable {
                known.insert(candidate.listed.conversation, unread);
            }
        }
        Ok(are_cacheable.len())
    }
}
