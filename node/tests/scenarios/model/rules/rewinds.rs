//! What a rewind does to conversations and accounts.

use crate::model::action::{Chat, Marker, USERS, User};
use crate::model::state::{Model, Relation, Room};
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

/// Whether the withdrawal log records a change of a relation. It records all but a new one.
fn is_logged(before: [Relation; 2], after: [Relation; 2]) -> bool {
    let mut sides = before.into_iter().zip(after);
    sides.any(|change| change.0 != change.1 && change != (Relation::None, Relation::Added))
}

/// Returns the logged relations, without one that the database lacks.
fn repeated(stored: [Relation; 2], logged: [Relation; 2]) -> [Relation; 2] {
    [0, 1].map(|side| match logged[side] {
        Relation::Added if stored[side] != Relation::Added => Relation::None,
        relation => relation,
    })
}

impl Room {
    /// Returns the room's side of its relation with a user, and the user's.
    fn sides(&self, user: User) -> [Relation; 2] {
        let side = |is_blocked: bool, is_pending: bool| match (is_blocked, is_pending) {
            (true, _) => Relation::Blocked,
            _ if is_pending || self.members.contains(&user) => Relation::Added,
            _ => Relation::None,
        };
        [
            side(self.banned.contains(&user), self.invited.contains_key(&user)),
            side(self.blockers.contains(&user), self.applicants.contains(&user)),
        ]
    }

    fn repeat_withdrawals(&mut self, before: &Self, after: &Self) {
        for user in 0..USERS {
            if !is_logged(before.sides(user), after.sides(user)) && before.muted[user] == after.muted[user] {
                continue;
            }
            let sides = repeated(self.sides(user), after.sides(user));
            if sides != self.sides(user) {
                self.part(user);
            }
            for (set, side) in [&mut self.banned, &mut self.blockers].into_iter().zip(sides) {
                set.remove(&user);
                set.extend((side == Relation::Blocked).then_some(user));
            }
            self.muted[user] = after.muted[user];
        }
        let access = |room: &Self| {
            (
                room.leaders(),
                room.founder,
                room.settings,
                room.revocations,
                room.has_ended,
            )
        };
        if access(before) != access(after) {
            let leaders = self.leaders();
            if self.members.contains(&after.founder) {
                self.founder = after.founder;
            }
            self.managers = &after.managers & &leaders;
            self.managers.remove(&self.founder);
            self.settings = after.settings;
            self.revocations = after.revocations;
            self.has_ended |= after.has_ended;
        }
    }
}

impl Model {
    /// Repeats what a lost step has withdrawn or erased in one conversation. An edit erases its message.
    pub(crate) fn repeat_withdrawals(&mut self, chat: Chat, before: &Self, after: &Self) {
        match chat {
            Chat::Room(room) => self.rooms[room].repeat_withdrawals(&before.rooms[room], &after.rooms[room]),
            Chat::Direct(one, other) => {
                let sides = |model: &Self| [model.relations[one][other], model.relations[other][one]];
                if is_logged(sides(before), sides(after)) {
                    [self.relations[one][other], self.relations[other][one]] =
                        repeated(sides(self), sides(after));
                }
            }
        }
        let text = |model: &Self, marker| model.messages.get(&marker).map(|message| message.text);
        self.erase(|marker, message| message.chat == chat && text(before, marker) != text(after, marker));
        for (marker, message) in self.messages.iter_mut().filter(|(_, one)| one.chat == chat) {
            let reaction =
                |model: &Self, user: User| model.messages.get(marker)?.reactions.get(&user).copied();
            for user in 0..USERS {
                if reaction(before, user).is_some()
                    && reaction(before, user) != reaction(after, user)
                    && let Some(erased) = message.reactions.remove(&user)
                {
                    self.texts.remove(&erased);
                }
            }
        }
        for unpinned in before.pins.difference(&after.pins) {
            if before.sent[unpinned].0 == chat {
                self.pins.remove(unpinned);
            }
        }
        for (marker, link) in &mut self.links {
            link.has_ended |= after.links.get(marker).is_some_and(|later| later.has_ended);
        }
        let by_member = |key: &(User, Chat)| key.1 == chat;
        replace(&mut self.cleared, &after.cleared, by_member);
        replace(&mut self.hidden, &after.hidden, by_member);
    }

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

    /// Ends the credentials that are newer than an earlier state. They stay known, so that steps can present
    /// them. A revocation outlives the rewind, unless the account is lost.
    pub(crate) fn rewind_credentials(&mut self, user: User, earlier: &Self) {
        if earlier.deleted.contains(&user) {
            self.logouts[user] = earlier.logouts[user];
        }
        for (marker, credential) in &mut self.credentials {
            if credential.user == user {
                credential.is_valid &= earlier.credentials.get(marker).is_some_and(|one| one.is_valid);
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
