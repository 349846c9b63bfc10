//! The spans of sampled messages inside the engine. Unsampled messages, which are nearly all, leave no state
//! here.

use crate::session::Traces;
use std::collections::HashMap;
use tim_catalogue::Cause;
use tim_core::conversation::{ConversationBatch, Refusal};
use tim_core::delivery::{Committed, Push};
use tim_core::id::{DatabaseName, MessageKey};
use tim_core::submit::Outcome;
use tim_core::time::Moment;
use tim_store::Store;
use tim_telemetry::{Kind, Span, TraceContext, attribute, names};

/// A trace that is still open after this long has lost its message, and its spans are closed.
const KEPT_MS: u64 = 60_000;
/// How often entries of that age are removed.
const SWEEP_INTERVAL_MS: u64 = 100;
/// Maximum number of sampled messages in flight. Further ones are not traced.
const FOLLOWED_MAX: usize = 4_096;

/// Spans and contexts by message.
#[derive(Debug, Default)]
pub(super) struct Traced {
    /// On the session's node: the span from submission to outcome, its start, and whether the home is remote.
    appends: HashMap<MessageKey, (Span, Moment, bool)>,
    /// At the home: the parent of the commit, lookup and delivery spans.
    homes: HashMap<MessageKey, AtHome>,
    /// When old entries were last removed.
    swept: Moment,
}

#[derive(Debug)]
struct AtHome {
    context: TraceContext,
    look_up: Span,
    since: Moment,
}

/// The spans of a transaction, in the order of their start.
#[derive(Debug, Default)]
pub(super) struct CommitSpans(Vec<Span>);

impl CommitSpans {
    pub(super) fn context(&self) -> Option<TraceContext> {
        self.0.first()?.context()
    }

    pub(super) fn end(self, failure: Option<&'static Cause>) {
        for mut span in self.0.into_iter().rev() {
            if let Some(cause) = failure {
                span.fail(cause.name);
            }
        }
    }
}

impl Traced {
    /// Starts the span of a session's submission, if it is sampled.
    pub(super) fn submitted(&mut self, key: MessageKey, trace: Option<TraceContext>) {
        if trace.is_none() || self.appends.len() >= FOLLOWED_MAX {
            return;
        }
        let span = Span::child(&names::HOME_APPEND, Kind::Internal, trace);
        // The home is local unless the message is sent to a peer.
        self.arrived(key, span.context());
        self.appends.insert(key, (span, crate::clock::now(), false));
    }

    /// Records the trace context of a message that arrives at this home.
    pub(super) fn arrived(&mut self, key: MessageKey, trace: Option<TraceContext>) {
        let Some(context) = trace else { return };
        if self.homes.len() < FOLLOWED_MAX {
            self.homes.insert(
                key,
                AtHome {
                    context,
                    look_up: Span::none(),
                    since: crate::clock::now(),
                },
            );
        }
    }

    /// Marks the message's home as remote, and returns the trace context to send with it.
    pub(super) fn at_remote_home(&mut self, key: MessageKey) -> Traces {
        let Some((span, _, remote)) = self.appends.get_mut(&key) else {
            return Vec::new();
        };
        *remote = true;
        self.homes.remove(&key);
        Vec::from_iter(span.context().map(|context| (key, context)))
    }

    /// Ends the span of a submission.
    pub(super) fn outcome(&mut self, key: MessageKey, outcome: &Outcome) {
        if !self.appends.is_empty()
            && let Some((mut span, _, remote)) = self.appends.remove(&key)
        {
            span.set(attribute(&names::HOME_REMOTE, remote));
            match outcome {
                Outcome::Stored { .. } | Outcome::Refused(Refusal::Unchanged) => {}
                Outcome::Refused(_) => span.fail("refused"),
                Outcome::Busy => span.fail("busy"),
            }
        }
    }

    /// Starts a commit span in the trace of each sampled message. The statement is traced once, under the
    /// first of them.
    pub(super) fn committing(
        &self,
        store: &Store,
        database: &DatabaseName,
        conversations: &[ConversationBatch],
        messages: usize,
    ) -> CommitSpans {
        if self.homes.is_empty() {
            return CommitSpans::default();
        }
        let count = i64::try_from(messages).unwrap_or(i64::MAX);
        let mut spans = Vec::new();
        for batch in conversations {
            let epoch = i64::try_from(batch.epoch.0).unwrap_or(i64::MAX);
            let submissions = batch.submissions.iter();
            for home in submissions.filter_map(|submission| self.homes.get(&submission.key)) {
                let mut commit = Span::child(&names::HOME_COMMIT, Kind::Internal, Some(home.context));
                commit.set(attribute(&names::MESSAGING_BATCH_MESSAGE_COUNT, count));
                commit.set(attribute(&names::DATABASE_NAME, database.as_str().to_owned()));
                commit.set(attribute(&names::PARTITION_EPOCH, epoch));
                spans.push(commit);
            }
        }
        let Some((first, others)) = spans.split_first_mut() else {
            return CommitSpans::default();
        };
        for other in others {
            if let Some((to_first, to_other)) = first.context().zip(other.context()) {
                first.link(to_other);
                other.link(to_first);
            }
        }
        let mut statement = Span::child(&names::INSERT_MESSAGE, Kind::Client, first.context());
        if let Ok(database) = store.database(database) {
            statement.set(attribute(&names::DB_SYSTEM_NAME, database.engine().system_name()));
        }
        statement.set(attribute(&names::DB_OPERATION_NAME, "INSERT"));
        statement.set(attribute(&names::DB_OPERATION_BATCH_SIZE, count));
        statement.set(attribute(&names::DB_QUERY_SUMMARY, names::INSERT_MESSAGE.name));
        spans.push(statement);
        CommitSpans(spans)
    }

    /// Starts the spans for looking up the recipients of committed messages.
    pub(super) fn looking_up(&mut self, committed: &[Committed]) {
        if self.homes.is_empty() {
            return;
        }
        for (entry, _) in committed.iter().flat_map(|committed| &committed.entries) {
            if let Some(home) = self.homes.get_mut(&entry.key) {
                home.look_up = Span::child(&names::PRESENCE_LOOKUP, Kind::Internal, Some(home.context));
            }
        }
    }

    /// Returns the trace contexts to send with the pushes.
    pub(super) fn sending(&mut self, pushes: &[Push]) -> Traces {
        if self.homes.is_empty() {
            return Vec::new();
        }
        let mut traces = Vec::new();
        for (place, push) in pushes.iter().enumerate() {
            for entry in &push.entries {
                if let Some(home) = self.homes.get_mut(&entry.key) {
                    if home.look_up.is_recording() {
                        let found = i64::try_from(pushes.len()).unwrap_or(i64::MAX);
                        home.look_up.set(attribute(&names::PRESENCE_FOUND, found));
                    }
                    home.look_up = Span::none();
                    if place == 0 || traces.iter().all(|(key, _)| *key != entry.key) {
                        traces.push((entry.key, home.context));
                    }
                }
            }
        }
        traces
    }

    /// Removes entries older than [`KEPT_MS`].
    pub(super) fn forget_old(&mut self, now: Moment) {
        if now.since_ms(self.swept) < SWEEP_INTERVAL_MS {
            return;
        }
        self.swept = now;
        if !self.appends.is_empty() {
            let old = self
                .appends
                .extract_if(|_, (_, since, _)| now.since_ms(*since) >= KEPT_MS);
            for (_, (mut span, ..)) in old {
                span.fail("timeout");
            }
        }
        if !self.homes.is_empty() {
            self.homes.retain(|_, home| now.since_ms(home.since) < KEPT_MS);
        }
    }
}
