//! Decides the messages of a conversation, in the order of time.

use super::decide::Decider;
use super::log::is_tied;
use super::{Change, Numbered, Obstacle, Verdict};
use crate::conversation::{Entry, EntryKind};
use crate::id::Seq;

impl Decider {
    /// Decides a [`Change::Message`] or a [`Change::Hold`].
    pub(super) fn message(&mut self, changes: &[Change], index: usize) -> Verdict {
        let Change::Message {
            entry,
            reply_to,
            lacks_file,
            ..
        } = &changes[index]
        else {
            self.log.hold();
            return Verdict::Unchanged;
        };
        if let Some(verdict) = self.repeated(changes, index, entry) {
            return verdict;
        }
        let found = &mut self.found;
        let lacks_room = entry.kind == EntryKind::RoomMessage && found.state.room.is_none();
        let obstacle = found.obstacle.or(lacks_room.then_some(Obstacle::NoRoom));
        let timestamp_ns = match (self.log.place(&found.state, entry.timestamp_ns), obstacle) {
            (Ok(_) | Err(Verdict::Refused(_)), Some(obstacle)) => return Verdict::Refused(obstacle),
            (Err(verdict), _) => return verdict,
            (Ok(timestamp_ns), None) => timestamp_ns,
        };
        if self.log.is_held {
            return Verdict::Refused(Obstacle::Waiting);
        }
        if *lacks_file {
            self.log.hold();
            return Verdict::Refused(Obstacle::NoFile);
        }
        let state = &mut found.state;
        let after = state.head;
        let seq = state.head.next();
        state.last_timestamp_ns = match after {
            Seq(0) => timestamp_ns,
            _ => state.last_timestamp_ns.max(timestamp_ns),
        };
        state.head = seq;
        self.log.added.push(Numbered {
            index,
            seq,
            timestamp_ns,
            quotes: reply_to.and_then(|key| Some(found.known.get(&key)?.0)),
        });
        self.log.indexes.insert(entry.key, index);
        self.log.newest_ns = self.log.newest_ns.max(timestamp_ns);
        found.known.insert(entry.key, (seq, timestamp_ns));
        self.runs.add(after, seq);
        self.is_changed = true;
        Verdict::Created
    }

    /// Returns the verdict of a message whose ID is taken.
    fn repeated(&mut self, changes: &[Change], index: usize, entry: &Entry) -> Option<Verdict> {
        let (seq, stored_ns) = *self.found.known.get(&entry.key)?;
        Some(match self.log.indexes.get(&entry.key) {
            Some(first) if changes[*first] == changes[index] => Verdict::Unchanged,
            Some(_) => {
                self.log.hold();
                Verdict::Refused(Obstacle::Duplicate)
            }
            None if !is_tied(entry.timestamp_ns, stored_ns) => Verdict::Refused(Obstacle::OtherMessage),
            None if self.found.differing.contains(&index) => Verdict::Differs(seq),
            None => Verdict::Unchanged,
        })
    }
}
