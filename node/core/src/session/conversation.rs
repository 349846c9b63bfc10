//! One conversation of a session: position, confirmations, and what is on its way from the database.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::conversation::{Entry, SettledNotices};
use crate::id::{AccountId, Seq};
use crate::session::Position;
use crate::time::Moment;

/// What the account is not shown moves its durable cursor only by so many places at once: somebody who comes into a room would
/// cost a write per member who is online otherwise.
const PASSED_OVER_UNSAVED_MAX: u64 = 256;

#[derive(Debug, Default)]
pub(super) struct Channel {
    /// The last entry handed on or passed over; `None` while it is not known where to begin.
    pub(super) position: Option<Seq>,
    /// Where it began: what is before was never this session's to hand on.
    began: Seq,
    /// Confirmed by the client without a gap.
    pub(super) confirmed: Seq,
    /// The newest entry that the client itself confirmed.
    told: Seq,
    /// Echoes are confirmed that have not asked for the cursor to be saved.
    has_deferred: bool,
    /// The durable cursor, as last seen.
    pub(super) cursor: Seq,
    /// Notices that need not be told again.
    settled: SettledNotices,
    /// The newest entry known to exist.
    pub(super) wanted: Seq,
    /// Entries up to here are backlog: delivered by the offline procedure while that lasts.
    pub(super) backlog_until: Seq,
    /// What was handed on or passed over behind `confirmed` up to the position, in order.
    handed: VecDeque<Handed>,
    /// Entries that came ahead of a gap, ascending, without gap among themselves.
    held: VecDeque<Arc<Entry>>,
    /// A fetch is under way until this moment.
    pub(super) fetching_until: Option<Moment>,
    /// A move of the cursor is under way until this moment.
    pub(super) moving_until: Option<Moment>,
    /// Something failed; not before this moment again.
    pub(super) retry_at: Option<Moment>,
    /// Sequence number and timestamp of the highest entry delivered or passed over.
    newest: Option<(Seq, i64)>,
    /// Set after a reset: delivery resumes at the database's cursor, but no later than this.
    resume_by: Option<Seq>,
}

/// An entry that was handed on; or a run that was passed over, by its last place.
#[derive(Debug)]
struct Handed {
    seq: Seq,
    confirmed: bool,
    /// Offered often enough: it is sent again only at the next login or request for offline messages.
    given_up: bool,
}

impl Channel {
    /// A channel that has forgotten its position and reads it from the database again.
    pub(super) fn resuming_by(seq: Seq) -> Self {
        Self {
            resume_by: Some(seq),
            ..Self::default()
        }
    }

    /// As [`Self::resuming_by`], where the history is probably intact: notices that were settled stay so.
    pub(super) fn rechecking(&self, seq: Seq) -> Self {
        Self {
            settled: self.settled,
            ..Self::resuming_by(seq)
        }
    }

    /// Whether only the database may set the position. A cursor that came with a message may predate the reset.
    pub(super) fn was_reset(&self) -> bool {
        self.resume_by.is_some()
    }

    /// Whether the entry reuses a sequence number. Timestamps increase within a conversation, so an entry that is newer than
    /// the highest one seen, yet numbered no higher, proves that commits were lost.
    pub(super) fn is_contradicted_by(&self, entry: &Entry) -> bool {
        self.newest
            .is_some_and(|(seq, timestamp_ns)| entry.seq <= seq && entry.timestamp_ns > timestamp_ns)
    }

    /// Whether the position has passed the entry without this session seeing it or any later one.
    pub(super) fn has_passed_unseen(&self, entry: &Entry) -> bool {
        self.is_past(entry) && self.newest.is_none_or(|(seq, _)| seq < entry.seq)
    }

    /// Begins at a cursor, if it has not begun.
    pub(super) fn begin(&mut self, cursor: Seq) {
        if self.position.is_none() {
            self.position = Some(cursor);
            self.began = cursor;
            self.confirmed = cursor;
            self.cursor = self.cursor.max(cursor);
            self.wanted = self.wanted.max(cursor);
        }
    }

    /// The database has said where the conversation stands; `is_new`: while the session still looked for its places. Where it begins
    /// so, what another device has been told of was there before it.
    pub(super) fn take(&mut self, position: &Position, is_new: bool) {
        if is_new && self.position.is_none() {
            self.settled = position.settled;
        }
        self.begin(
            self.resume_by
                .map_or(position.cursor, |seq| seq.min(position.cursor)),
        );
        self.cursor = self.cursor.max(position.cursor);
        self.wanted = self.wanted.max(position.head);
    }

    /// Whether the client is shown an entry; one that it waits for (`is_owed`) whatever other devices were told, and
    /// even if it has not opted in to `extensions`.
    pub(super) fn shows(&self, entry: &Entry, account: &AccountId, extensions: bool, is_owed: bool) -> bool {
        let is_readable = extensions || !entry.kind.is_extension();
        entry.shown_to(account) && (is_owed || (is_readable && !self.settled.covers(account, entry)))
    }

    /// The entry is the next one to hand on.
    pub(super) fn is_next(&self, entry: &Entry) -> bool {
        self.position.is_some_and(|position| entry.seq == position.next())
    }

    /// The entry has been handed on (or passed over) by this session.
    pub(super) fn is_past(&self, entry: &Entry) -> bool {
        self.position.is_some_and(|position| entry.seq <= position)
    }

    /// A past entry was handed on (or passed over) by this session, and not by another before it began.
    pub(super) fn has_handed_on(&self, entry: &Entry) -> bool {
        self.is_past(entry) && entry.seq > self.began
    }

    /// Some of the backlog has not been handed on.
    pub(super) fn has_backlog(&self) -> bool {
        self.position.is_none_or(|position| position < self.backlog_until)
    }

    /// Something exists that has not been handed on.
    pub(super) fn is_behind(&self) -> bool {
        self.position.is_none_or(|position| position < self.wanted)
    }

    /// The next entry is handed on; `confirmed` at once when nothing will be confirmed for it.
    pub(super) fn hand_on(&mut self, entry: &Entry, confirmed: bool) {
        self.newest = self.newest.max(Some((entry.seq, entry.timestamp_ns)));
        self.advance(entry.seq, confirmed);
    }

    fn advance(&mut self, seq: Seq, confirmed: bool) {
        self.position = Some(seq);
        self.wanted = self.wanted.max(seq);
        match self.handed.back_mut() {
            // Runs of what needs no confirmation are one, however long.
            Some(last) if last.confirmed && confirmed => last.seq = seq,
            _ => self.handed.push_back(Handed {
                seq,
                confirmed,
                given_up: false,
            }),
        }
        self.settle();
    }

    /// There is nothing to hand on behind `from` up to `to`.
    pub(super) fn skip(&mut self, from: Seq, to: Seq) {
        if self
            .position
            .is_some_and(|position| from <= position && position < to)
        {
            self.advance(to, true);
        }
    }

    /// The client has this entry.
    pub(super) fn confirm(&mut self, seq: Seq) {
        let place = self.handed.partition_point(|handed| handed.seq < seq);
        if let Some(handed) = self.handed.get_mut(place).filter(|handed| handed.seq == seq) {
            handed.confirmed = true;
            self.told = self.told.max(seq);
            self.join(place);
            self.settle();
        }
    }

    /// The client has its own entry. That alone does not save the cursor until [`Self::end_deferral`].
    pub(super) fn confirm_deferred(&mut self, seq: Seq) {
        let told = self.told;
        self.confirm(seq);
        (self.told, self.has_deferred) = (told, true);
    }

    /// Returns whether there were deferred confirmations.
    pub(super) fn end_deferral(&mut self) -> bool {
        if self.has_deferred {
            self.told = self.told.max(self.confirmed);
        }
        std::mem::take(&mut self.has_deferred)
    }

    /// Returns the last entry, if the client has confirmed everything that the session knows of.
    pub(super) fn caught_up_at(&self) -> Option<Seq> {
        self.position
            .filter(|position| *position == self.confirmed && !self.is_behind())
    }

    /// The client never confirms this entry.
    pub(super) fn give_up(&mut self, seq: Seq) {
        let place = self.handed.partition_point(|handed| handed.seq < seq);
        if let Some(handed) = self.handed.get_mut(place).filter(|handed| handed.seq == seq) {
            handed.given_up = true;
        }
    }

    /// Makes a run of what is confirmed one after the other: behind an entry that is never confirmed there may come very many.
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

    /// What was handed on and not confirmed counts as not handed on, with all behind it.
    pub(super) fn roll_back(&mut self) {
        self.roll_back_to(|handed| !handed.confirmed && !handed.given_up);
    }

    /// Makes the first abandoned entry, and everything after it, undelivered again.
    pub(super) fn retry_abandoned(&mut self) {
        self.roll_back_to(|handed| handed.given_up && !handed.confirmed);
    }

    fn roll_back_to(&mut self, is_first: impl Fn(&Handed) -> bool) {
        if let Some(place) = self.handed.iter().position(is_first) {
            self.handed.truncate(place);
            self.position = Some(self.handed.back().map_or(self.confirmed, |last| last.seq));
        }
    }

    /// Keeps an entry that came ahead of a gap; whether it was kept.
    pub(super) fn hold(&mut self, entry: Arc<Entry>) -> bool {
        let fits = self.held.back().is_none_or(|last| entry.seq == last.seq.next());
        if fits {
            self.held.push_back(entry);
        }
        fits
    }

    /// The first entry held that is not past; older ones are let go. Returns also how many were.
    pub(super) fn first_held(&mut self) -> (Option<Arc<Entry>>, usize) {
        let mut dropped = 0;
        while self.held.front().is_some_and(|entry| self.is_past(entry)) {
            self.held.pop_front();
            dropped += 1;
        }
        (self.held.front().cloned(), dropped)
    }

    /// Lets go of everything held; how much it was.
    pub(super) fn drop_held(&mut self) -> usize {
        let count = self.held.len();
        self.held = VecDeque::new();
        count
    }

    /// Whether the durable cursor is to be moved to what is confirmed.
    pub(super) fn has_unsaved(&self) -> bool {
        self.told.min(self.confirmed) > self.cursor
            || self.confirmed.0.saturating_sub(self.cursor.0) >= PASSED_OVER_UNSAVED_MAX
    }

    /// The client's confirmations are durable, and nothing is on its way.
    pub(super) fn is_durable(&self) -> bool {
        self.moving_until.is_none() && !self.has_unsaved()
    }
}
