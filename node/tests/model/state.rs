//! The model's state, and who may see what in it.

use crate::action::{Chat, Marker, OPEN, PRIVATE, RoomNumber, Setting, USERS, User};
use std::collections::{BTreeMap, BTreeSet};

/// What one side has done about the other.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Relation {
    #[default]
    None,
    Added,
    Blocked,
}

/// A moderation switch. Leaders cannot undo what an administrator has turned on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Switch {
    #[default]
    Off,
    ByLeader,
    ByAdministrator,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Room {
    pub(crate) founder: User,
    pub(crate) managers: BTreeSet<User>,
    pub(crate) members: BTreeSet<User>,
    pub(crate) applicants: BTreeSet<User>,
    pub(crate) banned: BTreeSet<User>,
    /// The users that have blocked the room.
    pub(crate) blockers: BTreeSet<User>,
    pub(crate) muted: [Switch; USERS],
    /// By [`Setting`].
    pub(crate) settings: [Switch; 2],
    /// The field that holds a large description.
    pub(crate) described: Option<bool>,
    pub(crate) has_ended: bool,
}

impl Room {
    pub(crate) fn is(&self, setting: Setting) -> bool {
        self.settings[setting as usize] != Switch::Off
    }

    /// 2 for the founder, 1 for a manager, otherwise 0.
    pub(crate) fn rank(&self, user: User) -> u8 {
        2 * u8::from(user == self.founder) + u8::from(self.managers.contains(&user))
    }

    pub(crate) fn leaders(&self) -> BTreeSet<User> {
        self.managers.iter().copied().chain([self.founder]).collect()
    }

    pub(crate) fn may_speak(&self, user: User) -> bool {
        self.members.contains(&user) && !self.is(Setting::Closed) && self.muted[user] == Switch::Off
    }

    pub(crate) fn part(&mut self, user: User) {
        for set in [&mut self.members, &mut self.managers, &mut self.applicants] {
            set.remove(&user);
        }
    }
}

/// A message that has not been erased.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) chat: Chat,
    pub(crate) within: Option<RoomNumber>,
    pub(crate) author: User,
    /// The users that were in the conversation when it was sent.
    pub(crate) witnesses: BTreeSet<User>,
    /// Its own text, or that of its latest edit.
    pub(crate) text: Marker,
    pub(crate) reactions: BTreeMap<User, Marker>,
}

impl Message {
    pub(crate) fn markers(&self) -> impl Iterator<Item = Marker> {
        self.reactions.values().copied().chain([self.text])
    }
}

/// A text that has been accepted and neither erased nor replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) author: User,
    pub(crate) recipients: BTreeSet<User>,
}

/// An item of a user's conversation list, apart from its messages and read positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing<'a> {
    Contact(&'a str),
    Room {
        members: usize,
        is_leader: bool,
        is_muted: bool,
        /// By [`Setting`].
        settings: [bool; 2],
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Model {
    /// What the first index has done about the second.
    pub(crate) relations: [[Relation; USERS]; USERS],
    pub(crate) rooms: [Room; 2],
    pub(crate) messages: BTreeMap<Marker, Message>,
    /// The conversation of each message, erased or not, and the room that it was private within.
    pub(crate) sent: BTreeMap<Marker, (Chat, Option<RoomNumber>)>,
    pub(crate) texts: BTreeMap<Marker, Stored>,
    pub(crate) read: BTreeMap<(User, Chat), Marker>,
    /// The users that have registered for push notifications.
    pub(crate) wakeable: BTreeSet<User>,
    pub(crate) muted_chats: BTreeSet<(User, Chat)>,
    /// The step at which a user last joined a room.
    pub(crate) joined: BTreeMap<(User, Chat), Marker>,
    pub(crate) deleted: BTreeSet<User>,
}

impl Model {
    pub(crate) fn new() -> Self {
        let rooms = [PRIVATE, OPEN].map(|founder| Room {
            founder,
            members: [founder].into(),
            ..Room::default()
        });
        Self {
            rooms,
            ..Self::default()
        }
    }

    pub(crate) fn are_friends(&self, one: User, other: User) -> bool {
        [self.relations[one][other], self.relations[other][one]] == [Relation::Added; 2]
    }

    pub(crate) fn has_open_request(&self, one: User, other: User) -> bool {
        (self.relations[one][other] == Relation::Added) != (self.relations[other][one] == Relation::Added)
    }

    pub(crate) fn blocks(&self, blocker: User, blocked: User) -> bool {
        self.relations[blocker][blocked] == Relation::Blocked
    }

    pub(crate) fn has_ended(&self, chat: Chat) -> bool {
        matches!(chat, Chat::Room(room) if self.rooms[room].has_ended)
    }

    pub(crate) fn participants(&self, chat: Chat) -> BTreeSet<User> {
        match chat {
            Chat::Direct(one, other) => [one, other].into(),
            Chat::Room(room) => self.rooms[room].members.clone(),
        }
    }

    /// Whether a message is in a user's history.
    pub(crate) fn can_read(&self, user: User, message: &Message) -> bool {
        let is_hidden =
            matches!(message.chat, Chat::Room(room) if self.rooms[room].is(Setting::HistoryHidden));
        self.participants(message.chat).contains(&user) && (!is_hidden || message.witnesses.contains(&user))
    }

    /// Returns the messages that a user can read in a conversation, newest first.
    pub(crate) fn history(&self, user: User, chat: Chat) -> impl Iterator<Item = (Marker, &Message)> {
        let messages = self
            .messages
            .iter()
            .rev()
            .map(|(marker, message)| (*marker, message));
        messages.filter(move |(_, message)| message.chat == chat && self.can_read(user, message))
    }

    /// The rule of visibility: a text that still exists may reach its recipients, and those whose history holds it.
    pub(crate) fn may_see(&self, user: User, marker: Marker) -> bool {
        let holds =
            |message: &Message| self.can_read(user, message) && message.markers().any(|own| own == marker);
        self.texts
            .get(&marker)
            .is_some_and(|text| text.recipients.contains(&user))
            || self.messages.values().any(holds)
    }

    /// Counts the messages from others since the user joined, last wrote or last read.
    pub(crate) fn unread(&self, user: User, chat: Chat) -> usize {
        let since = self.read.get(&(user, chat)).max(self.joined.get(&(user, chat)));
        let is_unread =
            |(marker, message): &(Marker, &Message)| message.author != user && Some(marker) > since;
        self.history(user, chat).take_while(is_unread).count()
    }

    /// Returns the message that a message in `chat` quotes. It may be erased or hidden.
    pub(crate) fn quoted(&self, marker: Marker, chat: Chat) -> Option<Marker> {
        let mut earlier = self.sent.range(..marker).rev();
        earlier
            .find(|(_, place)| place.0 == chat)
            .map(|(marker, _)| *marker)
    }

    /// Returns those who see a user's read position, and whose positions it sees.
    pub(crate) fn shares_receipts(&self, user: User, chat: Chat) -> BTreeSet<User> {
        match chat.peer_of(user) {
            Some(peer) if self.blocks(user, peer) || self.blocks(peer, user) => [user].into(),
            _ => &self.participants(chat) - &self.deleted,
        }
    }

    pub(crate) fn receipts(&self, user: User, chat: Chat) -> BTreeMap<User, Marker> {
        let position = |reader| Some((reader, *self.read.get(&(reader, chat))?));
        self.shares_receipts(user, chat)
            .into_iter()
            .filter_map(position)
            .collect()
    }

    /// Returns `None` if the user is not in the conversation.
    pub(crate) fn listing(&self, user: User, chat: Chat) -> Option<Listing<'static>> {
        if let Chat::Room(room) = chat {
            let room = &self.rooms[room];
            return room.members.contains(&user).then(|| Listing::Room {
                members: room.members.len(),
                is_leader: room.rank(user) > 0,
                is_muted: room.muted[user] != Switch::Off,
                settings: room.settings.map(|switch| switch != Switch::Off),
            });
        }
        let peer = chat.peer_of(user)?;
        Some(Listing::Contact(
            match (self.relations[user][peer], self.relations[peer][user]) {
                _ if peer == user => "self",
                (Relation::Blocked, _) => "blocked",
                (Relation::Added, Relation::Added) => "friend",
                (Relation::Added, _) => "outgoing",
                (_, Relation::Added) => "incoming",
                _ => "none",
            },
        ))
    }

    /// Erases messages with their edits and reactions.
    pub(crate) fn erase(&mut self, which: impl Fn(Marker, &Message) -> bool) {
        for (_, message) in self
            .messages
            .extract_if(.., |marker, message| which(*marker, message))
        {
            self.texts
                .retain(|marker, _| message.markers().all(|own| own != *marker));
        }
    }
}
