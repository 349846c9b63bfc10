//! The messages of one private contact. The result does not depend on the order or repetition of entries.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};

use crate::encoding::to_json;

/// Leaves room for the envelope in the largest entry.
const TEXT_BYTES_MAX: usize = 12_000;
/// Keeps numbers exact in JavaScript, and times within its range.
const NUMBER_MAX: u64 = 1 << 52;
/// A side and 15 hexadecimal digits. A reaction's ID is a side and the ID of its message.
pub(crate) const ID_LENGTH: usize = 16;
/// About the size of an item's other fields.
const ITEM_BYTES: usize = 128;

/// A message with a private contact, in its current version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Message {
    /// Its ID, which is the same on both sides.
    pub id: String,
    /// Whether this account sent it.
    pub own: bool,
    /// When it was written, in Unix milliseconds on the sender's clock.
    pub sent_ms: u64,
    /// Messages are sorted by this number, and then by ID.
    pub order: u64,
    /// The text, which is empty after a revocation.
    pub text: String,
    /// The ID of the quoted message.
    pub reply_to: Option<String>,
    /// Whether its sender has changed the text.
    pub edited: bool,
    /// Whether its sender has revoked it.
    pub revoked: bool,
    /// Whether this version has yet to reach the contact's mailbox.
    pub pending: bool,
    /// Whether it comes from a device that was known to be removed when it was read.
    pub retired: bool,
    /// This account's reaction.
    pub own_reaction: Option<String>,
    /// The contact's reaction.
    pub contact_reaction: Option<String>,
}

/// One complete version of a message or reaction.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Item {
    pub id: String,
    pub order: u64,
    pub sent_ms: u64,
    pub revision: u64,
    pub text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reply_to: Option<String>,
    #[serde(skip_serializing_if = "Not::not")]
    pub revoked: bool,
    /// Set by the reader.
    #[serde(skip_serializing_if = "Not::not")]
    pub retired: bool,
}

pub(crate) fn fits(text: &str) -> bool {
    to_json(&text).len() <= TEXT_BYTES_MAX + 2
}

fn is_id(id: &str, length: usize) -> bool {
    id.len() == length && id.bytes().all(|byte| byte.is_ascii_hexdigit())
}

impl Item {
    /// Returns its own ID, or that of the message that it reacts to.
    pub(crate) fn message_id(&self) -> &str {
        let start = self.id.len().saturating_sub(ID_LENGTH);
        self.id.get(start..).unwrap_or_default()
    }

    pub(crate) fn is_valid(&self) -> bool {
        (is_id(&self.id, ID_LENGTH) || is_id(&self.id, ID_LENGTH + 1))
            && self.reply_to.as_ref().is_none_or(|id| is_id(id, ID_LENGTH))
            && self.order.max(self.sent_ms).max(self.revision) <= NUMBER_MAX
            && fits(&self.text)
    }

    /// A removed device cannot change what a current one wrote, and no text changes without becoming an edit.
    fn rank(&self) -> (bool, bool, u64, Option<&str>) {
        let text = (self.revision > 0).then_some(self.text.as_str());
        (!self.retired, self.revoked, self.revision, text)
    }

    const fn bytes(&self) -> usize {
        ITEM_BYTES + self.text.len()
    }
}

/// Returns a number above `last`, which is the time unless another clock is ahead.
pub(crate) fn next(last: u64, now_ms: u64) -> u64 {
    last.saturating_add(1).max(now_ms).min(NUMBER_MAX)
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct History {
    items: BTreeMap<String, Item>,
    /// The highest `order` that was evicted. Unknown items up to it are replays.
    floor: u64,
}

impl History {
    pub(crate) fn get(&self, id: &str) -> Option<&Item> {
        self.items.get(id)
    }

    pub(crate) fn message(&self, id: &str) -> Option<&Item> {
        self.get(id).filter(|_| id.len() == ID_LENGTH)
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = &Item> {
        self.items.values().filter(|item| item.id.len() == ID_LENGTH)
    }

    pub(crate) fn next_order(&self, now_ms: u64) -> u64 {
        let orders = self.items.values().map(|item| item.order);
        next(orders.fold(self.floor, u64::max), now_ms)
    }

    /// Keeps `item` if it is new or outranks the known version.
    pub(crate) fn apply(&mut self, mut item: Item) -> bool {
        let is_newer = match self.items.get(&item.id) {
            Some(known) => item.rank() > known.rank(),
            None => item.order > self.floor,
        };
        if item.revoked {
            item.text.clear();
        }
        if is_newer {
            self.items.insert(item.id.clone(), item);
        }
        is_newer
    }

    pub(crate) fn bytes(&self) -> usize {
        self.items.values().map(Item::bytes).sum()
    }

    /// Evicts the oldest items until `bytes` are free, except those that `keep` names. Returns how many bytes
    /// it has freed.
    pub(crate) fn evict(&mut self, bytes: usize, keep: &dyn Fn(&str) -> bool) -> usize {
        let evictable = self.items.values().filter(|item| !keep(&item.id));
        let oldest = sorted(evictable).into_iter().map(|item| item.id.clone());
        let mut freed = 0;
        for id in oldest.collect::<Vec<_>>() {
            if freed < bytes
                && let Some(item) = self.items.remove(&id)
            {
                freed += item.bytes();
                self.floor = self.floor.max(item.order);
            }
        }
        freed
    }

    pub(crate) fn view(&self, item: &Item, side: char, pending: bool) -> Message {
        let reaction = |side: char| {
            let text = &self.get(&format!("{side}{}", item.id))?.text;
            (!text.is_empty() && !item.revoked).then(|| text.clone())
        };
        Message {
            id: item.id.clone(),
            own: item.id.starts_with(side),
            sent_ms: item.sent_ms,
            order: item.order,
            text: item.text.clone(),
            reply_to: item.reply_to.clone(),
            edited: item.revision > 0 && !item.revoked,
            revoked: item.revoked,
            pending,
            retired: item.retired,
            own_reaction: reaction(side),
            contact_reaction: reaction(other_side(side)),
        }
    }
}

pub(crate) const fn other_side(side: char) -> char {
    if side == 'a' { 'b' } else { 'a' }
}

pub(crate) fn sorted<'a>(items: impl Iterator<Item = &'a Item>) -> Vec<&'a Item> {
    let mut items: Vec<&Item> = items.collect();
    items.sort_unstable_by(by_order);
    items
}

pub(crate) fn by_order(left: &&Item, right: &&Item) -> std::cmp::Ordering {
    (left.order, &left.id).cmp(&(right.order, &right.id))
}
