//! A session's state for one conversation: its position, acknowledgements and database requests.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::conversation::{Entry, SettledNotices};
use crate::id::{AccountId, Seq};
use crate::session::Position;
use crate::time::Moment;

/// Skipped entries move the durable cursor only after this many. Otherwise every join to a room would cost
/// one write per online member.
const PASSED_OVER_UNSAVED_MAX: u64 = 256;
/// An announced entry counts as deleted after this many fetches without it. The first may have begun before
/// its commit.
const FETCHES_PER_HEAD: u8 = 2;
/// The most entries before the cursor that a session reads in a conversation that it has joined since its
/// login.
const LOOKBACK_MAX: u64 = 256;

#[derive(Debug, Default)]
pub(super) struct Channel {
    /// The last entry sent or skipped; `None` while the starting point is unknown.
    pub(super) position: Option<Seq>,
    /// The starting position, or the end of a gap. This session did not deliver the entries up to here.
    began: Seq,
    /// All entries up to here are acknowledged or skipped.
    pub(super) confirmed: Seq,
    /// The newest entry that the client itself acknowledged.
    told: Seq,
    /// Whether echoes have been acknowledged without saving the cursor.
    has_deferred: bool,
    /// The durable cursor, as last seen.
    pub(super) cursor: Seq,
    /// The notices to skip.
    settled: SettledNotices,
    /// The cursor, if the position began before it. Another device may have moved it since the login.
    lookback_until: Seq,
    /// The newest entry known to exist.
    pub(super) wanted: Seq,
    /// The newest entry that the journal has reported, and the fetches that are left to find it.
    announced: Seq,
    fetches_left: u8,
    /// Entries up to here are backlog. While offline delivery is active, they are sent in its batches.
    pub(super) backlog_until: Seq,
    /// The entries sent or skipped after `confirmed`, up to the position, in order.
    handed: VecDeque<SentEntry>,
    /// Consecutive entries that arrived ahead of a gap, in ascending order.
    held: VecDeque<Arc<Entry>>,
    /// The place of the last gap notice sent.
    pub(super) gap: Option<Seq>,
    /// The timeout of the fetch in flight.
    pub(super) fetching_until: Option<Moment>,
    /// The timeout of the cursor update in flight.
    pub(super) moving_until: Option<Moment>,
    /// The earliest retry after a failure.
    pub(super) retry_at: Option<Moment>,
    /// Sequence number and timestamp of the highest entry sent or skipped.
    newest: Option<(Seq, i64)>,
    /// Whether that entry [`has_home_timestamp`].
    is_newest_from_home: bool,
    /// Set after a reset: delivery resumes at the database's cursor, but no later than this.
    resume_by: Option<Seq>,
}

/// A sent entry, or a run of acknowledged or skipped entries identified by its last `seq`.
#[derive(Debug)]
struct SentEntry {
    seq: Seq,
    confirmed: bool,
    /// Whether its retries are exhausted. It is resent only at the next login or request for offline
    /// messages.
    given_up: bool,
}

/// Whether the conversation's home chose the entry's timestamp, above those of all earlier entries.
fn has_home_timestamp(entry: &Entry) -> bool {
    entry.mid.is_none() && !entry.is_imported() && !entry.is_gap()
}

impl Channel {
    /// Returns a channel without a position, which it reads from the database again.
    pub(super) fn resuming_by(seq: Seq) -> Self {
        Self {
            resume_by: Some(seq),
            ..Self::default()
        }
    }

    /// Like [`Self::resuming_by`], for a history that is probably intact. It keeps the notices to skip.
    pub(super) fn rechecking(&self, seq: Seq) -> Self {
        let mut fresh = Self {
            settled: self.settled,
            ..Self::resuming_by(seq)
        };
        // The fetch in flight may be older than these entries.
        if self.fetching_until.is_some() {
            fresh.announce(self.wanted.max(self.announced));
        }
        fresh
    }

    /// Records an entry that has been committed, but may be deleted or invisible.
    pub(super) fn announce(&mut self, seq: Seq) {
        if seq > self.wanted {
            self.announced = self.announced.max(seq);
            self.fetches_left = FETCHES_PER_HEAD;
        }
    }

    pub(super) fn end_fetch(&mut self) {
        self.fetching_until = None;
        self.fetches_left = self.fetches_left.saturating_sub(1);
        if self.fetches_left == 0 {
            self.announced = Seq(0);
        }
    }

    /// Returns whether an announced entry is the only reason to read.
    pub(super) fn is_repairing(&self) -> bool {
        self.announced > self.wanted && self.position.unwrap_or_default() >= self.wanted
    }

    /// Whether a cursor that came with a message may set the position. It may predate a reset, or come from
    /// another device.
    pub(super) fn may_begin_at(&self, cursor: Seq) -> bool {
        self.resume_by.is_none() && cursor == Seq(0)
    }

    /// Whether the entry may reuse a sequence number: it is newer than the highest one seen, yet numbered no
    /// higher.
    pub(super) fn is_contradicted_by(&self, entry: &Entry) -> bool {
        self.newest
            .is_some_and(|(seq, timestamp_ns)| entry.seq <= seq && entry.timestamp_ns > timestamp_ns)
    }

    /// Whether only lost commits explain the contradiction. Replicated events arrive in any order of time.
    pub(super) fn is_loss_proven_by(&self, entry: &Entry) -> bool {
        self.is_contradicted_by(entry) && self.is_newest_from_home && has_home_timestamp(entry)
    }

    /// Whether the position has passed the entry without this session seeing it or any later one.
    pub(super) fn has_passed_unseen(&self, entry: &Entry) -> bool {
        self.is_past(entry) && self.newest.is_none_or(|(seq, _)| seq < entry.seq)
    }

    /// Sets the position to a cursor, unless it is already set.
    pub(super) fn begin(&mut self, cursor: Seq) {
        if self.position.is_none() {
            self.position = Some(cursor);
            self.began = cursor;
            self.confirmed = cursor;
            self.cursor = self.cursor.max(cursor);
            self.wanted = self.wanted.max(cursor);
        }
    }

    /// Applies the conversation's stored state. `is_new` is set until the session's first search completes.
    /// Only a channel that starts then skips notices, and a later one starts before the cursor.
    pub(super) fn take(&mut self, position: &Position, is_new: bool) {
        let cursor = position.cursor;
        if self.position.is_none() {
            if is_new {
                self.settled = position.settled;
            } else if self.resume_by.is_none() && position.floor < cursor {
                self.lookback_until = cursor;
                self.begin(position.floor.max(Seq(cursor.0.saturating_sub(LOOKBACK_MAX))));
            }
        }
        self.begin(self.resume_by.map_or(cursor, |seq| seq.min(cursor)));
        self.cursor = self.cursor.max(cursor);
        self.wanted = self.wanted.max(position.head);
    }

    /// Returns whether the client receives an entry. An echo that it is waiting for (`is_owed`) is sent
    /// regardless of other devices' acknowledgements and of `extensions`. Those acknowledgements never hide
    /// an entry that was stored since the login.
    pub(super) fn shows(
        &self,
        entry: &Entry,
        account: &AccountId,
        login_ns: i64,
        extensions: bool,
        is_owed: bool,
    ) -> bool {
        let is_readable = extensions || !entry.kind.is_extension();
        let is_acknowledged = entry.seq <= self.lookback_until || self.settled.covers(account, entry);
        let is_skipped = is_acknowledged && entry.timestamp_ns < login_ns && !entry.is_gap();
        entry.shown_to(account) && (is_owed || (is_readable && !is_skipped))
    }

    /// Returns whether the entry is the next one to send.
    pub(super) fn is_next(&self, entry: &Entry) -> bool {
        self.position.is_some_and(|position| entry.seq == position.next())
    }

    /// Returns whether the entry is at or before the position.
    pub(super) fn is_past(&self, entry: &Entry) -> bool {
        self.position.is_some_and(|position| entry.seq <= position)
    }

    /// Returns whether this session, rather than an earlier one, sent or skipped the entry.
    pub(super) fn has_handed_on(&self, entry: &Entry) -> bool {
        self.is_past(entry) && entry.seq > self.began
    }

    /// Returns whether some of the backlog has not been sent.
    pub(super) fn has_backlog(&self) -> bool {
        self.position.is_none_or(|position| position < self.backlog_until)
    }

    /// Returns whether an entry may exist that has not been sent.
    pub(super) fn is_behind(&self) -> bool {
        self.position
            .is_none_or(|position| position < self.wanted.max(self.announced))
    }

    /// Advances the position to the next entry. Set `confirmed` if it needs no acknowledgement.
    pub(super) fn hand_on(&mut self, entry: &Entry, confirmed: bool) {
        if entry.is_gap() {
            self.gap = Some(entry.seq);
            self.began = entry.seq;
        } else {
            self.gap.take_if(|gap| *gap >= entry.seq);
        }
        // An imported message can be older than the entries before it.
        if !entry.is_imported() && self.newest < Some((entry.seq, entry.timestamp_ns)) {
            self.newest = Some((entry.seq, entry.timestamp_ns));
            self.is_newest_from_home = has_home_timestamp(entry);
        }
        self.advance(entry.seq, confirmed);
    }

    fn advance(&mut self, seq: Seq, confirmed: bool) {
        self.position = Some(seq);
        self.wanted = self.wanted.max(seq);
        match self.handed.back_mut() {
            // Consecutive entries that need no acknowledgement share one record.
            Some(last) if last.confirmed && confirmed => last.seq = seq,
            _ => self.handed.push_back(SentEntry {
                seq,
                confirmed,
                given_up: false,
            }),
        }
        self.settle();
    }

    /// Skips the entries after `from` up to `to`, if the position is within that range.
    pub(super) fn skip(&mut self, from: Seq, to: Seq) {
        if self
            .position
            .is_some_and(|position| from <= position && position < to)
        {
            self.advance(to, true);
        }
    }

    /// Skips the entries of a gap up to `to`. The session's own submissions among them still need their
    /// echoes.
    pub(super) fn leave_out(&mut self, to: Seq) {
        if self.position.is_some_and(|position| position < to) {
            self.began = to;
            self.advance(to, true);
        }
    }

    /// Returns how many entries are known to follow the position.
    pub(super) fn unsent(&self) -> u32 {
        let count = self
            .position
            .map_or(0, |position| self.wanted.0.saturating_sub(position.0));
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Records the acknowledgement of an entry.
    pub(super) fn confirm(&mut self, seq: Seq) {
        // Clients nearly always acknowledge in order.
        if let Some(first) = self.handed.front_mut().filter(|first| first.seq == seq) {
            first.confirmed = true;
            self.told = self.told.max(seq);
            return self.settle();
        }
        let place = self.handed.partition_point(|handed| handed.seq < seq);
        if let Some(handed) = self.handed.get_mut(place).filter(|handed| handed.seq == seq) {
            handed.confirmed = true;
            self.told = self.told.max(seq);
            self.join(place);
            self.settle();
        }
    }

    /// Records the acknowledgement of an echo. It does not cause the cursor to be saved until
    /// [`Self::end_deferral`].
    pub(super) fn confirm_deferred(&mut self, seq: Seq) {
        let told = self.told;
        self.confirm(seq);
        self.told = told;
        self.has_deferred = true;
    }

    /// Lets deferred acknowledgements save the cursor. Returns whether there were any.
    pub(super) fn end_deferral(&mut self) -> bool {
        if self.has_deferred {
            self.told = self.told.max(self.confirmed);
        }
        std::mem::take(&mut self.has_deferred)
    }

    /// Returns the last entry, if the client has acknowledged everything that the session knows of.
    pub(super) fn caught_up_at(&self) -> Option<Seq> {
        self.position
            .filter(|position| *position == self.confirmed && !self.is_behind())
    }

    /// Stops retrying an entry that the client does not acknowledge.
    pub(super) fn give_up(&mut self, seq: Seq) {
        let place = self.handed.partition_point(|handed| handed.seq < seq);
        if let Some(handed) = self.handed.get_mut(place).filter(|handed| handed.seq == seq) {
            handed.given_up = true;
        }
    }

    /// Merges adjacent acknowledged records, because very many may follow an entry that is never
    /// acknowledged.
    fn join(&mut self, place: usize) {
        let is_confirmed = |place: usize| self.handed.get(place).is_some_and(|handed| handed.confirmed);
        if is_confirmed(place + 1) {
            self.handed.remove(place);
        }
        if place > 0 && self.handed[place - 1].confirmed {
            self.handed.remove(place - 1);
        }
    }

    fn settle(&mut self) {
        while let Some(handed) = self.handed.front().filter(|handed| handed.confirmed) {
            self.confirmed = handed.seq;
            self.handed.pop_front();
        }
    }

    /// Rewinds the position to before the first entry that is neither acknowledged nor abandoned.
    pub(super) fn roll_back(&mut self) {
        self.roll_back_to(|handed| !handed.confirmed && !handed.given_up);
    }

    /// Makes the first abandoned entry, and everything after it, undelivered again.
    pub(super) fn retry_abandoned(&mut self) {
        self.roll_back_to(|handed| handed.given_up && !handed.confirmed);
    }

    fn roll_back_to(&mut self, is_first: impl Fn(&SentEntry) -> bool) {
        if let Some(place) = self.handed.iter().position(is_first) {
            self.handed.truncate(place);
            self.position = Some(self.handed.back().map_or(self.confirmed, |last| last.seq));
        }
    }

    /// Keeps an entry that arrived ahead of a gap. Returns whether it was kept.
    pub(super) fn hold(&mut self, entry: Arc<Entry>) -> bool {
        let fits = self.held.back().is_none_or(|last| entry.seq == last.seq.next());
        if fits {
            self.held.push_back(entry);
        }
        fits
    }

    /// Drops the held entries that are at or before the position. Returns the first remaining one and the
    /// number dropped.
    pub(super) fn first_held(&mut self) -> (Option<Arc<Entry>>, usize) {
        let mut dropped = 0;
        while self.held.front().is_some_and(|entry| self.is_past(entry)) {
            self.held.pop_front();
            dropped += 1;
        }
        (self.held.front().cloned(), dropped)
    }

    /// Drops all held entries and returns their number.
    pub(super) fn drop_held(&mut self) -> usize {
        let count = self.held.len();
        self.held = VecDeque::new();
        count
    }

    /// Returns whether the durable cursor should be moved to `confirmed`.
    pub(super) fn has_unsaved(&self) -> bool {
        self.told.min(self.confirmed) > self.cursor
            || self.confirmed.0.saturating_sub(self.cursor.0) >= PASSED_OVER_UNSAVED_MAX
    }

    /// Returns whether the client's acknowledgements are durable and no cursor update is in flight.
    pub(super) fn is_durable(&self) -> bool {
        self.moving_until.is_none() && !self.has_unsaved()
    }
}
