//! The timelines and the outbox for a program that prints its conversations line by line, such as `tim chat`.
//!
//! Unlike with a [`Messenger`](crate::Messenger), the program logs in and reads the events itself. Nothing is
//! stored, and the server needs no extensions. A [`Transcript`] has no I/O, and a [`Connection`] makes its
//! requests. The bindings omit this module.

mod connection;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use tim_client::messenger::Chat;
use tim_client::wire::TimMessage;
use tim_client::wire::structs::operation;

pub use self::connection::{Connection, SendOptions, Stored};
use crate::timeline_state::{Input, Message, TimelineState, Unsent, is_same};
use crate::{Item, Protection, convert};

/// The messages per conversation that later deliveries are compared with.
const RECENT_MAX: usize = 50;

/// A delivery to print.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// What it does.
    pub kind: Kind,
    /// Its sender and content. A change has the `mid` of its target.
    pub item: Item,
}

/// The effect of a delivery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// A message of any type, or a change that cannot be decrypted.
    Message,
    /// The item has the new content.
    Edit,
    /// An edit in this conversation, whose content needs [`Connection::fetch`].
    WithheldEdit(Chat),
    /// The item's text is the reaction, which is empty if it was removed.
    Reaction,
    /// The sender or a moderator has erased the message.
    Revoke,
    /// The recipient has erased the message.
    Burn,
}

/// A text to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Its conversation.
    pub chat: Chat,
    /// From [`tim_client::new_message_id`].
    pub id: i64,
    /// The text.
    pub text: String,
    /// Whether it is never sent in plain text.
    pub must_encrypt: bool,
}

impl Line {
    fn into_unsent(self, sender: &str) -> Unsent {
        let item = Item {
            sender: sender.to_owned(),
            id: self.id,
            text: Some(self.text),
            ..Item::default()
        };
        Unsent {
            item,
            must_encrypt: self.must_encrypt,
            ..Unsent::default()
        }
    }
}

/// One conversation.
#[derive(Debug, Default)]
struct Log {
    timeline: TimelineState,
    recent: BTreeMap<i64, Item>,
    is_held: bool,
    last_sent: Option<i64>,
    /// A read position that the server lacks.
    read: Option<i64>,
}

impl Log {
    /// Returns false if the input is about a recent message, and leaves it as it was.
    fn receive(&mut self, input: Input) -> bool {
        let (mid, is_duplicate) = match &input {
            Input::Edit(mid, _) | Input::Reaction { mid, .. } | Input::Erase(mid) => (Some(*mid), false),
            // Not by `mid` alone, which a rewind or another cluster can repeat.
            Input::Message(Message { mid, item, .. }) => (
                None,
                self.recent.get(mid).is_some_and(|known| is_same(known, item)),
            ),
            _ => (None, false),
        };
        let before = mid.and_then(|mid| self.recent.get(&mid).cloned());
        self.apply(input);
        let is_unchanged = before.is_some() && before.as_ref() == mid.and_then(|mid| self.recent.get(&mid));
        !is_duplicate && !is_unchanged
    }

    fn take_unsent(&mut self) -> Vec<Unsent> {
        std::mem::take(&mut self.timeline.unsent)
    }

    fn apply(&mut self, input: Input) {
        // Only a store can fail.
        let _ = self.timeline.apply(&mut self.recent, input);
        if self.recent.len() > RECENT_MAX {
            self.recent.pop_first();
        }
    }
}

/// The conversations of one login. One line is in flight at a time, so that all are stored in the order
/// typed.
#[derive(Debug)]
pub struct Transcript {
    account: String,
    logs: HashMap<Chat, Log>,
    in_flight: Option<Line>,
    /// Whether [`Self::release`] was called since the last line started.
    is_released: bool,
}

impl Transcript {
    /// Returns the empty transcript of an account ID.
    #[must_use]
    pub fn new(account: &str) -> Self {
        Self {
            account: account.to_owned(),
            logs: HashMap::new(),
            in_flight: None,
            is_released: false,
        }
    }

    fn log(&mut self, chat: &Chat) -> &mut Log {
        self.logs.entry(chat.clone()).or_default()
    }

    /// Takes a delivery or another device's echo, other than a notice. Returns nothing for a duplicate or an
    /// outdated change.
    pub fn receive(&mut self, delivery: &TimMessage) -> Option<Entry> {
        let item = convert::item(delivery);
        let input = convert::input(delivery, &self.account);
        let is_readable = !matches!(item.protection, Protection::Unreadable { .. });
        let kind = match (delivery.od_type, &input) {
            (operation::REVOKE, _) => Kind::Revoke,
            (operation::BURN, _) => Kind::Burn,
            (_, Some((_, Input::Edit(..)))) => Kind::Edit,
            (_, Some((chat, Input::Stale(_)))) if is_readable => Kind::WithheldEdit(chat.clone()),
            (_, Some((_, Input::Reaction { .. }))) => Kind::Reaction,
            _ => Kind::Message,
        };
        if input.is_some_and(|(chat, input)| !self.log(&chat).receive(input)) {
            return None;
        }
        if kind == Kind::Message
            && item.sender != self.account
            && let Some(chat) = Chat::of_message(delivery, &self.account)
        {
            let log = self.log(&chat);
            log.read = log.read.max(item.mid);
        }
        Some(Entry { kind, item })
    }

    /// Drops everything that names a `mid`, because the server assigns them again. The lines stay queued.
    pub fn rewind(&mut self) {
        for log in self.logs.values_mut() {
            log.apply(Input::Rewind);
            log.last_sent = None;
            log.read = None;
        }
    }

    /// Returns the newest `mid` of each conversation that has received a message since the last call.
    pub fn take_read_positions(&mut self) -> Vec<(Chat, i64)> {
        let logs = self.logs.iter_mut();
        logs.filter_map(|(chat, log)| log.read.take().map(|mid| (chat.clone(), mid)))
            .collect()
    }

    /// Returns the `mid` of the last line that this transcript has sent to a conversation.
    #[must_use]
    pub fn last_sent(&self, chat: &Chat) -> Option<i64> {
        self.logs.get(chat)?.last_sent
    }

    /// Queues a line, unless its ID is queued or in flight.
    pub fn queue(&mut self, line: Line) {
        let is_in_flight = self.in_flight.as_ref().is_some_and(|other| other.id == line.id);
        if !is_in_flight && self.unsent().all(|(_, item)| item.id != line.id) {
            let chat = line.chat.clone();
            let unsent = line.into_unsent(&self.account);
            self.log(&chat).apply(Input::Queue(Box::new(unsent)));
        }
    }

    /// Returns the queued lines, in order within each conversation.
    pub fn unsent(&self) -> impl Iterator<Item = (&Chat, &Item)> {
        let logs = self.logs.iter();
        logs.flat_map(|(chat, log)| log.timeline.unsent.iter().map(move |unsent| (chat, &unsent.item)))
    }

    /// Returns the oldest line that is not held, unless one is in flight. It is in flight until
    /// [`Self::finish`].
    pub fn start_next(&mut self) -> Option<Line> {
        if self.in_flight.is_some() {
            return None;
        }
        let open = self.logs.iter().filter(|(_, log)| !log.is_held);
        let first = open.filter_map(|(chat, log)| Some((chat, log.timeline.unsent.first()?)));
        // IDs count up.
        let (chat, unsent) = first.min_by_key(|(_, unsent)| unsent.item.id)?;
        let line = Line {
            chat: chat.clone(),
            id: unsent.item.id,
            text: unsent.item.text.clone().unwrap_or_default(),
            must_encrypt: unsent.must_encrypt,
        };
        self.in_flight = Some(line.clone());
        self.is_released = false;
        Some(line)
    }

    /// Ends and returns the line in flight. If it is not `stored`, it keeps its place until [`Self::cancel`].
    pub fn finish(&mut self, stored: Option<&Item>) -> Option<Line> {
        let line = self.in_flight.take()?;
        if let Some(item) = stored {
            self.cancel(&line);
            if let Some(mid) = item.mid {
                let log = self.log(&line.chat);
                log.last_sent = Some(mid);
                log.apply(Input::Message(Message {
                    mid,
                    item: item.clone(),
                    is_hidden: false,
                }));
            }
        }
        Some(line)
    }

    /// Removes a line from the queue.
    pub fn cancel(&mut self, line: &Line) {
        self.log(&line.chat).apply(Input::Cancel(line.id));
    }

    /// Removes a conversation's lines. One in flight may still be stored.
    pub fn cancel_all(&mut self, chat: &Chat) {
        self.log(chat).take_unsent();
    }

    /// Moves a conversation's lines to another, for a recipient whose account ID has become known.
    pub fn redirect(&mut self, from: &Chat, to: &Chat) {
        if from == to {
            return;
        }
        if let Some(line) = self.in_flight.as_mut().filter(|line| line.chat == *from) {
            line.chat.clone_from(to);
        }
        for unsent in self.log(from).take_unsent() {
            self.log(to).apply(Input::Queue(Box::new(unsent)));
        }
    }

    /// Holds a conversation's lines after a refusal that can end, such as for lack of friendship. It has no
    /// effect if the refused line was sent before the last [`Self::release`].
    pub fn hold(&mut self, chat: &Chat) {
        let is_held = !self.is_released;
        self.log(chat).is_held = is_held;
    }

    /// Returns whether a conversation's lines wait for [`Self::release`].
    #[must_use]
    pub fn is_held(&self, chat: &Chat) -> bool {
        self.logs.get(chat).is_some_and(|log| log.is_held)
    }

    /// Lets all held lines be sent again.
    pub fn release(&mut self) {
        self.logs.values_mut().for_each(|log| log.is_held = false);
        self.is_released = true;
    }
}
