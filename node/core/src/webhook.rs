//! Schedules requests from one webhook outbox so that an event which always fails cannot block later ones.
//!
//! A failure alone does not show whether the event or the endpoint is at fault. So when the oldest event
//! keeps failing, a later one is sent as a *probe*. If the probe is accepted and the oldest event still
//! fails, that event is *deferred*: it stays in the outbox and is retried on a slower schedule.
//!
//! ```text
//! oldest [ deferred ][ head, probed without success ][ not tried ] newest
//!                   ^ deferred                      ^ probed
//! ```
//!
//! The state is three positions in the outbox, so memory use is constant and nothing needs to be stored.

#[cfg(test)]
mod tests;

use crate::backoff::Backoff;
use crate::time::Moment;

/// How often an empty outbox is read, in milliseconds.
pub const POLL_MS: u64 = 500;
/// The backoff starts at this value and doubles, in milliseconds.
const BACKOFF_MIN_MS: u64 = 500;
const BACKOFF_MAX_MS: u64 = 60_000;
/// Events per request when there is no backlog.
const BATCH_FIRST: u32 = 100;
/// Batches shrink when a request is larger than this, in bytes.
const REQUEST_BYTES: usize = 1 << 20;
/// Probes per round start at one and double at most this often.
const PROBE_DOUBLINGS_MAX: u32 = 10;

/// Why a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The endpoint processed the request and returned an error that may depend on its events.
    Rejected,
    /// There was no response, or one that suggests an outage or overload. The next request waits for a
    /// backoff.
    Unavailable,
}

impl Failure {
    /// Classifies an HTTP status other than 2xx.
    #[must_use]
    pub fn of_status(status: u16) -> Self {
        match status {
            401 | 404 | 405 | 408 | 429 => Self::Unavailable,
            400..=500 => Self::Rejected,
            _ => Self::Unavailable,
        }
    }
}

/// The purpose of a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Send the oldest events that are not deferred.
    Head,
    /// Send one event that follows a failing head.
    Probe,
    /// Check whether there is an event to probe with, without sending it.
    Peek,
    /// Send one deferred event.
    Retry,
}

/// Which events to read next. `P` is a position in the outbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step<P> {
    /// What to do with them.
    pub kind: Kind,
    /// Exclusive lower bound.
    pub after: Option<P>,
    /// Inclusive upper bound.
    pub until: Option<P>,
    /// Maximum number of events.
    pub limit: u32,
}

/// The result of a step. `last` is the position of the last event that it covered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Outcome<P> {
    /// There were no events in the range.
    Empty,
    /// A [`Kind::Peek`] found an event.
    Found,
    /// `count` events were delivered in a request of `bytes`, and removed.
    Accepted { last: P, count: u32, bytes: usize },
    /// The request with `count` events failed.
    Failed { last: P, count: u32, failure: Failure },
    /// This version cannot decode the events, so nothing was sent.
    Unreadable { last: P },
}

/// The delivery schedule of one outbox.
#[derive(Debug)]
pub struct Schedule<P> {
    batch: u32,
    batch_max: u32,
    /// The next step other than a retry, and when it is due.
    kind: Kind,
    due: Moment,
    /// Consecutive failures of the head, and when it is sent again if there is nothing to probe with.
    failures: u32,
    head_due: Moment,
    probed: Option<P>,
    /// Failed probes in this round, and consecutive rounds without success.
    probes: u32,
    rounds: u32,
    /// Whether a probe has shown that the endpoint works.
    endpoint_works: bool,
    deferred: Option<P>,
    retries: Retries<P>,
}

/// A pass over the deferred events.
#[derive(Debug)]
struct Retries<P> {
    position: Option<P>,
    due: Moment,
    any_failed: bool,
    passes: u32,
}

impl<P> Retries<P> {
    fn new(due: Moment, passes: u32) -> Self {
        Self {
            position: None,
            due,
            any_failed: false,
            passes,
        }
    }
}

/// Returns the wait after a number of earlier failures, in milliseconds.
#[must_use]
pub fn backoff_ms(earlier_failures: u32) -> u64 {
    Backoff::from_millis(BACKOFF_MIN_MS, BACKOFF_MAX_MS).delay_ms(earlier_failures)
}

impl<P: Copy + Ord> Schedule<P> {
    /// Starts at the oldest event, with at most `batch_max` events per request.
    #[must_use]
    pub fn new(batch_max: u32) -> Self {
        Self {
            batch: BATCH_FIRST.min(batch_max),
            batch_max,
            kind: Kind::Head,
            due: Moment(0),
            failures: 0,
            head_due: Moment(0),
            probed: None,
            probes: 0,
            rounds: 0,
            endpoint_works: false,
            deferred: None,
            retries: Retries::new(Moment(0), 0),
        }
    }

    /// Whether any events are deferred.
    #[must_use]
    pub fn has_deferred(&self) -> bool {
        self.deferred.is_some()
    }

    /// Returns the next step and when it is due.
    #[must_use]
    pub fn next_step(&self) -> (Moment, Step<P>) {
        let step = |kind, after, until, limit| Step {
            kind,
            after,
            until,
            limit,
        };
        if self.deferred.is_some() && self.retries.due < self.due {
            return (
                self.retries.due,
                step(Kind::Retry, self.retries.position, self.deferred, 1),
            );
        }
        match self.kind {
            Kind::Head => (self.due, step(Kind::Head, self.deferred, None, self.batch)),
            kind => (self.due, step(kind, self.probed, None, 1)),
        }
    }

    /// Applies the outcome of the step that [`Self::next_step`] returned.
    pub fn finish(&mut self, now: Moment, kind: Kind, outcome: Outcome<P>) {
        match kind {
            Kind::Head => self.head_finished(now, outcome),
            Kind::Probe => self.probe_finished(now, outcome),
            Kind::Peek if matches!(outcome, Outcome::Empty) => self.await_probe(now),
            // The head goes first, so that events stay in order if the endpoint has recovered.
            Kind::Peek => self.plan(Kind::Head, now),
            Kind::Retry => self.retry_finished(now, outcome),
        }
    }

    fn plan(&mut self, kind: Kind, due: Moment) {
        self.kind = kind;
        self.due = due;
    }

    fn head_finished(&mut self, now: Moment, outcome: Outcome<P>) {
        match outcome {
            Outcome::Empty | Outcome::Found => {
                self.batch = self.batch.max(BATCH_FIRST).min(self.batch_max);
                self.head_advanced(None);
                self.plan(Kind::Head, now.plus_ms(POLL_MS));
            }
            Outcome::Accepted { last, count, bytes } => {
                let is_full = count >= self.batch;
                let batch = if bytes > REQUEST_BYTES {
                    self.batch / 2
                } else if is_full {
                    self.batch.saturating_mul(2)
                } else {
                    self.batch.max(BATCH_FIRST)
                };
                self.batch = batch.min(self.batch_max).max(1);
                self.head_advanced(Some(last));
                self.plan(Kind::Head, now.plus_ms(if is_full { 0 } else { POLL_MS }));
            }
            Outcome::Failed {
                last,
                count: 1,
                failure,
            } => self.head_failed(now, last, failure),
            // Halving finds the offending event, or a size that the endpoint accepts.
            Outcome::Failed {
                count,
                failure: Failure::Rejected,
                ..
            } => {
                self.batch = (count / 2).max(1);
                self.plan(Kind::Head, now);
            }
            Outcome::Failed { .. } => {
                self.batch = 1;
                self.plan(Kind::Head, now.plus_ms(BACKOFF_MIN_MS));
            }
            Outcome::Unreadable { last } => self.defer(now, last),
        }
    }

    /// Records that the head has moved past `last`. A successful probe shows that the endpoint works, until
    /// the head reaches that probe.
    fn head_advanced(&mut self, last: Option<P>) {
        self.failures = 0;
        self.rounds = 0;
        if !self.endpoint_works || last.is_none() || last >= self.probed {
            self.probed = None;
            self.endpoint_works = false;
        }
    }

    fn head_failed(&mut self, now: Moment, position: P, failure: Failure) {
        self.batch = 1;
        if self.endpoint_works && Some(position) <= self.probed {
            // This may be the start of a new outage, which must not defer every probed event.
            self.endpoint_works = failure == Failure::Rejected;
            return self.defer(now, position);
        }
        self.endpoint_works = false;
        self.head_due = now.plus_ms(backoff_ms(self.failures));
        self.failures = self.failures.saturating_add(1);
        self.probed = self.probed.max(Some(position));
        self.probes = 0;
        // A single failure is often transient and must not reorder events.
        match (failure, self.failures) {
            (Failure::Rejected, 1) => self.plan(Kind::Head, now),
            (Failure::Unavailable, 1 | 2) => self.plan(Kind::Head, self.head_due),
            _ => self.plan(Kind::Probe, now),
        }
    }

    fn defer(&mut self, now: Moment, position: P) {
        if self.deferred.is_none() {
            self.retries = Retries::new(now.plus_ms(BACKOFF_MIN_MS), 0);
        }
        self.deferred = Some(position);
        self.head_advanced(Some(position));
        self.plan(Kind::Head, now);
    }

    fn probe_finished(&mut self, now: Moment, outcome: Outcome<P>) {
        match outcome {
            Outcome::Accepted { last, .. } => {
                self.probed = Some(last);
                self.endpoint_works = true;
                self.plan(Kind::Head, now);
            }
            Outcome::Unreadable { last } => {
                self.probed = Some(last);
                self.plan(Kind::Probe, now);
            }
            Outcome::Failed { last, failure, .. } => {
                self.probed = Some(last);
                self.probes += 1;
                match failure {
                    Failure::Rejected if self.probes < 1 << self.rounds.min(PROBE_DOUBLINGS_MAX) => {
                        self.plan(Kind::Probe, now);
                    }
                    _ => self.end_round(now),
                }
            }
            Outcome::Empty | Outcome::Found if self.probes > 0 => self.end_round(now),
            Outcome::Empty | Outcome::Found => self.await_probe(now),
        }
    }

    fn end_round(&mut self, now: Moment) {
        self.plan(Kind::Head, now.plus_ms(backoff_ms(self.rounds)));
        self.rounds = self.rounds.saturating_add(1);
    }

    /// Polls for a new event, so that it need not wait for the head's backoff.
    fn await_probe(&mut self, now: Moment) {
        match now.plus_ms(POLL_MS) {
            poll if poll < self.head_due => self.plan(Kind::Peek, poll),
            _ => self.plan(Kind::Head, self.head_due),
        }
    }

    fn retry_finished(&mut self, now: Moment, outcome: Outcome<P>) {
        let (position, wait_ms) = match outcome {
            Outcome::Accepted { last, .. } => (last, 0),
            Outcome::Failed {
                last,
                failure: Failure::Unavailable,
                ..
            } => (last, BACKOFF_MAX_MS),
            Outcome::Failed { last, .. } | Outcome::Unreadable { last } => (last, BACKOFF_MIN_MS),
            Outcome::Empty | Outcome::Found => {
                if !self.retries.any_failed {
                    self.deferred = None;
                }
                let passes = self.retries.passes.saturating_add(1);
                self.retries = Retries::new(now.plus_ms(backoff_ms(passes)), passes);
                return;
            }
        };
        self.retries.any_failed |= !matches!(outcome, Outcome::Accepted { .. });
        self.retries.position = Some(position);
        self.retries.due = now.plus_ms(wait_ms);
    }
}
