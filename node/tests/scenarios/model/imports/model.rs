//! What history must and may hold. Only a message's time matters, not when it was stored.

use crate::model::action::{Chat, Marker, OPEN, User};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const FOUNDER: User = 0;
/// Is in every conversation, and has joined the room after the bot.
pub(super) const MEMBER: User = 1;
pub(super) const LATECOMER: User = 2;
/// A bot account with a webhook.
pub(super) const BOT: User = 3;

pub(super) const ROOM: Chat = Chat::Room(OPEN);
pub(super) const CHATS: [Chat; 3] = [Chat::Direct(FOUNDER, MEMBER), Chat::Direct(MEMBER, BOT), ROOM];

pub(super) const ENTRIES_MAX: usize = 6;
pub(super) const RETENTION_DAYS: i64 = 90;

/// A message, or the erasure of one.
#[derive(Debug, Clone, Copy)]
pub(super) struct Entry {
    pub(super) marker: Marker,
    pub(super) chat: Chat,
    pub(super) author: User,
    /// 0 unless it is imported.
    pub(super) age_days: i64,
}

impl Entry {
    /// Milliseconds since the start of the history. For live messages, only their order is right.
    pub(super) fn time(&self) -> i64 {
        self.marker as i64 - self.age_days * 86_400_000
    }

    pub(super) fn has_expired(&self) -> bool {
        self.age_days > RETENTION_DAYS
    }
}

#[derive(Default)]
pub(super) struct Model {
    /// All that the node has acknowledged.
    pub(super) entries: BTreeMap<Marker, Entry>,
    /// The entries without a text.
    pub(super) erased: BTreeSet<Marker>,
    /// The conversations with a call signal or a change of the room, which is newer than any imported
    /// message.
    pub(super) in_use: BTreeSet<Chat>,
    /// The step at which the latecomer has joined.
    pub(super) joined: Option<Marker>,
    pub(super) is_founder_deleted: bool,
}

impl Model {
    pub(super) fn is_deleted(&self, user: User) -> bool {
        user == FOUNDER && self.is_founder_deleted
    }

    pub(super) fn may_write(&self, user: User, chat: Chat) -> bool {
        !self.is_deleted(user) && chat.peer_of(user).is_none_or(|peer| !self.is_deleted(peer))
    }

    /// Counts the newer entries of an entry's conversation.
    pub(super) fn newer(&self, entry: &Entry) -> usize {
        let is_newer = |other: &&Entry| other.chat == entry.chat && other.time() > entry.time();
        self.entries.values().filter(is_newer).count()
    }

    /// Whether retention may delete an entry.
    pub(super) fn is_dispensable(&self, entry: &Entry) -> bool {
        entry.has_expired() || self.newer(entry) >= ENTRIES_MAX
    }

    /// Returns the messages that a user could read without retention.
    pub(super) fn visible(&self, user: User, chat: Chat) -> impl Iterator<Item = &Entry> {
        let since = self.joined.filter(|_| user == LATECOMER);
        self.entries.values().filter(move |entry| {
            let is_hidden = since.is_some_and(|since| entry.time() < since as i64);
            entry.chat == chat && !is_hidden && !self.erased.contains(&entry.marker)
        })
    }

    pub(super) fn delete_founder(&mut self, keeps_messages: bool) {
        self.is_founder_deleted = true;
        self.in_use.insert(ROOM);
        let own = self
            .entries
            .values()
            .filter(|entry| entry.author == FOUNDER && !keeps_messages);
        self.erased.extend(own.map(|entry| entry.marker));
    }
}
