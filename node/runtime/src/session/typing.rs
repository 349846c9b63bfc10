//! Keeps a `typing` event from arriving after its message, which does not wait for it.
//!
//! The typist's node drops it while it still has it. After that, the receiving session compares timestamps.

use parking_lot::Mutex;
use smallvec::SmallVec;
use tim_core::id::{AccountId, ConversationId};
use tim_core::placement;

/// With messages to this many conversations, a request counts as overtaken in all.
const CONVERSATIONS_MAX: usize = 16;
const SENDERS_MAX: usize = 4;

/// A `typing` request, and the conversations that its connection has sent messages to since.
#[derive(Debug)]
pub struct TypingRequest {
    /// When it arrived, in Unix nanoseconds.
    pub at_ns: i64,
    messages: Mutex<SmallVec<[ConversationId; 1]>>,
}

impl TypingRequest {
    pub fn new(at_ns: i64) -> Self {
        Self {
            at_ns,
            messages: Mutex::default(),
        }
    }

    pub fn note_message(&self, conversation: ConversationId) {
        let mut messages = self.messages.lock();
        if messages.len() < CONVERSATIONS_MAX && !messages.contains(&conversation) {
            messages.push(conversation);
        }
    }

    pub(super) fn is_overtaken(&self, conversation: &ConversationId) -> bool {
        let messages = self.messages.lock();
        messages.len() == CONVERSATIONS_MAX || messages.contains(conversation)
    }
}

/// The sender and the time of a message or a `typing` event.
#[derive(Debug, Clone, Copy, Default)]
pub struct Typed {
    /// A hash of the account and its room.
    sender: u64,
    at_ns: i64,
}

impl Typed {
    pub fn new(account: &AccountId, room: Option<ConversationId>, at_ns: i64) -> Self {
        let sender = placement::hash(account.as_bytes()) ^ room.map_or(0, |room| placement::hash(&room.0));
        Self { sender, at_ns }
    }
}

/// The latest messages that a session has delivered.
#[derive(Debug, Default)]
pub struct RecentSenders {
    latest: [Typed; SENDERS_MAX],
    /// No message of another sender is newer.
    others_ns: i64,
}

impl RecentSenders {
    pub fn note(&mut self, message: Typed) {
        if let Some(known) = self
            .latest
            .iter_mut()
            .find(|known| known.sender == message.sender)
        {
            known.at_ns = known.at_ns.max(message.at_ns);
            return;
        }
        self.latest.rotate_right(1);
        let evicted = std::mem::replace(&mut self.latest[0], message);
        self.others_ns = self.others_ns.max(evicted.at_ns);
    }

    /// Whether a later message of the typist may have been delivered.
    pub fn has_overtaken(&self, typing: Typed) -> bool {
        let is_later = |known: &Typed| known.sender == typing.sender && known.at_ns > typing.at_ns;
        self.others_ns > typing.at_ns || self.latest.iter().any(is_later)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_message_overtakes_its_senders_typing_even_after_its_eviction() {
        let typed = |sender, at_ns| Typed { sender, at_ns };
        let mut recent = RecentSenders::default();
        recent.note(typed(1, 10));
        assert!(!recent.has_overtaken(typed(2, 9)));
        for other in 2..=5 {
            recent.note(typed(other, 20));
            assert!(recent.has_overtaken(typed(1, 9)) && !recent.has_overtaken(typed(1, 10)));
        }
    }
}
