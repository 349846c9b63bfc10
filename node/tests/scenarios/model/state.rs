//! The model's state and its visibility rules.

use crate::model::action::{
    Chat, Device, Marker, OPEN, PRIVATE, Policy, RoomNumber, Setting, USERS, User, mentioned,
};
use std::collections::{BTreeMap, BTreeSet};

/// One user's side of a relationship with another.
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
    /// The invited users, with their inviters.
    pub(crate) invited: BTreeMap<User, User>,
    /// How often the room's links were revoked.
    pub(crate) revocations: usize,
    pub(crate) banned: BTreeSet<User>,
    /// The users that have blocked the room.
    pub(crate) blockers: BTreeSet<User>,
    pub(crate) muted: [Switch; USERS],
    /// Indexed by [`Setting`].
    pub(crate) settings: [Switch; 3],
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

    pub(crate) fn is_led_by(&self, user: User) -> bool {
        self.members.contains(&user) && self.rank(user) > 0
    }

    pub(crate) fn may_speak(&self, user: User) -> bool {
        let is_silenced =
            self.muted[user] != Switch::Off || (self.is(Setting::Announcement) && self.rank(user) == 0);
        self.members.contains(&user) && !self.is(Setting::Closed) && !is_silenced
    }

    pub(crate) fn part(&mut self, user: User) {
        for set in [&mut self.members, &mut self.managers, &mut self.applicants] {
            set.remove(&user);
        }
        self.invited.remove(&user);
    }
}

/// A message that has not been erased.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Message {
    pub(crate) id: Marker,
    pub(crate) chat: Chat,
    pub(crate) within: Option<RoomNumber>,
    pub(crate) author: User,
    /// The users that were in the conversation when it was sent, unless a rewind has lost their accounts.
    pub(crate) witnesses: BTreeSet<User>,
    /// Its own text, or that of its latest edit.
    pub(crate) text: Marker,
    pub(crate) reactions: BTreeMap<User, Marker>,
    pub(crate) quote: Option<Marker>,
    /// The text in its file.
    pub(crate) file: Option<Marker>,
    pub(crate) is_incomplete: bool,
}

impl Message {
    /// The next owner of a lost account's name is not the author of its messages.
    pub(crate) fn is_by(&self, user: User) -> bool {
        self.author == user && self.witnesses.contains(&user)
    }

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

/// The reporter, and the reported user, room, text and file.
pub(crate) type Report = (User, Option<User>, Option<Chat>, Option<Marker>, Option<Marker>);

/// A streamed message that has not ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stream {
    pub(crate) id: Marker,
    pub(crate) writer: (User, Device),
    pub(crate) chat: Chat,
    pub(crate) quote: Option<Marker>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) room: RoomNumber,
    pub(crate) creator: User,
    /// The room's number of revocations when the link was created.
    pub(crate) revocations: usize,
    /// The creator's entry in [`Model::logouts`] at that time.
    pub(crate) logout: Marker,
    /// The creator has lost its rank or been muted since.
    pub(crate) has_ended: bool,
}

/// The credential of a user's bot or laptop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Credential {
    pub(crate) user: User,
    pub(crate) is_bot: bool,
    pub(crate) is_valid: bool,
}

/// An item of a user's conversation list, apart from its messages and read positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Listing<'a> {
    Contact(&'a str),
    Invitation {
        inviter: Option<User>,
    },
    Room {
        members: usize,
        is_leader: bool,
        is_muted: bool,
        /// Indexed by [`Setting`].
        settings: [bool; 3],
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Model {
    pub(crate) policy: Policy,
    /// `relations[a][b]` is user `a`'s side of its relationship with `b`.
    pub(crate) relations: [[Relation; USERS]; USERS],
    pub(crate) rooms: [Room; 2],
    pub(crate) messages: BTreeMap<Marker, Message>,
    /// The conversation of each message, erased or not, and the room that it was private within.
    pub(crate) sent: BTreeMap<Marker, (Chat, Option<RoomNumber>)>,
    pub(crate) texts: BTreeMap<Marker, Stored>,
    /// The author of each message, erased or not, and the credential of the bot that has posted it.
    pub(crate) authors: BTreeMap<Marker, (User, Option<Marker>)>,
    /// A history has at most one open streamed message.
    pub(crate) stream: Option<Stream>,
    pub(crate) reports: BTreeSet<Report>,
    pub(crate) pins: BTreeSet<Marker>,
    pub(crate) read: BTreeMap<(User, Chat), Marker>,
    /// The newest message that a user has cleared.
    pub(crate) cleared: BTreeMap<(User, Chat), Marker>,
    /// The step at which a user last hid a conversation.
    pub(crate) hidden: BTreeMap<(User, Chat), Marker>,
    /// The step of a user's latest invitation to a room, or of the latest friend request to or from it.
    pub(crate) asked: BTreeMap<(User, Chat), Marker>,
    pub(crate) links: BTreeMap<Marker, Link>,
    pub(crate) credentials: BTreeMap<Marker, Credential>,
    /// The step at which an administrator last ended a user's logins.
    pub(crate) logouts: [Marker; USERS],
    /// The users that have registered for push notifications.
    pub(crate) wakeable: BTreeSet<User>,
    pub(crate) muted_chats: BTreeSet<(User, Chat)>,
    pub(crate) marked_unread: BTreeSet<(User, Chat)>,
    /// The step at which a user last joined a room.
    pub(crate) joined: BTreeMap<(User, Chat), Marker>,
    pub(crate) deleted: BTreeSet<User>,
    /// With [`Policy::Assigned`], the conversations in which each user has ever had a place.
    pub(crate) visited: BTreeSet<(User, Chat)>,
}

impl Model {
    pub(crate) fn new(policy: Policy) -> Self {
        let rooms = [PRIVATE, OPEN].map(|founder| Room {
            founder,
            members: [founder].into(),
            ..Room::default()
        });
        let mut model = Self {
            policy,
            rooms,
            ..Self::default()
        };
        model.record_acquaintances();
        model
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

    pub(crate) fn has_cleared(&self, user: User, chat: Chat, message: Marker) -> bool {
        self.cleared.get(&(user, chat)) >= Some(&message)
    }

    /// Whether a message is in a user's history.
    pub(crate) fn can_read(&self, user: User, message: &Message) -> bool {
        self.has_access(user, message) && !self.has_cleared(user, message.chat, message.id)
    }

    /// Whether a message is in a user's history, or would be if the user had not cleared it.
    pub(crate) fn has_access(&self, user: User, message: &Message) -> bool {
        let is_shared =
            matches!(message.chat, Chat::Room(room) if !self.rooms[room].is(Setting::HistoryHidden));
        self.participants(message.chat).contains(&user) && (is_shared || message.witnesses.contains(&user))
    }

    /// Returns the messages that a user can read in one conversation or in all, newest first.
    pub(crate) fn history(
        &self,
        user: User,
        chat: impl Into<Option<Chat>>,
    ) -> impl Iterator<Item = &Message> {
        let chat = chat.into();
        let messages = self.messages.values().rev();
        messages.filter(move |message| {
            chat.is_none_or(|chat| chat == message.chat) && self.can_read(user, message)
        })
    }

    /// The visibility rule: a text that still exists may reach its recipients, and the users whose history
    /// holds it.
    pub(crate) fn may_see(&self, user: User, marker: Marker) -> bool {
        let holds =
            |message: &Message| self.can_read(user, message) && message.markers().any(|own| own == marker);
        self.texts
            .get(&marker)
            .is_some_and(|text| text.recipients.contains(&user))
            || self.messages.values().any(holds)
    }

    /// Counts the messages from others since the user joined, last wrote or last read, and those of them that
    /// mention it.
    pub(crate) fn unread(&self, user: User, chat: Chat) -> (usize, usize) {
        let since = self.read.get(&(user, chat)).max(self.joined.get(&(user, chat)));
        let is_unread = |message: &&Message| message.author != user && Some(&message.id) > since;
        let unread = self.history(user, chat).take_while(is_unread).count();
        (unread, self.unseen_mentions(user, chat).len())
    }

    pub(crate) fn is_mentioned(&self, user: User, message: &Message) -> bool {
        mentioned(message.id).contains(&user) && !self.blocks(user, message.author)
    }

    /// Returns the readable messages of others that have mentioned a user since it last joined, newest first.
    /// Each comes with the step that did so, which is the message or else its latest edit.
    pub(crate) fn mentions(&self, user: User) -> Vec<(Marker, &Message)> {
        let of_others = self
            .history(user, None)
            .filter(|message| message.author != user && !self.blocks(user, message.author));
        let mut mentions = Vec::from_iter(of_others.filter_map(|message| {
            let mut steps = [message.id, message.text].into_iter();
            let step = steps.find(|step| mentioned(*step).contains(&user))?;
            (Some(&step) > self.joined.get(&(user, message.chat))).then_some((step, message))
        }));
        mentions.sort_by_key(|(step, _)| std::cmp::Reverse(*step));
        mentions
    }

    /// Returns those of a conversation that came after the read position, oldest first. Writing clears none.
    pub(crate) fn unseen_mentions(&self, user: User, chat: Chat) -> Vec<Marker> {
        let mentions = self.mentions(user).into_iter().rev();
        mentions
            .filter(|(step, message)| message.chat == chat && Some(step) > self.read.get(&(user, chat)))
            .map(|(_, message)| message.id)
            .collect()
    }

    /// A hidden conversation stays out of the list until it has a newer message, request, invitation or
    /// membership.
    pub(crate) fn is_hidden(&self, user: User, chat: Chat) -> bool {
        let is_asking = chat
            .peer_of(user)
            .is_none_or(|peer| self.has_open_request(user, peer));
        let news = [
            self.history(user, chat).next().map(|message| &message.id),
            self.asked.get(&(user, chat)).filter(|_| is_asking),
            self.joined.get(&(user, chat)),
        ];
        self.hidden.get(&(user, chat)) > news.into_iter().flatten().max()
    }

    /// Returns the message that a message in `chat` quotes. It may be erased or hidden.
    pub(crate) fn quoted(&self, marker: Marker, chat: Chat) -> Option<Marker> {
        let mut earlier = self.sent.range(..marker).rev();
        earlier
            .find(|(_, place)| place.0 == chat)
            .map(|(marker, _)| *marker)
    }

    /// Returns the users that exchange read positions with `user`.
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
            if let Some(inviter) = room.invited.get(&user) {
                let inviter = (!self.deleted.contains(inviter)).then_some(*inviter);
                return Some(Listing::Invitation { inviter });
            }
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
