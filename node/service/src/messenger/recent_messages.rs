//! Erases an account's recent messages in all its conversations, in steps of bounded cost.
//!
//! Each message is deleted as by an administrator, so devices, webhooks and other data centres follow.

use crate::chat::Chat;
use crate::error::Error;
use crate::service::Service;
use futures::future::join_all;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;
use tim_core::conversation::{Entry, Refusal};
use tim_core::id::{AccountId, Mid};
use tim_node_runtime::clock;
use tim_store::{InboxList, Listed, ListedConversation};
use tokio::time::Instant;

const PAGE_MESSAGES: u32 = 50;
/// Deletions that are in flight, and so share a commit.
const DELETIONS_AT_ONCE: usize = 10;
/// A step ends after the page that reaches one of these limits.
const STEP_MESSAGES: usize = 100;
const STEP_PAGES: usize = 50;
const STEP_BYTES: usize = 1 << 20;
const STEP_TIME: Duration = Duration::from_secs(2);

/// Where an erasure continues. Conversations are visited in the order of their IDs, and each from its newest
/// message.
#[derive(Debug, Clone, Copy)]
pub struct Position {
    /// When the first step began, in Unix milliseconds.
    begun_ms: i64,
    conversation: [u8; 16],
    up_to: Option<Mid>,
}

impl Position {
    /// Returns the start of an erasure that begins now.
    #[must_use]
    pub fn start() -> Self {
        Self {
            begun_ms: clock::wall_ms(),
            conversation: [0; 16],
            up_to: None,
        }
    }

    /// Returns `None` if the text is malformed, or if its erasure began more than a day ago.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (begun_ms, rest) = text.split_once('.')?;
        let (conversation, up_to) = rest.split_once('.')?;
        let begun_ms: i64 = begun_ms.parse().ok()?;
        let up_to: u64 = up_to.parse().ok()?;
        let position = Self {
            begun_ms,
            conversation: u128::from_str_radix(conversation, 16).ok()?.to_be_bytes(),
            up_to: (up_to > 0).then_some(Mid(up_to)),
        };
        (begun_ms.abs_diff(clock::wall_ms()) < 86_400_000).then_some(position)
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let conversation = u128::from_be_bytes(self.conversation);
        let up_to = self.up_to.map_or(0, |mid| mid.0);
        write!(formatter, "{}.{conversation:x}.{up_to}", self.begun_ms)
    }
}

/// Returns an account's recent messages in a page of history, and where the next page begins. Messages from
/// different data centres are not in the order of their times, so only a page without any recent message is
/// the last.
fn select(page: Vec<Entry>, account: &AccountId, since_ms: i64) -> (Vec<Mid>, Option<Mid>) {
    let oldest = page.last().map_or(0, |entry| entry.mid().0);
    let recent = Vec::from_iter(
        page.into_iter()
            .filter(|entry| entry.timestamp_ns / 1_000_000 >= since_ms),
    );
    let own = recent.iter().filter(|entry| entry.sender == *account);
    let next = (!recent.is_empty() && oldest > 1).then(|| Mid(oldest - 1));
    (own.map(Entry::mid).collect(), next)
}

/// Returns the IDs from `first` on that one step can visit, and the one at which the next would begin.
fn ids_of_step(
    ids: impl Iterator<Item = [u8; 16]>,
    first: [u8; 16],
    count: usize,
) -> RangeInclusive<[u8; 16]> {
    let mut ids = Vec::from_iter(ids.filter(|id| *id >= first));
    let last = if ids.len() > count {
        *ids.select_nth_unstable(count).1
    } else {
        [u8::MAX; 16]
    };
    first..=last
}

/// Returns the conversations of [`ids_of_step`], in order.
pub(crate) fn conversations_of_step(
    list: &InboxList,
    first: [u8; 16],
    count: usize,
) -> Vec<ListedConversation> {
    let ids = ids_of_step(list.ids().map(|id| id.0), first, count);
    let selected = list.select(&mut |key| ids.contains(&key.conversation.0));
    let mut conversations = Vec::from_iter(selected.into_iter().map(|(_, listed)| listed));
    conversations.sort_by_key(|listed| listed.conversation.0);
    conversations
}

impl Service {
    /// Erases some of the messages that an account has sent to others since `seconds` before the first step.
    /// Returns their number, and the position of the next step. Safe to repeat.
    #[crate::boxed]
    pub async fn erase_recent_messages(
        &self,
        account: &AccountId,
        seconds: u32,
        from: Position,
    ) -> Result<(usize, Option<Position>), Error> {
        self.accounts.require(account).await?;
        let databases = &self.runtime.databases;
        let since_ms = from.begun_ms - i64::from(seconds) * 1_000;
        // A long list is cached, so only the first step on this node reads it.
        let (list, _) = self.runtime.current_list(account).await?;
        // Each conversation takes at least one page.
        let conversations = conversations_of_step(&list, from.conversation, STEP_PAGES);
        let deadline = Instant::now() + STEP_TIME;
        let mut erased = 0_usize;
        let mut pages = 0_usize;
        let mut bytes = 0_usize;
        for listed in conversations {
            let conversation = listed.conversation.0;
            let mut up_to = from.up_to.filter(|_| conversation == from.conversation);
            loop {
                let is_spent = erased >= STEP_MESSAGES || pages >= STEP_PAGES || bytes >= STEP_BYTES;
                if is_spent || Instant::now() > deadline {
                    return Ok((
                        erased,
                        Some(Position {
                            conversation,
                            up_to,
                            ..from
                        }),
                    ));
                }
                let page = databases
                    .history(&listed.conversation, up_to, None, PAGE_MESSAGES)
                    .await?;
                pages += 1;
                bytes += page.iter().map(|entry| entry.body.len()).sum::<usize>();
                let (own, next) = select(page, account, since_ms);
                erased += self.erase_listed(account, &listed, &own).await?;
                up_to = next;
                if up_to.is_none() {
                    break;
                }
            }
        }
        Ok((erased, None))
    }

    /// Deletes messages unless they are notes to self or belong to another tenant, and returns how many it
    /// deleted.
    #[crate::boxed]
    async fn erase_listed(
        &self,
        account: &AccountId,
        listed: &ListedConversation,
        mids: &[Mid],
    ) -> Result<usize, Error> {
        let chat = match &listed.what {
            Listed::Direct(peer) if peer == account => return Ok(0),
            Listed::Direct(peer) => Chat::Peer(peer.clone()),
            Listed::Room(room) => Chat::Room(room.clone()),
        };
        if mids.is_empty() || !self.access.exists_for(account, &chat).await? {
            return Ok(0);
        }
        let mut erased = 0;
        for batch in mids.chunks(DELETIONS_AT_ONCE) {
            let deletions = Vec::from_iter(batch.iter().map(|mid| self.delete_message(account, &chat, *mid)));
            for outcome in join_all(deletions).await {
                match outcome {
                    Ok(_) => erased += 1,
                    // The message or its room is gone already.
                    Err(
                        Error::Rule(Refusal::NoSuchMessage | Refusal::NoSuchRoom | Refusal::Cancelled)
                        | Error::NoSuchRoom(_),
                    ) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(erased)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn step_includes_the_conversation_at_which_the_next_begins() {
        let step = |first: u8| ids_of_step((0..120_u8).rev().map(|id| [id; 16]), [first; 16], STEP_PAGES);
        assert_eq!(step(0), [0; 16]..=[50; 16]);
        assert_eq!(step(69), [69; 16]..=[119; 16]);
        assert_eq!(step(70), [70; 16]..=[u8::MAX; 16]);
    }
}
