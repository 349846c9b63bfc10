//! How far one conversation has been shipped, and where it continues after a failure.

use super::{LogEvent, Owed, Stream};
use crate::conversation::Operation;
use crate::id::{DataCenterNumber, Seq};
use crate::time::Moment;

/// Entries by which the first resend goes back.
const FIRST_STEP: u64 = 8;

/// The two ends of the link.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ends {
    pub(super) own: DataCenterNumber,
    pub(super) peer: DataCenterNumber,
}

/// The search for the log position from which the peer can continue.
#[derive(Debug, Clone, Copy)]
struct Rewind {
    /// The search ends when the peer has the log up to here.
    stuck_at: Seq,
    /// Where the current resend began.
    from: Seq,
    step: u64,
    /// The log has no events before `from`.
    is_at_start: bool,
    has_sent_baseline: bool,
}

/// The next step after an [`Answer::Missing`](super::Answer::Missing).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Remedy {
    Resend,
    Baseline,
    /// Everything has been tried.
    None,
}

#[derive(Debug)]
pub(super) struct Progress {
    pub(super) stream: Stream,
    pub(super) adopted: Moment,
    /// The owed row's bounds as last seen.
    pub(super) first: Seq,
    pub(super) last: Seq,
    /// Results of other attempts are ignored.
    pub(super) attempt: u64,
    /// A read or a baseline is queued or running.
    pub(super) is_busy: bool,
    /// The first entry that the peer may lack.
    resume: Seq,
    /// The first entry that has not been read.
    next: Seq,
    /// Foreign events up to here are sent, except the peer's own.
    relay_until: Seq,
    /// The last unacknowledged event of a third data centre that was left out.
    left_out: Option<Seq>,
    /// While it is set, all events are sent.
    rewind: Option<Rewind>,
}

impl Progress {
    pub(super) fn new(now: Moment, owed: Owed, stream: Stream, attempt: u64) -> Self {
        let resume = owed.first.max(Seq(1));
        let mut progress = Self {
            stream,
            adopted: now,
            first: owed.first,
            last: owed.last.max(resume),
            attempt,
            is_busy: false,
            resume,
            next: resume,
            relay_until: Seq(0),
            left_out: None,
            rewind: None,
        };
        if owed.first == Seq(0) {
            progress.begin_with_baseline(progress.last);
        }
        progress
    }

    pub(super) fn is_acknowledged(&self) -> bool {
        self.resume > self.last
    }

    /// Returns whether a response about the log up to `through` is still relevant.
    pub(super) fn awaits(&self, through: Seq) -> bool {
        through >= self.resume
    }

    /// Returns the next entries to read: at most `limit`, and at most `ahead` beyond the last
    /// acknowledgement.
    pub(super) fn unread(&self, limit: u64, ahead: u64) -> Option<(Seq, Seq)> {
        // A resend that may fail again is tested with a single shipment.
        let is_probing = self.rewind.is_some_and(|rewind| rewind.from == self.resume);
        let ahead = if is_probing { 1 } else { ahead };
        let has_room = self.next.0.saturating_sub(self.resume.0) < ahead;
        let to = Seq(self.next.0.saturating_add(limit).saturating_sub(1)).min(self.last);
        (has_room && self.next <= to).then_some((self.next, to))
    }

    /// Records that the log was read up to `through`, and that its first event there is at `found`.
    pub(super) fn read(&mut self, found: Seq, through: Seq) {
        if let Some(rewind) = &mut self.rewind {
            rewind.is_at_start |= rewind.from == self.next && found > self.next;
        }
        self.next = through.next();
    }

    /// Returns whether to send an event now.
    pub(super) fn select(&mut self, event: &LogEvent, ends: Ends, relays_rooms: bool) -> bool {
        let origin = event.submission.event().map(|(event, _)| event.mid.origin());
        if self.rewind.is_some() || origin == Some(ends.own) {
            return true;
        }
        if origin == Some(ends.peer) {
            return false;
        }
        let is_of_room = matches!(event.submission.operation, Operation::Room(_));
        let is_relayed = event.seq <= self.relay_until || relays_rooms && is_of_room;
        if !is_relayed {
            self.left_out = Some(event.seq);
        }
        is_relayed
    }

    /// Records that the peer has the log up to `through`.
    pub(super) fn present(&mut self, through: Seq) {
        self.resume = through.next();
        self.next = self.next.max(self.resume);
        self.left_out.take_if(|seq| *seq <= through);
        self.rewind.take_if(|rewind| rewind.stuck_at <= through);
    }

    /// Records that the peer lacks part of the log up to `through`, and picks a remedy. The caller starts a
    /// new attempt.
    pub(super) fn missing(&mut self, through: Seq) -> Remedy {
        self.relay_until = self.last;
        let rewind = match self.rewind {
            None if self.left_out.is_some() => return Remedy::Resend,
            Some(rewind) if rewind.has_sent_baseline => return Remedy::None,
            Some(rewind) if rewind.is_at_start => {
                self.begin_with_baseline(rewind.stuck_at.max(through));
                return Remedy::Baseline;
            }
            Some(rewind) => rewind,
            None => Rewind {
                stuck_at: through,
                from: self.resume,
                step: FIRST_STEP,
                is_at_start: false,
                has_sent_baseline: false,
            },
        };
        self.resume = Seq(rewind.from.0.saturating_sub(rewind.step).max(1));
        self.rewind = Some(Rewind {
            stuck_at: rewind.stuck_at.max(through),
            from: self.resume,
            step: rewind.step.saturating_mul(2),
            is_at_start: self.resume == Seq(1),
            has_sent_baseline: false,
        });
        Remedy::Resend
    }

    /// Reads again from the last acknowledgement.
    pub(super) fn restart(&mut self, attempt: u64) {
        self.attempt = attempt;
        self.next = self.resume;
        self.is_busy = false;
        self.left_out = None;
    }

    fn begin_with_baseline(&mut self, stuck_at: Seq) {
        self.resume = Seq(1);
        self.rewind = Some(Rewind {
            stuck_at,
            from: Seq(1),
            step: FIRST_STEP,
            is_at_start: true,
            has_sent_baseline: true,
        });
    }
}
