//! Keeps a session from queuing a read or a cursor update twice.
//!
//! A session repeats a read that is not answered in time. The runtime answers every read, so a repetition
//! would only lengthen the queue that caused the delay.

use std::collections::BTreeSet;
use tim_core::id::ConversationId;
use tim_core::session::{Effect, Event};

/// The reads of one session that are queued or running.
#[derive(Debug, Default)]
pub(super) struct OpenReads {
    search: bool,
    fetches: Vec<ConversationId>,
    moves: BTreeSet<ConversationId>,
}

impl OpenReads {
    /// Records the effect if it is a read. Returns `false` if that read is already open.
    pub(super) fn open(&mut self, effect: &Effect) -> bool {
        match effect {
            Effect::FetchUndelivered { .. } => !std::mem::replace(&mut self.search, true),
            Effect::FetchEntries { conversation, .. } if self.fetches.contains(conversation) => false,
            Effect::FetchEntries { conversation, .. } => {
                self.fetches.push(*conversation);
                true
            }
            Effect::MoveCursor { conversation, .. } => self.moves.insert(*conversation),
            _ => true,
        }
    }

    /// Closes all cursor updates, because the runtime drops those from before a rewind.
    pub(super) fn rewound(&mut self) {
        self.moves.clear();
    }

    /// Closes the read that the event answers, if any.
    pub(super) fn close(&mut self, event: &Event) {
        if let Event::CursorMoved { conversation, .. }
        | Event::CursorFailed(conversation)
        | Event::CommitsLost(conversation) = event
        {
            self.moves.remove(conversation);
            if self.moves.is_empty() {
                // Frees the tree's root.
                self.moves = BTreeSet::new();
            }
        }
        let conversation = match event {
            Event::Undelivered { .. } | Event::UndeliveredFailed => {
                self.search = false;
                return;
            }
            Event::Fetched { position, .. } | Event::Abridged { position, .. } => &position.conversation,
            Event::FetchFailed(conversation) | Event::CommitsLost(conversation) => conversation,
            _ => return,
        };
        self.fetches.retain(|open| open != conversation);
        if self.fetches.is_empty() {
            self.fetches = Vec::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tim_core::conversation::SettledNotices;
    use tim_core::id::Seq;
    use tim_core::session::Position;

    #[test]
    fn read_is_repeated_only_after_its_answer() {
        let conversation = ConversationId([1; 16]);
        let fetch = |conversation| Effect::FetchEntries {
            conversation,
            after: None,
            limit: 1,
        };
        let search = || Effect::FetchUndelivered { all: true };
        let found = Event::Undelivered {
            positions: Vec::new(),
            complete: true,
        };
        let fetched = Event::Fetched {
            position: Position {
                conversation,
                cursor: Seq(0),
                floor: Seq(0),
                head: Seq(0),
                settled: SettledNotices::default(),
            },
            entries: Vec::new(),
            skip: None,
        };
        let from = Seq(0);
        let to = Seq(1);
        let update = || Effect::MoveCursor {
            conversation,
            from,
            to,
        };
        for (read, answer) in [
            (
                update(),
                Event::CursorMoved {
                    conversation,
                    cursor: to,
                },
            ),
            (update(), Event::CursorFailed(conversation)),
            (update(), Event::CommitsLost(conversation)),
            (search(), found),
            (search(), Event::UndeliveredFailed),
            (fetch(conversation), fetched),
            (fetch(conversation), Event::FetchFailed(conversation)),
            (fetch(conversation), Event::CommitsLost(conversation)),
        ] {
            let mut reads = OpenReads::default();
            let other = fetch(ConversationId([2; 16]));
            assert!(reads.open(&read) && reads.open(&other) && !reads.open(&read));
            reads.close(&answer);
            assert!(reads.open(&read) && !reads.open(&other), "{answer:?}");
        }
    }
}
