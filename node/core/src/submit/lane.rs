//! One lane: its messages without an outcome, in order, and its current attempt.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use crate::backoff::Backoff;
use crate::conversation::{Entry, EntryKind, KnownEntry, Operation, RoomOperation, Submission};
use crate::id::{NodeName, Seq, Tenure};
use crate::submit::{Answer, Config, Effect, LaneId, LaneStamp, Outcome};
use crate::time::Moment;

/// The state of a lane's connection to its home.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The next message opens the conversation.
    Closed,
    /// The lane reopens at this moment.
    Waiting(Moment),
    /// An open request is in flight, and times out at this moment.
    Opening(Moment),
    Open {
        /// The tenure that submissions must name.
        tenure: Tenure,
        /// The timeout of the next response, if any submission is in flight.
        answer_by: Moment,
        /// When to resume sending after the home's queue was full.
        stalled_until: Option<Moment>,
    },
}

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) id: LaneId,
    pub(super) home: Option<NodeName>,
    pub(super) stage: Stage,
    pub(super) pending: VecDeque<Arc<Submission>>,
    /// How many of `pending`, from the front, were sent in this attempt.
    sent: usize,
    /// Index of the first of `pending` within this attempt.
    first_index: u32,
    pub(super) attempt: u64,
    /// Openings since the last response with an outcome.
    pub(super) fruitless: u32,
    /// Stalls since then.
    stalls: u32,
    pub(super) last_used: Moment,
    pub(super) session_closed: bool,
}

impl Lane {
    pub(super) fn new(id: LaneId, now: Moment) -> Self {
        Self {
            id,
            home: None,
            stage: Stage::Closed,
            pending: VecDeque::new(),
            sent: 0,
            first_index: 0,
            attempt: 0,
            fruitless: 0,
            stalls: 0,
            last_used: now,
            session_closed: false,
        }
    }

    /// Returns the lane's next timeout.
    pub(super) fn deadline(&self, config: &Config) -> Moment {
        match self.stage {
            Stage::Waiting(until) | Stage::Opening(until) => until,
            Stage::Open {
                answer_by,
                stalled_until,
                ..
            } if !self.pending.is_empty() => stalled_until.map_or(answer_by, |until| until.min(answer_by)),
            Stage::Closed | Stage::Open { .. } => self.last_used.plus_ms(config.idle_ms),
        }
    }

    /// Sends `home` an open request with a new attempt. Every message without an outcome will be resent.
    pub(super) fn open(
        &mut self,
        now: Moment,
        home: NodeName,
        attempt: u64,
        config: &Config,
        effects: &mut Vec<Effect>,
    ) {
        for submission in self.pending.iter_mut().take(self.sent) {
            let again = Arc::make_mut(submission);
            again.attempt = again.attempt.saturating_add(1);
        }
        self.sent = 0;
        self.first_index = 0;
        self.attempt = attempt;
        self.fruitless = self.fruitless.saturating_add(1);
        self.stage = Stage::Opening(now.plus_ms(config.answer_timeout_ms));
        self.home = Some(home.clone());
        effects.push(Effect::SendOpen {
            to: home,
            lane: self.id,
            attempt,
        });
    }

    /// Sends the messages that have not been sent in this attempt, unless the lane is not open or is stalled.
    pub(super) fn send(&mut self, now: Moment, config: &Config, effects: &mut Vec<Effect>) {
        let Stage::Open {
            tenure,
            answer_by,
            stalled_until: None,
        } = &mut self.stage
        else {
            return;
        };
        let Some(home) = &self.home else { return };
        if self.sent == 0 {
            *answer_by = now.plus_ms(config.answer_timeout_ms);
        }
        for (place, submission) in self.pending.iter().enumerate().skip(self.sent) {
            let index = self.first_index.wrapping_add(place as u32);
            effects.push(Effect::SendSubmission {
                to: home.clone(),
                stamp: LaneStamp {
                    lane: self.id,
                    tenure: *tenure,
                    attempt: self.attempt,
                    index,
                },
                submission: submission.clone(),
            });
        }
        self.sent = self.pending.len();
    }

    /// Handles a busy response to `index`, by resending from there after a backoff.
    pub(super) fn stall(&mut self, now: Moment, index: u32, config: &Config) {
        let place = index.wrapping_sub(self.first_index) as usize;
        if let Stage::Open { stalled_until, .. } = &mut self.stage
            && place < self.sent
        {
            self.sent = place;
            let backoff = Backoff::from_millis(config.retry_min_ms, config.retry_max_ms);
            *stalled_until = Some(now.plus_ms(backoff.delay_ms(self.stalls)));
            self.stalls = self.stalls.saturating_add(1);
        }
    }

    /// Ends a stall whose delay has passed.
    pub(super) fn end_stall(&mut self, now: Moment) {
        if let Stage::Open { stalled_until, .. } = &mut self.stage
            && stalled_until.is_some_and(|until| until <= now)
        {
            *stalled_until = None;
        }
    }

    /// Applies the response to the first message. Returns `None` if it is not an outcome, or is for another
    /// message.
    pub(super) fn settle(
        &mut self,
        now: Moment,
        index: u32,
        answer: &Answer,
        config: &Config,
    ) -> Option<(Arc<Submission>, Outcome)> {
        if self.sent == 0 || index != self.first_index {
            return None;
        }
        let outcome = outcome(self.pending.front()?, answer)?;
        let submission = self.pending.pop_front()?;
        self.sent -= 1;
        self.first_index = self.first_index.wrapping_add(1);
        self.fruitless = 0;
        self.stalls = 0;
        if let Stage::Open { answer_by, .. } = &mut self.stage {
            *answer_by = now.plus_ms(config.answer_timeout_ms);
        }
        Some((submission, outcome))
    }
}

fn outcome(submission: &Submission, answer: &Answer) -> Option<Outcome> {
    match answer {
        // An edit whose message was revoked in the same commit.
        Answer::Stored { entry, cursor, .. }
            if entry.kind == EntryKind::Tombstone && submission.replicated.is_none() =>
        {
            let known = Box::new(KnownEntry::of(
                &own_entry(submission, entry),
                submission.content_hash,
            ));
            let cursor = *cursor;
            outcome(submission, &Answer::Known { known, cursor })
        }
        Answer::Stored {
            entry,
            refusal,
            cursor,
        } => Some(Outcome::Stored {
            entry: own_entry(submission, entry),
            refusal: *refusal,
            cursor: *cursor,
            repeated: false,
        }),
        Answer::Known { known, cursor } => Some(Outcome::Stored {
            entry: Arc::new(echo(submission, known)),
            refusal: None,
            cursor: *cursor,
            // In-order delivery skips a tombstone, so its sender needs a separate echo.
            repeated: known.key != submission.key || known.kind == EntryKind::Tombstone,
        }),
        Answer::Refused(refusal) => Some(Outcome::Refused(*refusal)),
        Answer::Conflict | Answer::Busy => None,
    }
}

/// Returns the stored entry. A remote home sends only its `seq`, `mid`, kind and time, and the rest comes
/// from the submission.
fn own_entry(submission: &Submission, entry: &Arc<Entry>) -> Arc<Entry> {
    if entry.key == submission.key {
        return entry.clone();
    }
    Arc::new(Entry {
        seq: entry.seq,
        mid: entry.mid,
        kind: entry.kind,
        key: submission.key,
        sender: submission.sender.clone(),
        sender_class: submission.sender_class,
        client_id: submission.client_id,
        timestamp_ns: entry.timestamp_ns,
        audience: entry.audience.clone(),
        body: submission.body.clone(),
    })
}

/// Rebuilds the stored entry of a duplicate submission, which matched by key or by client ID and content. If
/// it has been erased since, the result is a tombstone.
#[must_use]
pub fn rebuild(submission: &Submission, known: &KnownEntry) -> Entry {
    let body = match known.kind {
        EntryKind::Tombstone => Bytes::new(),
        _ if submission.operation.on_keys().is_some() => Bytes::new(),
        _ => known.body.as_ref().unwrap_or(&submission.body).clone(),
    };
    Entry {
        seq: known.seq.max(Seq(1)),
        mid: known.mid,
        kind: known.kind,
        key: known.key,
        sender: known.sender.clone(),
        sender_class: submission.sender_class,
        client_id: known.client_id,
        timestamp_ns: known.timestamp_ns,
        audience: known.audience.clone(),
        body,
    }
}

/// Returns the echo for a duplicate. An erased entry is echoed with its original kind and body, because the
/// sender is waiting for that, and learns of the erasure from a later entry.
fn echo(submission: &Submission, known: &KnownEntry) -> Entry {
    let mut entry = rebuild(submission, known);
    if entry.kind == EntryKind::Tombstone {
        entry.kind = match submission.operation {
            Operation::Edit(_) => EntryKind::Edit,
            Operation::React(_) => EntryKind::Reaction,
            Operation::Room(RoomOperation::Edit(_)) => EntryKind::RoomEdit,
            Operation::Room(RoomOperation::React(_) | RoomOperation::Unreact(_)) => EntryKind::RoomReaction,
            Operation::Room(_) => EntryKind::RoomMessage,
            _ => EntryKind::Message,
        };
        entry.body = submission.body.clone();
    }
    entry
}
