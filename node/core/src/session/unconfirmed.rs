//! Frames that await an acknowledgement from the client or its connection, and echoes, which the client's
//! next frame acknowledges.

use std::collections::VecDeque;
use std::sync::Arc;

use smallvec::SmallVec;

use crate::conversation::Entry;
use crate::id::{ConversationId, Mid, Seq};
use crate::time::Moment;

/// Sync IDs are positive and 31 bits wide, because clients read a signed integer.
const SYNC_IDS: u32 = 0x7fff_ffff;

/// The entries of one frame.
pub(super) type Entries = SmallVec<[(ConversationId, Arc<Entry>); 1]>;

#[derive(Debug)]
pub(super) struct Frame {
    /// One per transmission. Any of them acknowledges the frame.
    pub(super) sync_ids: SmallVec<[u32; 3]>,
    pub(super) entries: Entries,
    pub(super) offline: bool,
    pub(super) due: Moment,
    /// When the acknowledgement of its first transmission was due.
    first_due: Moment,
}

impl Frame {
    fn is_hopeless(&self, now: Moment, max_sends: u32) -> bool {
        self.due <= now && self.sync_ids.len() >= max_sends as usize
    }
}

/// The acknowledgement of a submission, sent back to its client.
#[derive(Debug)]
pub(super) struct Echo {
    pub(super) conversation: ConversationId,
    pub(super) seq: Seq,
    /// The newest sync ID when it was written, which orders it among the frames.
    after: u32,
    /// Whether it exceeds the frame limit of some clients.
    is_large: bool,
}

#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    frames: VecDeque<Frame>,
    entries: usize,
    bytes: usize,
    echoes: Vec<Echo>,
    last_sync_id: u32,
}

impl Unconfirmed {
    fn next_sync_id(&mut self) -> u32 {
        self.last_sync_id = (self.last_sync_id % SYNC_IDS) + 1;
        self.last_sync_id
    }

    pub(super) fn add(&mut self, entries: Entries, offline: bool, due: Moment) -> u32 {
        let sync_id = self.next_sync_id();
        self.entries += entries.len();
        self.bytes += bytes_of(&entries);
        self.frames.push_back(Frame {
            sync_ids: SmallVec::from_slice(&[sync_id]),
            entries,
            offline,
            due,
            first_due: due,
        });
        sync_id
    }

    pub(super) fn add_echo(&mut self, conversation: ConversationId, seq: Seq, is_large: bool) {
        self.echoes.push(Echo {
            conversation,
            seq,
            after: self.last_sync_id,
            is_large,
        });
    }

    /// Removes and returns the frame that was sent with a sync ID.
    pub(super) fn confirm(&mut self, sync_id: u32) -> Option<Frame> {
        let place = self
            .frames
            .iter()
            .position(|frame| frame.sync_ids.contains(&sync_id))?;
        let frame = self.frames.remove(place)?;
        self.entries -= frame.entries.len();
        self.bytes -= bytes_of(&frame.entries);
        Some(frame)
    }

    /// Stops waiting for an erased entry, and returns whether it was pending. An offline batch stays pending
    /// without it, because the next batch follows its acknowledgement.
    pub(super) fn forget(&mut self, conversation: &ConversationId, seq: Seq) -> bool {
        self.forget_where(|of, entry| of == conversation && entry.seq == seq)
    }

    /// Returns the `seq` of the unacknowledged entry with this `mid`.
    pub(super) fn place_of(&self, conversation: &ConversationId, mid: Mid) -> Option<Seq> {
        let mut entries = self.frames.iter().flat_map(|frame| &frame.entries);
        let found = entries.find(|(of, entry)| of == conversation && entry.mid() == mid);
        found.map(|(_, entry)| entry.seq)
    }

    /// Stops waiting for acknowledgements of a conversation's entries and echoes.
    pub(super) fn forget_conversation(&mut self, conversation: &ConversationId) {
        self.forget_where(|of, _| of == conversation);
        self.echoes.retain(|echo| echo.conversation != *conversation);
    }

    fn forget_where(&mut self, matches: impl Fn(&ConversationId, &Entry) -> bool) -> bool {
        let before = self.entries;
        for frame in &mut self.frames {
            let entries = &mut self.entries;
            let bytes = &mut self.bytes;
            frame.entries.retain(|(of, entry)| {
                let is_other = !matches(of, entry);
                if !is_other {
                    *entries -= 1;
                    *bytes -= entry.body.len();
                }
                is_other
            });
        }
        self.frames
            .retain(|frame| frame.offline || !frame.entries.is_empty());
        self.entries < before
    }

    pub(super) fn take_echoes(&mut self) -> Vec<Echo> {
        std::mem::take(&mut self.echoes)
    }

    /// Returns the first large unacknowledged entry. If that is an echo, the earlier echoes are included: the
    /// client has read them, but will send no further frame to acknowledge them.
    pub(super) fn first_large(&self, is_large: impl Fn(&Entry) -> bool) -> Vec<(ConversationId, Seq)> {
        let since = |number| numbers_since(number, self.last_sync_id);
        let entry = self.frames.iter().find_map(|frame| {
            let (conversation, entry) = frame.entries.iter().find(|(_, entry)| is_large(entry))?;
            Some((since(*frame.sync_ids.first()?), (*conversation, entry.seq)))
        });
        let echo = self.echoes.iter().position(|echo| echo.is_large);
        let came_first =
            |place: &usize| entry.is_none_or(|(sent, _)| sent < since(self.echoes[*place].after));
        match echo.filter(came_first) {
            Some(place) => {
                let echoes = self.echoes[..=place].iter();
                echoes.map(|echo| (echo.conversation, echo.seq)).collect()
            }
            None => entry.into_iter().map(|(_, entry)| entry).collect(),
        }
    }

    /// Extends the timeout of a frame, and of all frames sent after it, to at least `due`.
    pub(super) fn postpone(&mut self, sync_id: u32, due: Moment) {
        let last = self.last_sync_id;
        let since = |number| numbers_since(number, last);
        let waits = since(sync_id);
        for frame in &mut self.frames {
            if frame
                .sync_ids
                .last()
                .is_some_and(|newest| since(*newest) <= waits)
            {
                frame.due = frame.due.max(due);
            }
        }
    }

    /// Extends the timeout of all frames to at least `due`.
    pub(super) fn postpone_all(&mut self, due: Moment) {
        for frame in &mut self.frames {
            frame.due = frame.due.max(due);
        }
    }

    /// Returns when the acknowledgement of the oldest frame was first due.
    pub(super) fn first_due(&self) -> Option<Moment> {
        self.frames.front().map(|frame| frame.first_due)
    }

    /// Returns the earliest moment at which a frame must be resent.
    pub(super) fn due(&self) -> Option<Moment> {
        self.frames.iter().map(|frame| frame.due).min()
    }

    /// Removes and returns the single entries that are due and have exhausted their retries. Offline batches
    /// stay.
    pub(super) fn give_up(&mut self, now: Moment, max_sends: u32) -> Vec<(ConversationId, Seq)> {
        let mut given_up = Vec::new();
        let entries = &mut self.entries;
        let bytes = &mut self.bytes;
        self.frames.retain(|frame| {
            let stays = frame.offline || !frame.is_hopeless(now, max_sends);
            if !stays {
                *entries -= frame.entries.len();
                *bytes -= bytes_of(&frame.entries);
                given_up.extend(
                    frame
                        .entries
                        .iter()
                        .map(|(conversation, entry)| (*conversation, entry.seq)),
                );
            }
            stays
        });
        given_up
    }

    /// Returns whether a frame is due and has exhausted its retries.
    pub(super) fn is_hopeless(&self, now: Moment, max_sends: u32) -> bool {
        self.frames.iter().any(|frame| frame.is_hopeless(now, max_sends))
    }

    /// Gives every due frame a new sync ID, in order, and passes it to `show`.
    pub(super) fn send_again(&mut self, now: Moment, next_due: Moment, mut show: impl FnMut(u32, &Frame)) {
        let mut frames = std::mem::take(&mut self.frames);
        for frame in frames.iter_mut().filter(|frame| frame.due <= now) {
            let sync_id = self.next_sync_id();
            frame.sync_ids.push(sync_id);
            frame.due = next_due;
            show(sync_id, frame);
        }
        self.frames = frames;
    }

    /// Drops everything. Returns whether an offline batch was pending.
    pub(super) fn clear(&mut self) -> bool {
        let offline = self.frames.iter().any(|frame| frame.offline);
        self.frames = VecDeque::new();
        self.entries = 0;
        self.bytes = 0;
        self.echoes = Vec::new();
        offline
    }

    /// Returns the number of unacknowledged entries, excluding echoes.
    pub(super) fn entries(&self) -> usize {
        self.entries
    }

    /// Returns the body bytes of the unacknowledged entries.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn echoes(&self) -> usize {
        self.echoes.len()
    }
}

/// Returns how many sync IDs were issued after `number`, up to `last`, allowing for wraparound.
fn numbers_since(number: u32, last: u32) -> u32 {
    (last + SYNC_IDS - number) % SYNC_IDS
}

fn bytes_of(entries: &Entries) -> usize {
    entries.iter().map(|(_, entry)| entry.body.len()).sum()
}
