//! What a rewind does to conversations and accounts.

use crate::model::action::{Chat, Marker, User};
use crate::model::state::Model;
use std::collections::{BTreeMap, BTreeSet};

/// The conversation that each step has written to.
type Chats = BTreeMap<Marker, Chat>;

fn replace<K: Ord + Copy, V: Clone>(
    own: &mut BTreeMap<K, V>,
    other: &BTreeMap<K, V>,
    applies: impl Fn(&K) -> bool,
) {
    own.retain(|key, _| !applies(key));
    let taken = other.iter().filter(|(key, _)| applies(key));
    own.extend(taken.map(|(key, value)| (*key, value.clone())));
}

fn replace_keys<K: Ord + Copy>(own: &mut BTreeSet<K>, other: &BTreeSet<K>, applies: impl Fn(&K) -> bool) {
    own.retain(|key| !applies(key));
    own.extend(other.iter().copied().filter(applies));
}

impl Model {
    /// Takes one conversation back to an earlier state.
    pub(crate) fn rewind_chat(&mut self, chat: Chat, earlier: &Self, chats: &Chats) {
        // Without `..`, so that a new field must be given its place.
        let Self {
            relations,
            rooms,
            messages,
            sent,
            texts,
            authors,
            pins,
            read,
            cleared,
            hidden,
            asked,
            links,
            muted_chats,
            marked_unread,
            joined,
            // These are not stored with a conversation.
            policy: _,
            stream: _,
            credentials: _,
            logouts: _,
            wakeable: _,
            deleted: _,
            reports: _,
            visited: _,
        } = earlier;
        match chat {
            Chat::Room(room) => self.rooms[room].clone_from(&rooms[room]),
            Chat::Direct(one, other) => {
                self.relations[one][other] = relations[one][other];
                self.relations[other][one] = relations[other][one];
            }
        }
        let by_step = |marker: &Marker| chats[marker] == chat;
        replace(&mut self.messages, messages, by_step);
        replace(&mut self.sent, sent, by_step);
        replace(&mut self.texts, texts, by_step);
        replace(&mut self.authors, authors, by_step);
        replace(&mut self.links, links, by_step);
        replace_keys(&mut self.pins, pins, by_step);
        let by_member = |key: &(User, Chat)| key.1 == chat;
        replace(&mut self.read, read, by_member);
        replace(&mut self.cleared, cleared, by_member);
        replace(&mut self.hidden, hidden, by_member);
        replace(&mut self.asked, asked, by_member);
        replace(&mut self.joined, joined, by_member);
        replace_keys(&mut self.muted_chats, muted_chats, by_member);
        replace_keys(&mut self.marked_unread, marked_unread, by_member);
    }

    /// Takes an account's credentials back to an earlier state. Later ones stay known, so that steps can
    /// present them.
    pub(crate) fn rewind_credentials(&mut self, user: User, earlier: &Self) {
        self.logouts[user] = earlier.logouts[user];
        for (marker, credential) in &mut self.credentials {
            if credential.user == user {
                credential.is_valid = earlier.credentials.get(marker).is_some_and(|one| one.is_valid);
            }
        }
    }

    /// Gives a lost account's name to another person. Only the messages stay, for their other readers.
    pub(crate) fn replace_owner(&mut self, user: User, chats: &Chats) {
        self.detach(user);
        self.rewind_chat(Chat::Direct(user, user), &Self::default(), chats);
        for message in self.messages.values_mut() {
            message.witnesses.remove(&user);
        }
        for text in self.texts.values_mut() {
            text.recipients.remove(&user);
        }
        for positions in [
            &mut self.read,
            &mut self.cleared,
            &mut self.hidden,
            &mut self.asked,
            &mut self.joined,
        ] {
            positions.retain(|key, _| key.0 != user);
        }
        self.muted_chats.retain(|key| key.0 != user);
        self.marked_unread.retain(|key| key.0 != user);
        self.authors.retain(|_, (author, _)| *author != user);
        self.links.retain(|_, link| link.creator != user);
    }
}
