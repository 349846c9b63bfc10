//! Decides which missed messages may wake an account that has muted their conversation or cleared its
//! history, and which of the backend's messages may.

use super::positions::{self, Positions, member};
use crate::content::mentions::mentioned_by;
use std::collections::btree_map::Entry as Slot;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use tim_catalogue::Report;
use tim_core::conversation::{Entry, Window, Windows};
use tim_core::id::{AccountId, ConversationId, Mid, Seq};
use tim_core::inbox::{HistoryRange, Mentioned, Visibility};
use tim_core::push::{MessageRef, Notice};
use tim_node_runtime::Runtime;
use tim_store::push::DeviceId;

/// The pages, and the messages per page, that are examined per conversation and check.
const PAGES_MAX: usize = 4;
const PAGE_MESSAGES: u32 = 500;

/// The messages `(after, until]` of one sender, or of all.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Span {
    sender: Option<AccountId>,
    after: Seq,
    until: Seq,
}

impl Span {
    /// Returns the messages that a notice stands for.
    pub(super) fn of(notice: &Notice, checked: Option<Seq>) -> Self {
        let until = notice.message.seq;
        Self {
            sender: Some(notice.sender.clone()),
            after: checked.unwrap_or(Seq(until.0.saturating_sub(1))),
            until,
        }
    }

    /// Returns a message and all later ones.
    pub(super) fn since(message: MessageRef) -> Self {
        Self {
            sender: None,
            after: Seq(message.seq.0.saturating_sub(1)),
            until: Seq(u64::MAX),
        }
    }

    fn includes(&self, message: &Message) -> bool {
        let is_sender = self
            .sender
            .as_ref()
            .is_none_or(|sender| *sender == message.header.sender);
        is_sender && self.after < message.seq && message.seq <= self.until
    }
}

/// A device that has missed `message`, and the messages that may wake it in its place.
pub(super) struct Wake<'a> {
    pub(super) device: &'a DeviceId,
    pub(super) message: MessageRef,
    pub(super) spans: &'a [Span],
}

/// The fields of a stored message that the decision needs.
struct Message {
    seq: Seq,
    mid: Mid,
    /// The entry without its content.
    header: Entry,
    mentioned: Option<Mentioned>,
}

/// Finds the blocks that stop a mention, with one query per conversation and sender.
#[derive(Default)]
struct Blocks {
    /// The accounts that have muted each conversation.
    muted: BTreeMap<ConversationId, BTreeSet<AccountId>>,
    /// Those of them that have blocked a sender.
    blockers: BTreeMap<(ConversationId, AccountId), HashSet<AccountId>>,
}

impl Blocks {
    async fn stops(
        &mut self,
        runtime: &Runtime,
        conversation: ConversationId,
        sender: &AccountId,
        account: &AccountId,
    ) -> Result<bool, Report> {
        let key = (conversation, sender.clone());
        if let Some(blockers) = self.blockers.get(&key) {
            return Ok(blockers.contains(account));
        }
        let muted: Vec<AccountId> = self
            .muted
            .get(&conversation)
            .into_iter()
            .flatten()
            .cloned()
            .collect();
        let blockers = runtime.databases.blockers_of(sender, &muted).await?;
        let stops = blockers.contains(account);
        self.blockers.insert(key, blockers);
        Ok(stops)
    }
}

/// Returns for each wake the message that justifies it: one that is not cleared and, in a muted conversation,
/// mentions the account and is not from an account that it has blocked. Messages are read only for an account
/// that has muted or cleared, or if the backend has posted, and once per conversation.
#[crate::boxed]
pub(super) async fn reasons(
    runtime: &Runtime,
    positions: &Positions<'_>,
    wakes: &[Wake<'_>],
) -> Result<Vec<Option<MessageRef>>, Report> {
    let members = wakes.iter().map(|wake| member(wake.device, wake.message));
    let states = positions::states(runtime, members.collect()).await?;
    let mut read = BTreeMap::new();
    let mut reasons = Vec::with_capacity(wakes.len());
    let mut blocks = Blocks::default();
    for wake in wakes {
        let state = states.get(&member(wake.device, wake.message));
        if state.is_some_and(|state| state.muted.is_set) {
            let muted = blocks.muted.entry(wake.message.conversation).or_default();
            muted.insert(wake.device.account.clone());
        }
    }
    for &Wake {
        device,
        message,
        spans,
    } in wakes
    {
        let state = states.get(&member(device, message)).copied().unwrap_or_default();
        // A notice of the backend may stand for silent messages, and for those to other members.
        let is_of_backend = |span: &Span| span.sender.as_ref().is_some_and(AccountId::is_reserved);
        let may_silence = state.muted.is_set || message.seq <= state.cleared.last_seq();
        if !may_silence && !spans.iter().any(is_of_backend) {
            reasons.push(Some(message));
            continue;
        }
        let conversation = message.conversation;
        let messages = match read.entry((conversation, spans)) {
            Slot::Occupied(slot) => slot.into_mut(),
            Slot::Vacant(slot) => slot.insert(messages_in(runtime, &conversation, spans).await?),
        };
        let mut reason = None;
        for one in messages.iter().rev() {
            let account = &device.account;
            let seq = one.seq;
            let candidate = MessageRef { conversation, seq };
            let sender = &one.header.sender;
            if sender == account
                || !one.header.notifies(account)
                || state.cleared.contains(one.mid)
                || positions.has_passed(device, candidate)
            {
                continue;
            }
            let is_mention = one
                .mentioned
                .as_ref()
                .is_some_and(|mentioned| mentioned.includes(account));
            if !state.muted.is_set
                || (is_mention && !blocks.stops(runtime, conversation, sender, account).await?)
            {
                reason = Some(candidate);
                break;
            }
        }
        reasons.push(reason);
    }
    Ok(reasons)
}

/// Returns the messages in `spans`, oldest first.
async fn messages_in(
    runtime: &Runtime,
    conversation: &ConversationId,
    spans: &[Span],
) -> Result<Vec<Message>, Report> {
    let window = Window {
        after: spans.iter().map(|span| span.after).min().unwrap_or_default(),
        until: spans.iter().map(|span| span.until).max(),
    };
    let visibility = Visibility::within(Some(Windows::from_stored(vec![window])));
    let mut messages = Vec::new();
    let mut after = Mid(0);
    for _ in 0..PAGES_MAX {
        let databases = &runtime.databases;
        let range = HistoryRange::After(after);
        let page = databases.visible_history(conversation, &visibility, range, PAGE_MESSAGES, usize::MAX);
        let (entries, is_cut) = page.await?;
        for entry in entries {
            after = entry.mid();
            messages.push(Message {
                seq: entry.seq,
                mid: entry.mid(),
                mentioned: mentioned_by(&entry),
                header: entry.erased(),
            });
        }
        if !is_cut {
            break;
        }
    }
    messages.retain(|message| spans.iter().any(|span| span.includes(message)));
    Ok(messages)
}
