//! Recognises imported messages, and those among them that an account has not read.

use serde::{Deserialize, Serialize};

use crate::conversation::{Entry, MAX_WINDOWS, RoomMember, Window, Windows};
use crate::id::{MessageKey, Seq};

/// Other keys begin with their time in milliseconds, which never gets this high.
const PREFIX: [u8; 4] = *b"\xffimp";

impl MessageKey {
    /// The first bytes of every key from [`Self::imported`].
    pub const IMPORTED_PREFIX: [u8; 4] = PREFIX;

    /// Returns the key of an imported message. `hash` is a keyed hash of its conversation and its ID in the
    /// source.
    #[must_use]
    pub fn imported(mut hash: [u8; 16], source_id: &str) -> Self {
        hash[..4].copy_from_slice(&PREFIX);
        // The bits of a float rise with its value, so numbered messages are appended to their conversation's
        // part of the index.
        if let Ok(number) = source_id.parse::<u64>() {
            hash[4..8].copy_from_slice(&(number as f32).to_bits().to_be_bytes());
        }
        // The key is also the ID of the message's attachment, whose last three bits are 0.
        hash[15] &= !0b111;
        Self(hash)
    }
}

impl Entry {
    /// Returns whether an import has stored it. An event never counts, because another cluster may have
    /// chosen its key.
    #[must_use]
    pub fn is_imported(&self) -> bool {
        self.key.0.starts_with(&PREFIX) && self.mid.is_none()
    }
}

/// The imported messages that an account has not read. The default is none, and the later range is the
/// greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Unread {
    /// Inclusive upper bound: the newest imported message when the range was set.
    pub until: Seq,
    /// Exclusive lower bound.
    pub after: Seq,
}

impl Unread {
    #[must_use]
    pub fn contains(self, seq: Seq) -> bool {
        self.after < seq && seq <= self.until
    }
}

/// A conversation's longest runs of imported messages and its newest one, as `(after, until]` in order.
/// Readers skip them, and check the entries of evicted runs one by one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Runs(Vec<(Seq, Seq)>);

impl Runs {
    /// Reads them from the system account's row.
    #[must_use]
    pub fn of(row: Option<&RoomMember>) -> Self {
        let windows = row.iter().flat_map(|row| row.windows.as_slice());
        let runs = windows.filter_map(|window| Some((window.after, window.until?)));
        Self(runs.collect())
    }

    pub(super) fn to_windows(&self) -> Windows {
        let window = |&(after, until): &(Seq, Seq)| Window {
            after,
            until: Some(until),
        };
        Windows::from_stored(self.0.iter().map(window).collect())
    }

    /// Records that the entries after `after` up to the head, `until`, are imported.
    pub(super) fn add(&mut self, after: Seq, until: Seq) {
        if let Some(last) = self.0.last_mut().filter(|last| last.1 == after) {
            last.1 = until;
            return;
        }
        let length = |index: &usize| self.0[*index].1.0 - self.0[*index].0.0;
        let shortest = (0..self.0.len()).min_by_key(length);
        if let Some(index) = shortest.filter(|_| self.0.len() >= MAX_WINDOWS) {
            self.0.remove(index);
        }
        self.0.push((after, until));
    }

    /// Returns the first entry of each run, in order.
    #[must_use]
    pub fn beginnings(&self) -> Vec<Seq> {
        self.0.iter().map(|(after, _)| after.next()).collect()
    }

    /// Returns the ranges `(after, until]` outside the runs, newest first.
    #[must_use]
    pub fn gaps(&self, head: Seq) -> Vec<(Seq, Seq)> {
        let mut gaps = Vec::new();
        let mut end = head;
        for &(after, until) in self.0.iter().rev().chain(&[(Seq(0), Seq(0))]) {
            gaps.extend((until < end).then_some((until, end)));
            end = after;
        }
        gaps
    }

    /// Returns the newest imported message, or 0.
    pub(super) fn newest(&self) -> Seq {
        self.0.last().map_or(Seq(0), |(_, until)| *until)
    }

    /// Returns whether an imported message may lie at or before `seq`.
    pub(super) fn begin_by(&self, seq: Seq) -> bool {
        let may_have_evicted = self.0.len() >= MAX_WINDOWS && seq > Seq(0);
        may_have_evicted || self.0.first().is_some_and(|(after, _)| *after < seq)
    }

    /// Returns the range that is in effect. A message that was imported later counts as read, and so do all
    /// before it.
    #[must_use]
    pub fn unread(&self, stored: Unread) -> Unread {
        if stored.until < self.newest() {
            Unread::default()
        } else {
            stored
        }
    }

    /// Returns the end of the read imported messages that directly follow `place`, or `place`.
    #[must_use]
    pub fn skip_forward(&self, place: Seq, stored: Unread) -> Seq {
        let unread = self.unread(stored);
        match self
            .0
            .iter()
            .find(|(after, until)| (*after..*until).contains(&place))
        {
            Some(&(_, until)) if unread == Unread::default() => until,
            Some(&(_, until)) => until.min(unread.after).max(place),
            None => place,
        }
    }

    /// Returns the position before the read imported messages that end at `place`, or `place`.
    #[must_use]
    pub fn skip_back(&self, place: Seq, stored: Unread) -> Seq {
        match self
            .0
            .iter()
            .find(|(after, until)| *after < place && place <= *until)
        {
            Some(&(after, _)) if !self.unread(stored).contains(place) => after,
            _ => place,
        }
    }
}
