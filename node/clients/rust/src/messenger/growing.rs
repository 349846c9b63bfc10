//! Joins the pieces of the streamed messages that a client receives.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use tim_wire::TimMessage;
use tim_wire::structs::operation;
use tokio::time::Instant;

use super::{Chat, MessageKey, Update};
use crate::{Client, Event};

/// The server sends an empty piece every 10 s while a writer pauses.
const SILENCE: Duration = Duration::from_secs(30);
/// Further streams are seen only once they are stored.
const STREAMS_MAX: usize = 256;
/// A longer text continues as after a gap.
const TEXT_BYTES_MAX: usize = 256 << 10;
const STORED_MAX: usize = 1000;

/// The latest unbroken run of a streamed message's pieces.
#[derive(Debug, Clone)]
pub struct GrowingMessage {
    text: String,
    start: usize,
    deadline: Instant,
}

impl GrowingMessage {
    /// All of the text so far, or the text since the gap.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether earlier pieces are missing.
    #[must_use]
    pub const fn has_gap(&self) -> bool {
        self.start > 0
    }

    /// Returns whether the text has changed.
    fn add(&mut self, offset: usize, piece: &str) -> bool {
        let held = offset
            .checked_sub(self.start)
            .filter(|kept| *kept <= self.text.len() && kept.saturating_add(piece.len()) <= TEXT_BYTES_MAX);
        let Some(kept) = held else {
            self.start = offset;
            piece.clone_into(&mut self.text);
            return true;
        };
        let new = piece.get(self.text.len() - kept..).unwrap_or_default();
        self.text.push_str(new);
        !new.is_empty()
    }
}

/// The streamed messages that are not stored yet. Pass it every event of one client.
///
/// ```no_run
/// # async fn run(client: tim_client::Client, mut events: tim_client::Events) {
/// let mut growing = tim_client::messenger::GrowingMessages::default();
/// loop {
///     let changed = tokio::select! {
///         Some(event) = events.next() => growing.apply(&client, &event),
///         silent = growing.expired() => silent,
///     };
///     for key in changed {
///         println!("{:?}", growing.get(&key).map(|message| message.text()));
///     }
/// }
/// # }
/// ```
#[derive(Debug, Default)]
pub struct GrowingMessages {
    open: HashMap<MessageKey, GrowingMessage>,
    /// The latest stored messages, because a piece can arrive after its message.
    stored: VecDeque<MessageKey>,
}

impl GrowingMessages {
    /// Returns `None` once the message is stored or discarded, or its pieces have stopped arriving.
    #[must_use]
    pub fn get(&self, key: &MessageKey) -> Option<&GrowingMessage> {
        self.open.get(key)
    }

    /// Returns the messages that have grown or ended.
    pub fn apply(&mut self, client: &Client, event: &Event) -> Vec<MessageKey> {
        let now = Instant::now();
        let mut changed = self.remove_silent(now);
        let messages = match event {
            // After the next login, the server sends the open streams again from their start.
            Event::Reconnecting { .. } | Event::Closed(_) => {
                changed.extend(self.open.drain().map(|(key, _)| key));
                return changed;
            }
            Event::Echo(message) => std::slice::from_ref(message),
            other => other.messages(),
        };
        let stored = messages
            .iter()
            .filter_map(|message| key_of(message, client.node()));
        changed.extend(stored.filter(|key| self.store(key)));
        let updates = client.updates(event).into_iter();
        changed.extend(updates.filter_map(|update| self.update(update, now)));
        changed
    }

    /// Waits until a message has had no piece for 30 s, and removes and returns those. It is cancel safe.
    pub async fn expired(&mut self) -> Vec<MessageKey> {
        match self.open.values().map(|message| message.deadline).min() {
            Some(deadline) => tokio::time::sleep_until(deadline).await,
            None => std::future::pending().await,
        }
        self.remove_silent(Instant::now())
    }

    fn remove_silent(&mut self, now: Instant) -> Vec<MessageKey> {
        let silent = self.open.extract_if(|_, message| message.deadline <= now);
        silent.map(|(key, _)| key).collect()
    }

    /// Returns whether the message was growing.
    fn store(&mut self, key: &MessageKey) -> bool {
        if self.stored.len() >= STORED_MAX {
            self.stored.pop_front();
        }
        self.stored.push_back(key.clone());
        self.open.remove(key).is_some()
    }

    fn update(&mut self, update: Update, now: Instant) -> Option<MessageKey> {
        let (key, offset, text) = match update {
            Update::Piece { key, offset, text } => (key, offset, text),
            Update::Discarded { key } => return self.open.remove(&key).map(|_| key),
            _ => return None,
        };
        if !self.open.contains_key(&key)
            && (text.is_empty() || self.open.len() >= STREAMS_MAX || self.stored.contains(&key))
        {
            return None;
        }
        let message = self.open.entry(key.clone()).or_insert(GrowingMessage {
            text: String::new(),
            start: offset,
            deadline: now,
        });
        message.deadline = now + SILENCE;
        (!text.is_empty() && message.add(offset, &text)).then_some(key)
    }
}

fn key_of(message: &TimMessage, me: &str) -> Option<MessageKey> {
    Some(MessageKey {
        id: message.id.filter(|_| message.od_type == operation::NORMAL)?,
        chat: Chat::of_message(message, me)?,
        account: message.from_node()?.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(id: i64) -> MessageKey {
        MessageKey {
            chat: Chat::Room("room".to_owned()),
            account: "bot".to_owned(),
            id,
        }
    }

    /// Returns the text if it has changed, after an ellipsis if it has a gap.
    fn piece(growing: &mut GrowingMessages, id: i64, offset: usize, text: &str) -> Option<String> {
        let key = key(id);
        let text = text.to_owned();
        let changed = growing.update(Update::Piece { key, offset, text }, Instant::now())?;
        let message = growing.get(&changed)?;
        Some(format!(
            "{}{}",
            if message.has_gap() { "…" } else { "" },
            message.text()
        ))
    }

    #[test]
    fn pieces_are_joined_across_repeats_and_gaps() {
        let mut growing = GrowingMessages::default();
        for (offset, text, expected) in [
            (6, "late", Some("…late")),
            (0, "你好", Some("你好")),
            (3, "好late", Some("你好late")),
            (0, "你", None),
            (99, "", None),
            (9, "好", None),
            (11, "tail", Some("…tail")),
            (usize::MAX, "far", Some("…far")),
        ] {
            assert_eq!(
                piece(&mut growing, 1, offset, text).as_deref(),
                expected,
                "{offset}"
            );
        }
    }

    #[test]
    fn only_a_stored_message_cannot_grow_again() {
        let mut growing = GrowingMessages::default();
        piece(&mut growing, 1, 0, "a");
        let discarded = growing.update(Update::Discarded { key: key(1) }, Instant::now());
        assert_eq!(discarded, Some(key(1)));
        assert_eq!(piece(&mut growing, 1, 0, "b").as_deref(), Some("b"));
        assert!(growing.store(&key(1)));
        assert_eq!(piece(&mut growing, 1, 1, "c"), None);
    }

    #[test]
    fn streams_and_their_text_are_bounded() {
        let mut growing = GrowingMessages::default();
        let shown = (0..1000).filter_map(|id| piece(&mut growing, id, 0, "a"));
        assert_eq!(shown.count(), STREAMS_MAX);
        piece(&mut growing, 0, 0, &"a".repeat(TEXT_BYTES_MAX));
        assert_eq!(piece(&mut growing, 0, TEXT_BYTES_MAX, "b").as_deref(), Some("…b"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_stream_expires_unless_it_is_kept_alive() {
        let mut growing = GrowingMessages::default();
        let started = Instant::now();
        piece(&mut growing, 1, 0, "a");
        piece(&mut growing, 2, 0, "a");
        tokio::time::sleep(SILENCE / 3).await;
        piece(&mut growing, 1, 1, "");
        assert_eq!(
            (growing.expired().await, started.elapsed()),
            (vec![key(2)], SILENCE)
        );
        assert!(growing.get(&key(1)).is_some());
    }
}
