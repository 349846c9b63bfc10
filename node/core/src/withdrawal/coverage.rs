//! Decides whether a copy of the log has every withdrawal since a time.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The records that the nodes on one volume have written. It is random.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StreamId(pub u64);

/// One file of a stream. Only its stream's node appends to it, so of two copies the longer wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SegmentId {
    /// When it began, in Unix milliseconds. It rises within a stream.
    pub start_ms: i64,
    pub stream: StreamId,
}

impl SegmentId {
    /// Returns the name of its file.
    #[must_use]
    pub fn name(self) -> String {
        format!("{}-{:016x}", self.start_ms, self.stream.0)
    }

    /// Reverses [`Self::name`].
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        let (start, stream) = name.split_once('-')?;
        let id = Self {
            start_ms: start.parse().ok()?,
            stream: StreamId(u64::from_str_radix(stream, 16).ok()?),
        };
        (id.name() == name).then_some(id)
    }
}

/// A record about the log itself. It is stored with postcard, so variants are only appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mark {
    /// The first record of a segment, with the stream's previous segment and its length.
    Begin(Option<(SegmentId, u64)>),
    /// A stream's node has stopped.
    End {
        /// The stream's latest segment.
        segment: SegmentId,
        /// The length that the segment had at least.
        length: u64,
        /// Whether the writer of this record had all records of that stream.
        is_whole: bool,
    },
    /// Some earlier withdrawals were not logged.
    Missed,
    /// The segments that began before a time were deleted.
    Trimmed {
        /// In Unix milliseconds.
        below_ms: i64,
        /// The time of their newest record.
        through_ms: i64,
    },
}

/// Why a copy of the log may lack withdrawals. Times are in Unix milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// It is complete only from this time on.
    BeginsAt(i64),
    /// A segment that had ended by this time is missing or damaged.
    Damaged(i64),
    /// A node that is absent, and did not stop cleanly, may have logged more after this time.
    Open(i64),
}

/// What the segments of one copy say about its completeness. The order of the calls does not matter.
#[derive(Debug, Clone, Default)]
pub struct Coverage {
    /// Each segment's length, and the time of its newest record.
    segments: BTreeMap<SegmentId, (u64, i64)>,
    /// The length that a segment must have, and when that was recorded.
    required: BTreeMap<SegmentId, (u64, i64)>,
    /// The time until which a stream may have lost records after a segment. `i64::MIN` if it has not.
    ends: BTreeMap<SegmentId, i64>,
    missed_ms: Option<i64>,
    trimmed: Option<(i64, i64)>,
}

impl Coverage {
    /// Adds a record that ends at `length` in its segment.
    pub fn add(&mut self, id: SegmentId, length: u64, at_ms: i64, mark: Option<Mark>) {
        let known = self.segments.entry(id).or_insert((length, at_ms));
        *known = (known.0.max(length), known.1.max(at_ms));
        match mark {
            None | Some(Mark::Begin(None)) => {}
            Some(Mark::Begin(Some((previous, length)))) => self.require(previous, length, at_ms),
            Some(Mark::End {
                segment,
                length,
                is_whole,
            }) => {
                self.require(segment, length, at_ms);
                let until_ms = if is_whole { i64::MIN } else { at_ms };
                let known = self.ends.entry(segment).or_insert(until_ms);
                *known = until_ms.min(*known);
            }
            Some(Mark::Missed) => self.missed_ms = self.missed_ms.max(Some(at_ms)),
            Some(Mark::Trimmed { below_ms, through_ms }) => {
                let (below, through) = self.trimmed.unwrap_or((below_ms, through_ms));
                self.trimmed = Some((below.max(below_ms), through.max(through_ms)));
            }
        }
    }

    fn require(&mut self, id: SegmentId, length: u64, at_ms: i64) {
        let known = self.required.entry(id).or_insert((length, at_ms));
        *known = (length, at_ms).max(*known);
    }

    /// Returns each segment's length and the time of its newest record, the oldest segment first.
    #[must_use]
    pub fn segments(&self) -> &BTreeMap<SegmentId, (u64, i64)> {
        &self.segments
    }

    /// Returns a segment's length, which is 0 if it is absent.
    #[must_use]
    pub fn length(&self, id: SegmentId) -> u64 {
        self.segments.get(&id).map_or(0, |(length, _)| *length)
    }

    /// Returns the total length of the segments.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.segments.values().map(|(length, _)| length).sum()
    }

    /// Returns a stream's latest segment.
    #[must_use]
    pub fn latest(&self, stream: StreamId) -> Option<SegmentId> {
        self.segments.keys().rev().find(|id| id.stream == stream).copied()
    }

    /// Returns whether a record says that a stream has ended with this segment.
    #[must_use]
    pub fn has_ended(&self, id: SegmentId) -> bool {
        self.ends.contains_key(&id)
    }

    /// Returns the latest segment of each stream.
    #[must_use]
    pub fn heads(&self) -> Vec<SegmentId> {
        let latest = BTreeMap::from_iter(self.segments.keys().map(|id| (id.stream, *id)));
        latest.into_values().collect()
    }

    /// Returns whether a segment is too old to be kept.
    #[must_use]
    pub fn is_trimmed(&self, id: SegmentId) -> bool {
        id.start_ms < self.kept_from_ms()
    }

    /// Returns the start of the oldest segment that may be kept.
    #[must_use]
    pub fn kept_from_ms(&self) -> i64 {
        self.trimmed.map_or(i64::MIN, |(below_ms, _)| below_ms)
    }

    /// Forgets the trimmed segments, and returns those that were present.
    pub fn remove_trimmed(&mut self) -> Vec<SegmentId> {
        let below_ms = self.kept_from_ms();
        let removed = Vec::from_iter(self.segments.keys().copied().filter(|id| self.is_trimmed(*id)));
        self.segments.retain(|id, _| id.start_ms >= below_ms);
        self.required.retain(|id, _| id.start_ms >= below_ms);
        self.ends.retain(|id, _| id.start_ms >= below_ms);
        removed
    }

    /// Returns the record that trims the oldest segments, if the log exceeds `bytes_max` or has a segment
    /// whose records are all older than `oldest_ms`.
    #[must_use]
    pub fn trimming(&self, bytes_max: u64, oldest_ms: i64) -> Option<Mark> {
        let mut bytes = self.bytes();
        let mut below_ms = None;
        for (id, (length, newest_ms)) in &self.segments {
            if bytes <= bytes_max && *newest_ms >= oldest_ms {
                break;
            }
            bytes -= length;
            below_ms = Some(id.start_ms.saturating_add(1));
        }
        let below_ms = below_ms?;
        let trimmed = self.segments.iter().filter(|(id, _)| id.start_ms < below_ms);
        let newest = trimmed.map(|(_, (_, newest_ms))| *newest_ms);
        // The earlier record of a trimming may be among the segments.
        let through_ms = newest
            .chain(self.trimmed.map(|(_, through_ms)| through_ms))
            .max()?;
        Some(Mark::Trimmed { below_ms, through_ms })
    }

    fn begins_ms(&self) -> i64 {
        let first_ms = self.segments.keys().next().map_or(i64::MAX, |id| id.start_ms);
        let begins_ms = self.trimmed.map_or(first_ms, |(_, through_ms)| through_ms);
        begins_ms.max(self.missed_ms.unwrap_or(i64::MIN))
    }

    /// Returns the time from which there is no [gap](Self::gap), as long as each stream is live or has ended.
    #[must_use]
    pub fn complete_from_ms(&self) -> i64 {
        let mut last_gap_ms = i64::MIN;
        for id in self.heads() {
            last_gap_ms = last_gap_ms.max(self.ends.get(&id).copied().unwrap_or(i64::MIN));
        }
        for (id, (length, at_ms)) in &self.required {
            if !self.is_trimmed(*id) && self.length(*id) < *length {
                last_gap_ms = last_gap_ms.max(*at_ms);
            }
        }
        self.begins_ms().max(last_gap_ms.saturating_add(1))
    }

    /// Returns why withdrawals since a time may be missing. The `live` streams have just been copied from
    /// their nodes.
    #[must_use]
    pub fn gap(&self, since_ms: i64, live: &BTreeSet<StreamId>) -> Option<Gap> {
        let begins_ms = self.begins_ms();
        if begins_ms > since_ms {
            return Some(Gap::BeginsAt(begins_ms));
        }
        for (id, (length, at_ms)) in &self.required {
            if *at_ms >= since_ms && !self.is_trimmed(*id) && self.length(*id) < *length {
                return Some(Gap::Damaged(*at_ms));
            }
        }
        let is_open = |id: &SegmentId| {
            !live.contains(&id.stream) && self.ends.get(id).is_none_or(|until_ms| *until_ms >= since_ms)
        };
        let open = self.heads().into_iter().filter(is_open);
        let newest = open.filter_map(|id| self.segments.get(&id).map(|(_, newest_ms)| *newest_ms));
        newest.min().map(Gap::Open)
    }
}
