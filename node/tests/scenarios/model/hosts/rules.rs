//! The writes, and what each user must see after them.

use serde_json::{Value, json};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum User {
    Alice,
    Bob,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Chat {
    Direct,
    /// Alice has founded it.
    Room,
}

/// Messages are numbered in the order sent. Only Alice makes the writes from [`Self::Block`] on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Write {
    Send(Chat),
    Edit(usize),
    React(usize),
    Revoke(usize),
    Block,
    /// Bob accepts, so it needs a link between their hosts.
    Befriend,
    RemoveBob,
    AddBob,
    RenameRoom,
    SetName,
    ToggleMute,
    /// A message in the room.
    Read(usize),
}

#[derive(Clone)]
pub(super) struct Content {
    pub(super) text: String,
    /// Bob has no key for what was written in the room while he was out.
    is_for_bob: bool,
}

#[derive(Clone)]
pub(super) struct Message {
    pub(super) chat: Chat,
    author: User,
    pub(super) content: Content,
    /// By user.
    reactions: [Option<Content>; 2],
    is_revoked: bool,
}

#[derive(Clone, Default)]
pub(super) struct Model {
    pub(super) messages: Vec<Message>,
    /// It makes every text unique.
    writes: usize,
    is_blocked: bool,
    is_bob_out: bool,
    topic: String,
    name: String,
    pub(super) is_muted: bool,
    read: Option<usize>,
}

impl Model {
    pub(super) fn new() -> Self {
        Self {
            topic: "plans".to_owned(),
            name: "Alice".to_owned(),
            ..Self::default()
        }
    }

    /// The text of the next write.
    pub(super) fn next_text(&self) -> String {
        format!("text {}", self.writes)
    }

    /// Returns the writes that must succeed.
    pub(super) fn allowed(&self, user: User) -> Vec<Write> {
        let is_open = |chat| match chat {
            Chat::Direct => !self.is_blocked,
            Chat::Room => user == User::Alice || !self.is_bob_out,
        };
        let chats = [Chat::Direct, Chat::Room]
            .into_iter()
            .filter(|chat| is_open(*chat));
        let mut writes = Vec::from_iter(chats.map(Write::Send));
        for (number, message) in self.messages.iter().enumerate() {
            if message.is_revoked || !is_open(message.chat) {
                continue;
            }
            writes.push(Write::React(number));
            if message.author == user {
                writes.push(Write::Edit(number));
                writes.extend((self.read != Some(number)).then_some(Write::Revoke(number)));
            }
            let is_unread = message.chat == Chat::Room && Some(number) > self.read;
            writes.extend((user == User::Alice && is_unread).then_some(Write::Read(number)));
        }
        if user == User::Alice {
            writes.extend([Write::RenameRoom, Write::SetName, Write::ToggleMute]);
            writes.push(if self.is_blocked {
                Write::Befriend
            } else {
                Write::Block
            });
            writes.extend((!self.is_bob_out).then_some(Write::RemoveBob));
            writes.extend((self.is_bob_out && !self.is_blocked).then_some(Write::AddBob));
        }
        writes
    }

    pub(super) fn apply(&mut self, user: User, write: Write) {
        let text = self.next_text();
        self.writes += 1;
        let is_bob_out = self.is_bob_out;
        let content = |chat| Content {
            text: text.clone(),
            is_for_bob: chat == Chat::Direct || !is_bob_out,
        };
        match write {
            Write::Send(chat) => self.messages.push(Message {
                chat,
                author: user,
                content: content(chat),
                reactions: [None, None],
                is_revoked: false,
            }),
            Write::Edit(number) => self.messages[number].content = content(self.messages[number].chat),
            Write::React(number) => {
                let message = &mut self.messages[number];
                message.reactions[user as usize] = Some(content(message.chat));
            }
            Write::Revoke(number) => self.messages[number].is_revoked = true,
            Write::Block | Write::Befriend => self.is_blocked = write == Write::Block,
            Write::RemoveBob | Write::AddBob => self.is_bob_out = write == Write::RemoveBob,
            Write::RenameRoom => self.topic = text,
            Write::SetName => self.name = text,
            Write::ToggleMute => self.is_muted = !self.is_muted,
            Write::Read(number) => self.read = Some(number),
        }
    }

    /// Returns a message's place in its history, newest first.
    pub(super) fn place(&self, number: usize) -> usize {
        let chat = self.messages[number].chat;
        let later = self.messages[number + 1..].iter();
        later
            .filter(|message| message.chat == chat && !message.is_revoked)
            .count()
    }

    /// The place up to which Alice has read the room at least. Sending counts as reading.
    pub(super) fn read_place(&self) -> Option<usize> {
        self.read.map(|number| self.place(number))
    }

    pub(super) fn sees_room(&self, user: User) -> bool {
        user == User::Alice || !self.is_bob_out
    }

    /// Returns what [`World::view`](super::world::World) must find.
    pub(super) fn view(&self, user: User) -> Value {
        let text =
            |content: &Content| (user == User::Alice || content.is_for_bob).then(|| content.text.clone());
        let history = |chat| {
            let messages = self.messages.iter().rev();
            let listed = messages.filter(|message| message.chat == chat && !message.is_revoked);
            Value::from_iter(listed.map(|message| {
                let mut reactions = Vec::from_iter(message.reactions.iter().flatten().filter_map(text));
                reactions.sort();
                json!([text(&message.content), reactions])
            }))
        };
        let mut view = json!({"direct": history(Chat::Direct), "friends": usize::from(!self.is_blocked)});
        if self.sees_room(user) {
            view["room"] = history(Chat::Room);
            view["topic"] = json!(self.topic);
            view["members"] = json!(if self.is_bob_out { 1 } else { 2 });
        }
        if user == User::Alice {
            view["blocked"] = json!(usize::from(self.is_blocked));
            view["name"] = json!(self.name);
            view["muted"] = json!(self.is_muted);
            view["hasRead"] = json!(true);
        }
        view
    }
}
