//! What one device keeps about its private contacts, besides the vault.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Message;
use super::entry::Stamp;
use super::history::{History, Item};
use super::mailbox::{Entry, Inbox, Info};
use super::tokens::Spare;
use crate::encoding::{Bytes, Key};
use crate::vault::Pairing;

/// The state is saved as a whole, so this also bounds the cost of a save.
const HISTORY_BYTES_MAX: usize = 4 << 20;
const EVICTION_BYTES: usize = 64 << 10;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Local {
    pub spares: Vec<Spare>,
    /// By contact ID.
    pub drafts: BTreeMap<String, Draft>,
    pub conversations: BTreeMap<String, Conversation>,
}

/// An acceptance that the inviter's cluster has not confirmed. It stays out of the vault, because it may be
/// refused.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Draft {
    pub pairing: Pairing,
    /// The seed of the invitation's write key.
    pub writer: Key,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Conversation {
    pub history: History,
    /// By mailbox ID.
    pub cursors: BTreeMap<Key, Cursor>,
    /// The IDs of the items to put in the contact's mailbox, and then in the own one.
    pub undelivered: Vec<String>,
    pub uncopied: Vec<String>,
    /// The `order` of the last read message, and the highest one that the other devices were told.
    pub read: u64,
    pub read_copied: u64,
    pub incomplete: bool,
    /// The newest card that the contact has confirmed, and the last one that this device has sent.
    pub confirmed: Stamp,
    pub announced: Stamp,
    pub announced_ms: u64,
    /// The contact's mailbox, if it has been deleted.
    pub gone: Option<Key>,
    /// When to upload the changes to the vault.
    pub upload_ms: Option<u64>,
    /// Whether the invitation is known to have expired unused.
    pub unused: bool,
    /// When this device first tried to delete the mailboxes.
    pub closing_ms: Option<u64>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Cursor {
    pub position: Option<Bytes>,
    /// The position to trim to next, and what has been read since.
    mark: Option<Bytes>,
    bytes: u64,
    entries: u64,
    pub trim: Option<Bytes>,
    /// The newest own card in this mailbox.
    pub card: Stamp,
    /// Since when an entry has been waiting for a newer vault.
    pub stalled_ms: Option<u64>,
    /// Whether this replaced mailbox is no longer read.
    pub closed: bool,
}

impl Cursor {
    /// Leaves between one and two thirds of the mailbox's limits for the other devices.
    pub(crate) fn advance(&mut self, entry: Entry, info: &Info) {
        self.bytes += entry.data.0.len() as u64;
        self.entries += 1;
        if self.bytes >= info.bytes_max / 3 || self.entries >= info.entries_max / 3 {
            self.trim = self.mark.replace(entry.position.clone());
            self.bytes = 0;
            self.entries = 0;
        }
        self.position = Some(entry.position);
    }
}

impl Conversation {
    pub(crate) fn cursor(&mut self, inbox: &Inbox) -> &mut Cursor {
        self.cursors.entry(inbox.id).or_default()
    }

    /// Notes the mailboxes that were deleted, or dropped from the vault, before this device had finished with
    /// them.
    pub(crate) fn note_lost_inboxes(&mut self, pairing: &Pairing) {
        let inboxes = &pairing.inboxes;
        self.cursors
            .retain(|id, _| inboxes.iter().any(|inbox| inbox.id == *id));
        let is_unknown = |oldest: &Inbox| oldest.revision > 0 && !self.cursors.contains_key(&oldest.id);
        let is_open = |inbox: &Inbox| self.cursors.get(&inbox.id).is_none_or(|cursor| !cursor.closed);
        let is_lost = inboxes.first().is_some_and(is_unknown)
            || inboxes.iter().any(|inbox| inbox.deleted && is_open(inbox));
        self.incomplete |= is_lost && pairing.peer.is_some() && !pairing.ended;
    }

    pub(crate) fn is_queued(&self, id: &str) -> bool {
        self.undelivered
            .iter()
            .chain(&self.uncopied)
            .any(|queued| queued == id)
    }

    pub(crate) fn upload_by(&mut self, time_ms: u64) {
        self.upload_ms = Some(self.upload_ms.map_or(time_ms, |known| known.min(time_ms)));
    }

    pub(crate) fn view(&self, item: &Item, side: char) -> Message {
        self.history.view(item, side, self.undelivered.contains(&item.id))
    }

    /// Returns the mailboxes that this device reads, oldest first.
    pub(crate) fn inboxes<'a>(&self, pairing: &'a Pairing) -> Vec<&'a Inbox> {
        if pairing.blocked || (self.unused && pairing.peer.is_none()) {
            return Vec::new();
        }
        let is_read = |inbox: &&Inbox| {
            let is_closed = self.cursors.get(&inbox.id).is_some_and(|cursor| cursor.closed);
            (pairing.is_current(inbox) && !pairing.ended) || !(inbox.deleted || is_closed)
        };
        pairing.inboxes.iter().filter(is_read).collect()
    }

    pub(crate) fn is_reachable(&self, pairing: &Pairing) -> bool {
        let peer = pairing.peer.as_ref();
        peer.is_some_and(|peer| self.gone != Some(peer.outbox.id))
    }

    pub(crate) fn must_announce(&self, pairing: &Pairing, own: Stamp) -> bool {
        own > (pairing.generation, 0).max(self.confirmed).max(self.announced)
    }

    pub(crate) fn must_copy_card(&self, pairing: &Pairing, inbox: &Inbox, own: Stamp) -> bool {
        let copied = self.cursors.get(&inbox.id).map(|cursor| cursor.card);
        own > (pairing.generation, 0).max(copied.unwrap_or_default())
    }

    /// Whether anything waits to be put in a mailbox.
    pub(crate) fn must_send(&self, pairing: &Pairing, own: Stamp) -> bool {
        let must_deliver = !self.undelivered.is_empty() || self.must_announce(pairing, own);
        let lacks_card = |inbox: &&Inbox| self.must_copy_card(pairing, inbox, own);
        let must_copy = !self.uncopied.is_empty()
            || self.read > self.read_copied
            || self.inboxes(pairing).iter().any(lacks_card);
        (must_deliver && self.is_reachable(pairing)) || (must_copy && pairing.peer.is_some())
    }
}

impl Local {
    pub(crate) fn is_empty(&self) -> bool {
        self.spares.is_empty() && self.drafts.is_empty() && self.conversations.is_empty()
    }

    /// Evicts from the largest history, so that a contact that floods cannot displace a smaller one.
    pub(crate) fn limit_history(&mut self) {
        let conversations = self.conversations.values_mut();
        let mut sizes: Vec<_> = conversations.map(|it| (it.history.bytes(), it)).collect();
        while sizes.iter().map(|(bytes, _)| bytes).sum::<usize>() > HISTORY_BYTES_MAX {
            let Some((bytes, largest)) = sizes.iter_mut().max_by_key(|(bytes, _)| *bytes) else {
                return;
            };
            let queued = [largest.undelivered.as_slice(), &largest.uncopied].concat();
            let is_queued = |id: &str| queued.iter().any(|queued| queued == id);
            // With many contacts even the largest history is small, and must keep its newest messages.
            let wanted = EVICTION_BYTES.min(*bytes / 8);
            // The queues have a limit of their own.
            *bytes = match largest.history.evict(wanted, &is_queued) {
                0 => 0,
                freed => *bytes - freed,
            };
        }
    }
}
