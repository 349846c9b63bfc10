//! One conversation's state machine, without I/O or a clock. It merges history, live changes, streamed text
//! and the outbox.
//!
//! `node/clients/vectors/timeline.json` holds it and the TypeScript SDK to the same behaviour.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use tim_client::encryption::e2ee;

use crate::store::files::LocalFile;
use crate::{Error, Item, ItemState, Protection, Reaction, Result};

/// The open end of a range of `mid` values.
pub(crate) const END: i64 = i64::MAX;
/// From here on, a `mid` is a clock. A rewind does not repeat it, but another cluster can choose the same
/// one.
pub(crate) const REPLICATED_MID_MIN: i64 = 1 << 32;
/// With more changes during one request, its page is ignored and requested again.
const LOG_MAX: usize = 1000;

/// The stored messages of one conversation, by `mid`.
pub(crate) trait Messages {
    /// Returns the newest `limit` messages of a range, oldest first.
    fn range(&self, mids: RangeInclusive<i64>, limit: usize) -> Result<Vec<Item>>;
    fn put(&mut self, mid: i64, item: &Item) -> Result<()>;
    fn remove(&mut self, mids: RangeInclusive<i64>) -> Result<()>;

    fn get(&self, mid: i64) -> Result<Option<Item>> {
        Ok(self.range(mid..=mid, 1)?.pop())
    }
}

impl Messages for BTreeMap<i64, Item> {
    fn range(&self, mids: RangeInclusive<i64>, limit: usize) -> Result<Vec<Item>> {
        let newest = self
            .iter()
            .rev()
            .filter(|(mid, _)| mids.contains(mid))
            .take(limit);
        let mut items: Vec<Item> = newest.map(|(_, item)| item.clone()).collect();
        items.reverse();
        Ok(items)
    }

    fn put(&mut self, mid: i64, item: &Item) -> Result<()> {
        self.insert(mid, item.clone());
        Ok(())
    }

    fn remove(&mut self, mids: RangeInclusive<i64>) -> Result<()> {
        self.retain(|mid, _| !mids.contains(mid));
        Ok(())
    }
}

/// A message that the server has stored.
#[derive(Debug, Clone)]
pub(crate) struct Message {
    pub(crate) mid: i64,
    pub(crate) item: Item,
    /// It has a `mid`, but is not shown.
    pub(crate) is_hidden: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Page {
    pub(crate) before: Option<i64>,
    pub(crate) after: Option<i64>,
    pub(crate) more: bool,
    pub(crate) messages: Vec<Message>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    #[default]
    Message,
    Edit(i64),
    React(i64),
    Revoke(i64),
}

impl Action {
    pub(crate) const fn target(self) -> Option<i64> {
        match self {
            Self::Message => None,
            Self::Edit(mid) | Self::React(mid) | Self::Revoke(mid) => Some(mid),
        }
    }
}

/// An entry of the outbox.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Unsent {
    /// Its place in the queue.
    pub(crate) number: i64,
    pub(crate) action: Action,
    pub(crate) item: Item,
    /// A failed entry is shown after this `mid`.
    pub(crate) anchor: Option<i64>,
    /// The file to upload.
    pub(crate) file: Option<LocalFile>,
    /// Version 0.4.0 queued the path of the original instead.
    pub(crate) path: Option<String>,
    pub(crate) reservation: Option<Reservation>,
    /// Whether an edit replaces the data and the keys too.
    pub(crate) replaces_content: bool,
    /// Whether it replaces the mentions that an earlier edit has added.
    pub(crate) replaces_mentions: bool,
    /// It was queued in an encrypted conversation.
    pub(crate) must_encrypt: bool,
    /// Set before it is first sent. From then on, the server may have it.
    pub(crate) attempt: Option<Attempt>,
}

/// An upload that has begun, and continues on the next connection.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) is_encrypted: bool,
    pub(crate) id: String,
    pub(crate) path: String,
    pub(crate) size: i64,
    pub(crate) resumable: Option<bool>,
}

/// The choices that a resend must repeat, because the server recognises a duplicate by its content.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Attempt {
    pub(crate) is_encrypted: bool,
    pub(crate) reply_to: Option<i64>,
    pub(crate) upload: Option<String>,
    pub(crate) file_key: Option<e2ee::Attachment>,
    /// A message that is stored in this attempt is newer than this `mid`.
    pub(crate) after: i64,
}

#[derive(Debug, Clone)]
pub(crate) enum Input {
    Message(Message),
    /// The new content of a message, with the time of the edit.
    Edit(i64, Item),
    Reaction {
        mid: i64,
        reaction: Reaction,
        is_own: bool,
    },
    Erase(i64),
    /// A request starts, whose response may predate the following changes.
    Request,
    Page(Page),
    /// Ends a request that returns no page, and applies the changes since its start again.
    Replay,
    /// The messages after this `mid` must be compared with the server's history again.
    Stale(i64),
    /// The messages up to this `mid` are cleared or have expired.
    Floor(i64),
    Reset,
    Rewind,
    Queue(Box<Unsent>),
    Fail(i64, Error),
    Cancel(i64),
    Grow(Item),
    Discard(String, i64),
}

#[derive(Debug, Clone)]
pub(crate) struct TimelineState {
    /// In queue order.
    pub(crate) unsent: Vec<Unsent>,
    pub(crate) growing: Vec<Item>,
    /// The sorted, inclusive ranges that no page has verified.
    pub(crate) gaps: Vec<(i64, i64)>,
    pub(crate) floor: i64,
    /// The highest `mid` seen.
    pub(crate) newest: i64,
    /// The messages whose counts of reactions must be fetched again.
    pub(crate) outdated_counts: BTreeSet<i64>,
    log: Option<Vec<Input>>,
}

impl Default for TimelineState {
    fn default() -> Self {
        Self {
            unsent: Vec::new(),
            growing: Vec::new(),
            gaps: vec![(1, END)],
            floor: 0,
            newest: 0,
            outdated_counts: BTreeSet::new(),
            log: None,
        }
    }
}

impl TimelineState {
    pub(crate) fn apply(&mut self, stored: &mut impl Messages, input: Input) -> Result<()> {
        if let Input::Message(_) | Input::Edit(..) | Input::Reaction { .. } | Input::Erase(_) = input {
            self.log.take_if(|log| log.len() >= LOG_MAX);
            if let Some(log) = &mut self.log {
                log.push(input.clone());
            }
        }
        match input {
            Input::Message(message) => {
                self.check_reuse(stored, &message)?;
                self.add(stored, &message, false)?;
            }
            Input::Edit(mid, new) => change(stored, mid, |item| edit(item, new))?,
            Input::Reaction {
                mid,
                reaction,
                is_own,
            } => change(stored, mid, |item| {
                // The counts may include this reaction, or the one that it replaces. They never include the
                // account's own.
                let is_listed = item
                    .reactions
                    .iter()
                    .any(|known| known.account == reaction.account);
                if is_own || is_listed || item.more_reactions.is_empty() {
                    react(item, reaction);
                } else {
                    self.outdated_counts.insert(mid);
                }
            })?,
            Input::Erase(mid) => change(stored, mid, erase)?,
            Input::Request => self.log = Some(Vec::new()),
            Input::Page(page) if self.log.is_some() => self.merge(stored, page)?,
            Input::Page(_) => {}
            Input::Replay => {
                let log = self.log.take().unwrap_or_default();
                log.into_iter().try_for_each(|input| self.apply(stored, input))?;
            }
            Input::Stale(after) => self.distrust(after.saturating_add(1)),
            Input::Floor(mid) => {
                self.floor = self.floor.max(mid);
                stored.remove(1..=self.floor)?;
                self.verify(1, self.floor);
            }
            Input::Reset => {
                stored.remove(1..=END)?;
                self.distrust(1);
            }
            Input::Rewind => {
                self.floor = 0;
                self.drop_from(stored, 1)?;
            }
            Input::Queue(unsent) => self.queue(*unsent),
            Input::Fail(id, error) => {
                if let Some(unsent) = self.unsent.iter_mut().find(|unsent| unsent.item.id == id) {
                    let reason = error.to_string();
                    unsent.item.failure_code = Some(error.failure_code().to_owned());
                    unsent.item.retry_after_millis = error.retry_after_millis();
                    unsent.item.state = ItemState::Failed { reason };
                    unsent.anchor = Some(self.newest);
                }
            }
            Input::Cancel(id) => self.unsent.retain(|unsent| unsent.item.id != id),
            Input::Grow(item) => match self.growing.iter_mut().find(|shown| is_same(shown, &item)) {
                Some(shown) => shown.text = item.text,
                None => self.growing.push(item),
            },
            Input::Discard(sender, id) => self.growing.retain(|item| item.sender != sender || item.id != id),
        }
        Ok(())
    }

    /// Returns the items to show for these stored messages. Queued changes are shown as if the server had
    /// accepted them.
    pub(crate) fn items(&self, mut items: Vec<Item>) -> Vec<Item> {
        let mut last = self.growing.clone();
        for unsent in &self.unsent {
            let item = &unsent.item;
            let is_queued = unsent.item.state == ItemState::Sending;
            let Some(mid) = unsent.action.target().filter(|_| is_queued) else {
                let shown = if unsent.anchor.is_some() {
                    &mut items
                } else {
                    &mut last
                };
                shown.push(item.clone());
                continue;
            };
            let is_target = |shown: &&mut Item| shown.mid == Some(mid) && shown.state == ItemState::Sent;
            match (items.iter_mut().find(is_target), unsent.action) {
                (Some(target), Action::Edit(_)) => {
                    target.text = item.text.clone();
                    target.edited_at = Some(item.timestamp);
                    if unsent.replaces_mentions {
                        target.added_mentions.clone_from(&item.added_mentions);
                    }
                    if unsent.replaces_content {
                        target.data = item.data.clone();
                        target.extend = item.extend.clone();
                    }
                }
                (Some(target), Action::React(_)) => {
                    target
                        .reactions
                        .retain(|reaction| reaction.account != item.sender);
                    react(target, reaction_of(item));
                }
                (Some(target), _) => erase(target),
                (None, _) => {}
            }
        }
        let anchor = |item: &Item| {
            self.unsent
                .iter()
                .find(|unsent| is_same(&unsent.item, item))?
                .anchor
        };
        items.sort_by_cached_key(|item| (item.mid.or_else(|| anchor(item)), item.mid.is_none()));
        for item in &mut items {
            item.reactions.retain(|reaction| !reaction.text.is_empty());
        }
        items.extend(last);
        items
    }

    /// Ends the streamed messages, and marks all stored ones as stale.
    pub(crate) fn disconnected(&mut self) {
        self.growing.clear();
        self.distrust(1);
    }

    /// Drops a range of messages to save memory. A timeline that shows it later fetches it again.
    pub(crate) fn forget(&mut self, stored: &mut impl Messages, start: i64, end: i64) -> Result<()> {
        stored.remove(start..=end)?;
        self.outdated_counts.retain(|mid| !(start..=end).contains(mid));
        self.verify(start, end);
        self.gaps.push((start, end));
        self.gaps.sort_unstable();
        Ok(())
    }

    fn queue(&mut self, mut unsent: Unsent) {
        unsent.number = self.unsent.last().map_or(0, |last| last.number + 1);
        unsent.item.state = ItemState::Sending;
        unsent.anchor = None;
        unsent.item.failure_code = None;
        unsent.item.retry_after_millis = None;
        self.unsent.retain(|queued| !is_same(&queued.item, &unsent.item));
        self.unsent.push(unsent);
    }

    fn add(&mut self, stored: &mut impl Messages, message: &Message, replaces: bool) -> Result<()> {
        let Message { mid, item, is_hidden } = message;
        self.newest = self.newest.max(*mid);
        self.growing.retain(|growing| !is_same(growing, item));
        self.unsent.retain(|unsent| !is_same(&unsent.item, item));
        // This includes an erased message: a rewind can undo an erasure that is delivered after it.
        let is_outdated = |known: Item| replaces && known != *item;
        if !is_hidden && *mid > self.floor && stored.get(*mid)?.is_none_or(is_outdated) {
            stored.put(*mid, item)?;
        }
        Ok(())
    }

    /// A page is authoritative for its range, except for the changes that have arrived since it was
    /// requested.
    fn merge(&mut self, stored: &mut impl Messages, mut page: Page) -> Result<()> {
        let log = self.log.take();
        let mut mids = HashSet::new();
        page.messages.retain(|message| mids.insert(message.mid));
        for message in &page.messages {
            self.check_reuse(stored, message)?;
        }
        let lowest = mids.iter().min().copied();
        let highest = mids.iter().max().copied();
        let end = page.before.map_or(END, |before| before.saturating_sub(1));
        let range = match (page.after.map(|after| after.saturating_add(1)), page.more) {
            (Some(start), true) => highest.map(|highest| (start, highest)),
            (Some(start), false) => Some((start, END)),
            (None, true) => lowest.map(|lowest| (lowest, end)),
            (None, false) => Some((1, end)),
        };
        if let Some((start, end)) = range {
            let is_shown = |mid| {
                page.messages
                    .iter()
                    .any(|message| message.mid == mid && !message.is_hidden)
            };
            for item in stored.range(start..=end, usize::MAX)? {
                if let Some(mid) = item
                    .mid
                    .filter(|mid| item.state == ItemState::Sent && !is_shown(*mid))
                {
                    stored.remove(mid..=mid)?;
                }
            }
            self.verify(start, end);
            self.outdated_counts.retain(|mid| !(start..=end).contains(mid));
        }
        for message in &page.messages {
            let is_covered = range.is_some_and(|(start, end)| (start..=end).contains(&message.mid));
            self.add(stored, message, is_covered)?;
        }
        self.log = log;
        self.apply(stored, Input::Replay)
    }

    /// A reused `mid` shows a rewind that is not announced yet.
    fn check_reuse(&mut self, stored: &mut impl Messages, message: &Message) -> Result<()> {
        let known = stored.get(message.mid)?;
        if message.mid < REPLICATED_MID_MIN && known.is_some_and(|known| !is_same(&known, &message.item)) {
            self.drop_from(stored, message.mid)?;
        }
        Ok(())
    }

    /// Drops the messages from `lost` on, and every reference to them.
    fn drop_from(&mut self, stored: &mut impl Messages, lost: i64) -> Result<()> {
        stored.remove(lost..=END)?;
        self.distrust(lost);
        self.newest = self.newest.min(lost - 1);
        for unsent in &mut self.unsent {
            unsent.item.reply_to.take_if(|mid| *mid >= lost);
            unsent.anchor.take_if(|mid| *mid >= lost);
            if unsent.action.target().is_some_and(|mid| mid >= lost) {
                // Its target may now be another message. The text of an edit stays for the user.
                let reason = "the server may have lost the message that this change refers to".to_owned();
                unsent.item.state = ItemState::Failed { reason };
                unsent.item.edit_of = None;
                unsent.item.failure_code = Some("targetLost".to_owned());
                if let Action::Edit(_) = unsent.action {
                    unsent.action = Action::Message;
                    unsent.attempt = None;
                }
            }
        }
        Ok(())
    }

    /// Adds everything from `start` on to the gaps, and invalidates the request in flight.
    fn distrust(&mut self, start: i64) {
        let start = start.max(self.floor.saturating_add(1));
        self.verify(start, END);
        let adjacent = self.gaps.pop_if(|(_, end)| *end == start - 1);
        self.gaps.push((adjacent.map_or(start, |(start, _)| start), END));
        self.log = None;
    }

    /// Removes a range from the gaps.
    fn verify(&mut self, start: i64, end: i64) {
        if start > end {
            return;
        }
        let parts = self.gaps.iter().flat_map(|&(low, high)| {
            let above = end.checked_add(1).map(|next| (low.max(next), high));
            [Some((low, high.min(start.saturating_sub(1)))), above]
        });
        self.gaps = parts.flatten().filter(|(low, high)| low <= high).collect();
    }
}

pub(crate) fn is_same(one: &Item, other: &Item) -> bool {
    one.id == other.id && one.sender == other.sender
}

fn change(stored: &mut impl Messages, mid: i64, change: impl FnOnce(&mut Item)) -> Result<()> {
    let Some(known) = stored.get(mid)?.filter(|item| item.state == ItemState::Sent) else {
        return Ok(());
    };
    let mut item = known.clone();
    change(&mut item);
    if item == known {
        Ok(())
    } else {
        stored.put(mid, &item)
    }
}

fn edit(item: &mut Item, new: Item) {
    if new.sender != item.sender || item.edited_at.is_some_and(|edited| new.timestamp < edited) {
        return;
    }
    // Nothing authenticates the other parts of a plain message.
    if new.protection != Protection::Plain {
        item.attachment = new.attachment;
        item.reply_to = new.reply_to;
        item.mentions = new.mentions;
    }
    item.added_mentions = new.added_mentions;
    item.call = new.call;
    item.data = new.data;
    item.extend = new.extend;
    item.text = new.text;
    item.edited_at = Some(new.timestamp);
    item.protection = new.protection;
    item.is_incomplete = false;
    item.is_forwarded = false;
}

/// A removed reaction stays with an empty text, so that an older one cannot return.
fn react(item: &mut Item, reaction: Reaction) {
    match item
        .reactions
        .binary_search_by(|known| known.account.cmp(&reaction.account))
    {
        Ok(index) if item.reactions[index].timestamp > reaction.timestamp => {}
        Ok(index) => item.reactions[index] = reaction,
        Err(index) => item.reactions.insert(index, reaction),
    }
}

pub(crate) fn reaction_of(item: &Item) -> Reaction {
    Reaction {
        account: item.sender.clone(),
        text: item.text.clone().unwrap_or_default(),
        timestamp: item.timestamp,
    }
}

fn erase(item: &mut Item) {
    *item = Item {
        sender: std::mem::take(&mut item.sender),
        id: item.id,
        mid: item.mid,
        timestamp: item.timestamp,
        state: ItemState::Erased,
        is_backend: item.is_backend,
        ..Item::default()
    };
}
