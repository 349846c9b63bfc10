//! The state of offline delivery: wait for the client's request, send batches one at a time, and then send
//! the end marker.

use std::collections::VecDeque;

use crate::conversation::Entry;
use crate::id::ConversationId;
use crate::session::unconfirmed::Entries;
use crate::time::Moment;

#[derive(Debug)]
pub(super) enum Offline {
    /// The client has just logged in, and may request offline messages until this moment.
    Waiting(Moment),
    /// The client has requested them, and waits for the search until this moment.
    Searching(Moment),
    /// Batches are collected and sent one at a time. Boxed, because nearly all sessions are past this state.
    Sending(Box<Sending>),
    /// Nothing is held back: a backlog is pushed like live messages.
    Idle,
}

/// The maximum overhead of a batch's frame, in bytes.
const AROUND_ENTRIES_BYTES: usize = 32;
/// The maximum overhead per entry, in bytes: IDs, times and addressing.
const AROUND_BODY_BYTES: usize = 128;

/// Returns an upper bound on the size of a batch's frame in the compact encoding, in bytes. The encoder must
/// stay within it.
pub fn offline_frame_bytes<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> usize {
    let around = |entry: &Entry| entry.body.len() + AROUND_BODY_BYTES;
    AROUND_ENTRIES_BYTES + entries.into_iter().map(around).sum::<usize>()
}

#[derive(Debug, Default)]
pub(super) struct Sending {
    /// Conversations with backlog, in the order they were found.
    pub(super) queue: VecDeque<ConversationId>,
    /// The batch that is being collected.
    pub(super) batch: Entries,
    /// Whether the next entry would not fit into the batch.
    pub(super) is_full: bool,
    /// Whether a sent batch is still unacknowledged.
    pub(super) awaiting: bool,
}

impl Sending {
    /// Returns whether the entry fits within `max_bytes`. The first entry always fits.
    pub(super) fn has_room_for(&self, entry: &Entry, max_bytes: usize) -> bool {
        let collected = self.batch.iter().map(|(_, entry)| &**entry);
        self.batch.is_empty() || offline_frame_bytes(collected.chain([entry])) <= max_bytes
    }
}

impl Offline {
    /// Returns whether backlog must be held back instead of pushed.
    pub(super) fn holds_backlog(&self) -> bool {
        !matches!(self, Self::Idle)
    }

    /// Returns whether entries can still become offline messages.
    pub(super) fn precedes_batches(&self) -> bool {
        matches!(self, Self::Waiting(_) | Self::Searching(_))
    }

    /// Returns whether the batch being collected has entries of a conversation. No later entry may overtake
    /// them.
    pub(super) fn has_unsent(&self, conversation: ConversationId) -> bool {
        matches!(self, Self::Sending(sending) if sending.batch.iter().any(|(of, _)| *of == conversation))
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        match self {
            Self::Waiting(until) | Self::Searching(until) => Some(*until),
            _ => None,
        }
    }
}
