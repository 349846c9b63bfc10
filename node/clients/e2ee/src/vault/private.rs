//! Private contacts in the vault.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::ContactName;
use crate::crypto;
use crate::encoding::{Key, from_json, to_json_text};
use crate::private::mailbox::{Inbox, Outbox};

const PREFIX: &str = "tim.private.v1 ";
const INBOXES_MAX: usize = 4;

/// The vault's `readers`. Private contacts are stored among them, because older clients drop unknown fields
/// but keep every reader.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "BTreeMap<Key, String>", into = "BTreeMap<Key, String>")]
pub(crate) struct Readers {
    /// Pickles by fallback key.
    pub pickles: BTreeMap<Key, String>,
    /// Private contacts by ID.
    pub pairings: BTreeMap<String, Pairing>,
}

impl Readers {
    pub(crate) fn add(&mut self, pairing: &Pairing) {
        self.pairings
            .entry(pairing.id.clone())
            .or_insert_with(|| pairing.clone())
            .merge(pairing);
    }
}

impl From<BTreeMap<Key, String>> for Readers {
    fn from(stored: BTreeMap<Key, String>) -> Self {
        let mut readers = Self::default();
        for (key, text) in stored {
            let json = text.strip_prefix(PREFIX);
            match json.and_then(|json| from_json(json.as_bytes())) {
                Some(pairing) => readers.add(&pairing),
                None => drop(readers.pickles.insert(key, text)),
            }
        }
        readers
    }
}

/// Each version of a contact has its own key, because an older client never replaces a reader.
impl From<Readers> for BTreeMap<Key, String> {
    fn from(readers: Readers) -> Self {
        let mut stored = readers.pickles;
        for pairing in readers.pairings.values() {
            let text = format!("{PREFIX}{}", to_json_text(pairing));
            stored.insert(crypto::sha256(text.as_bytes()), text);
        }
        stored
    }
}

/// What an account's devices share about one private contact.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Pairing {
    pub id: String,
    /// The ID of the invitation's mailbox, which both sides sign with every entry.
    pub pair: Key,
    /// The own identity, and its generation when the contact first learned of it.
    pub master: Key,
    pub generation: u64,
    pub guest: bool,
    /// A guest's seed of the invitation's write key, to repeat an acceptance that a rewind has lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub invitation: Option<Key>,
    /// When the invitation expires.
    pub expires_ms: u64,
    pub name: ContactName,
    /// Oldest first.
    pub inboxes: Vec<Inbox>,
    pub peer: Option<Peer>,
    pub ended: bool,
    pub blocked: bool,
}

/// The contact's keys and mailbox. Of two with the same master, the greater one is newer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Peer {
    pub generation: u64,
    pub outbox: Outbox,
    pub master: Key,
    pub account: String,
    pub reader: crypto::Address,
    /// Its most recently removed devices.
    #[serde(default)]
    pub removed: Vec<Key>,
}

impl Pairing {
    /// The first character of the IDs of this side's messages.
    pub(crate) const fn side(&self) -> char {
        if self.guest { 'b' } else { 'a' }
    }

    pub(crate) fn is_current(&self, inbox: &Inbox) -> bool {
        self.inboxes.last().is_some_and(|last| last.id == inbox.id)
    }

    pub(crate) fn revision(&self) -> u64 {
        self.inboxes.last().map_or(0, |inbox| inbox.revision)
    }

    pub(crate) fn add_inbox(&mut self, inbox: &Inbox) {
        if let Some(known) = self.inboxes.iter_mut().find(|known| known.id == inbox.id) {
            known.writer = known.writer.max(inbox.writer);
            known.deleted |= inbox.deleted;
            known.token = known.token.take().or_else(|| inbox.token.clone());
            return;
        }
        let older = |known: &Inbox| (known.revision, known.id) < (inbox.revision, inbox.id);
        self.inboxes
            .insert(self.inboxes.partition_point(older), inbox.clone());
        self.inboxes
            .drain(..self.inboxes.len().saturating_sub(INBOXES_MAX));
    }

    /// A second identity ends the contact, because devices could otherwise disagree about who the guest is.
    pub(crate) fn add_peer(&mut self, peer: &Peer) {
        match &self.peer {
            Some(known) if known.master != peer.master => self.ended = true,
            Some(known) if known >= peer => {}
            _ => self.peer = Some(peer.clone()),
        }
    }

    /// Keeps only what is needed to delete the mailboxes.
    pub(crate) fn block(&mut self) {
        self.inboxes.iter_mut().for_each(|inbox| inbox.token = None);
        *self = Self {
            id: std::mem::take(&mut self.id),
            inboxes: std::mem::take(&mut self.inboxes),
            ended: true,
            blocked: true,
            ..Self::default()
        };
    }

    fn merge(&mut self, other: &Self) {
        other.inboxes.iter().for_each(|inbox| self.add_inbox(inbox));
        if self.blocked || other.blocked {
            return self.block();
        }
        self.ended |= other.ended;
        self.invitation = self.invitation.or(other.invitation);
        if let Some(peer) = &other.peer {
            self.add_peer(peer);
        }
        if self.name < other.name {
            self.name.clone_from(&other.name);
        }
    }
}
