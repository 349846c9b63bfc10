//! The task of one shard: feeds it commands and time, and carries out its effects.

use super::Parts;
use super::delays::{Delays, ForShard};
use super::lookups::Lookups;
use super::merging::Merging;
use super::spans::Traced;
use crate::clock;
use crate::engine::{Command, Engine, Input, Reply};
use crate::metrics::Metrics;
use crate::peers::ToPeer;
use crate::session::{Input as SessionInput, Traces};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_core::conversation::{BatchResult, ConversationBatch, ConversationOutcome};
use tim_core::delivery::{Committed, Push};
use tim_core::engine::{Effect, PeerMessage, Shard, Sink};
use tim_core::home::RequestId;
use tim_core::id::{DatabaseName, NodeName, SessionId};
use tim_core::session;
use tim_core::submit::{Answer, Outcome};
use tim_core::time::Moment;
use tim_telemetry::{TraceContext, attribute, names};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// Commands handled between two checks of the deadlines.
const COMMANDS_AT_ONCE: usize = 512;
/// Longest sleep without a deadline.
const SLEEP_MAX_MS: u64 = 1_000;
/// Most [`Engine::tell`] calls in flight on a node. Further ones get [`Outcome::Busy`].
const TOLD_MAX: usize = 4_096;

struct Worker {
    engine: Engine,
    parts: Arc<Parts>,
    traced: Traced,
    delays: Delays,
    lookups: Lookups,
    /// Start times of look-ups at peers.
    asked_at: HashMap<u64, Instant>,
    /// When the view changed, until all sessions are registered again. Only on shard 0.
    repairing: Option<Instant>,
    /// Callers of [`Engine::tell`], by the placeholder session that gives each its own lane.
    told: HashMap<SessionId, oneshot::Sender<Outcome>>,
    /// Placeholder sessions whose lanes can be dropped.
    finished: Vec<SessionId>,
    merging: Merging,
    /// This shard's current contribution to the node's gauges.
    published: [usize; 5],
    /// Its contribution to [`Engine::submitted`].
    closed_session_bytes: usize,
}

/// Runs until the process ends.
pub(super) async fn run(
    engine: Engine,
    parts: Arc<Parts>,
    mut shard: Shard,
    mut queue: mpsc::UnboundedReceiver<Command>,
) {
    let mut worker = Worker {
        engine,
        parts,
        traced: Traced::default(),
        delays: Delays::new(),
        lookups: Lookups::new(Instant::now()),
        asked_at: HashMap::new(),
        repairing: None,
        told: HashMap::new(),
        finished: Vec::new(),
        merging: Merging::new(),
        published: [0; 5],
        closed_session_bytes: 0,
    };
    let mut commands = Vec::with_capacity(COMMANDS_AT_ONCE);
    // One timer serves all waits. It is reset only for an earlier deadline, so most turns register none.
    let mut timer = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
    let mut armed: Option<Moment> = None;
    loop {
        let now = clock::now();
        let latest = now.plus_ms(SLEEP_MAX_MS);
        let due = shard.deadline().map_or(latest, |deadline| deadline.min(latest));
        if due > now {
            if armed.is_none_or(|armed| due < armed) {
                armed = Some(due);
                timer
                    .as_mut()
                    .reset(Instant::now() + Duration::from_millis(due.since_ms(now)));
            }
            tokio::select! {
                biased;
                count = queue.recv_many(&mut commands, COMMANDS_AT_ONCE) => if count == 0 { return },
                () = timer.as_mut() => armed = None,
            }
        }
        let now = clock::now();
        worker.delays.begin_turn(&worker.parts.databases);
        for command in commands.drain(..) {
            worker.command(&mut shard, now, command);
        }
        shard.handle(now, Input::Timer, &mut worker);
        while let Some(session) = worker.finished.pop().or_else(|| worker.merging.next_finished()) {
            shard.handle(now, Input::SessionClosed(session), &mut worker);
        }
        worker.traced.forget_old(now);
        worker.publish(&shard, queue.len());
    }
}

// Failed sends to a session or a caller are ignored throughout: either may have ended.
impl Worker {
    fn command(&mut self, shard: &mut Shard, now: Moment, command: Command) {
        match command {
            Command::Input(input, trace) => {
                self.observe(shard, &input, trace);
                shard.handle(now, input, self);
            }
            Command::Tell(.., reply) if self.told.len() >= TOLD_MAX / self.engine.shards.len() => {
                drop(reply.send(Outcome::Busy));
            }
            Command::Tell(session, input, trace, reply) => {
                self.told.insert(session, reply);
                self.observe(shard, &input, trace);
                shard.handle(now, input, self);
            }
            Command::Merge(submissions, reply) => {
                let Some((first, _)) = submissions.first() else {
                    return;
                };
                let session = self.merging.begin(&first.conversation, submissions.len(), reply);
                for (submission, trace) in submissions {
                    self.command(
                        shard,
                        now,
                        Command::Input(Input::Submit(session, submission), trace),
                    );
                }
            }
            Command::Call(from, message, reply) => match &self.parts.redis {
                Some(redis) if message.is_registry_request() => drop(redis.send(from, message, Some(reply))),
                _ => drop(reply.send(shard.call(now, from, message, self))),
            },
            Command::Store(event, reply) => {
                let response = shard.store_event(now, event, self);
                self.respond(response, reply);
            }
            Command::Embedded(from, message, reply) => {
                let response = shard.call(now, from, message, self);
                self.respond(response, reply);
            }
            Command::Quiet(reply) => drop(reply.send(shard.is_quiet())),
        }
    }

    fn respond(&self, response: Option<PeerMessage>, reply: Reply) {
        match (reply, response) {
            (Some(reply), response) => drop(reply.send(response)),
            (None, Some(response)) => self
                .engine
                .post(Input::Received(self.parts.name.clone(), response)),
            (None, None) => {}
        }
    }

    /// Starts and ends the spans and timings that an input marks.
    fn observe(&mut self, shard: &Shard, input: &Input, trace: Option<TraceContext>) {
        match input {
            Input::Submit(session, submission) => {
                // Nobody waits for a replicated event.
                if !self.merging.has(*session) {
                    self.delays.arrived(submission.key, submission.conversation);
                }
                self.traced.submitted(submission.key, trace);
            }
            Input::Received(_, PeerMessage::Submit(_, submission)) => {
                self.delays.arrived(submission.key, submission.conversation);
                self.traced.arrived(submission.key, trace);
            }
            Input::Received(_, PeerMessage::Answer(_, _, _, Answer::Stored { entry, .. })) => {
                self.delays.explain_abandoned(entry.key, &self.parts.databases);
            }
            Input::BatchDone(_, result) if is_fenced(result) => self.delays.fenced(),
            Input::Received(node, PeerMessage::LookupAnswer(request, _))
            | Input::SendFailed(node, PeerMessage::Lookup(request, ..)) => {
                if let Some(asked) = self.asked_at.remove(request) {
                    let took = asked.elapsed();
                    self.parts.metrics.lookup_duration.record(took.as_secs_f64(), &[]);
                    self.lookups.ended(node, took, self.delays.turn_began());
                }
            }
            Input::Imported(opened, _) => self.parts.departures.imported(opened),
            Input::View(_) if shard.has_registrar() => {
                self.repairing = Some(Instant::now());
            }
            _ => {}
        }
    }

    fn publish(&mut self, shard: &Shard, inputs: usize) {
        let usage = shard.usage();
        let figures = &self.engine.figures;
        if let Some(since) = self.repairing.take_if(|_| usage.unregistered == 0) {
            let seconds = since.elapsed().as_secs_f64();
            self.parts.metrics.repair_duration.record(seconds, &[]);
        }
        let before = std::mem::replace(&mut self.closed_session_bytes, usage.closed_session_bytes);
        if usage.closed_session_bytes > before {
            self.engine.submitted.note(usage.closed_session_bytes - before);
        } else if usage.closed_session_bytes < before {
            self.engine
                .submitted
                .give_back(before - usage.closed_session_bytes);
        }
        let gauges = [
            (&figures.homes, usage.homes),
            (&figures.waiting, usage.queued),
            (&figures.presence_entries, usage.presence_entries),
            (&figures.unregistered, usage.unregistered),
            (&figures.inputs, inputs),
        ];
        for ((total, value), published) in gauges.into_iter().zip(&mut self.published) {
            if value != *published {
                total.fetch_add((value as u64).wrapping_sub(*published as u64), Ordering::Relaxed);
                *published = value;
            }
        }
    }

    fn send(&mut self, to: &NodeName, message: PeerMessage) {
        let traces = match &message {
            PeerMessage::Submit(_, submission) => {
                self.delays.sent(submission.key, to);
                self.traced.at_remote_home(submission.key)
            }
            PeerMessage::Answer(_, _, _, Answer::Stored { entry, .. }) => {
                self.delays.left(entry.key, &self.parts.databases);
                Vec::new()
            }
            PeerMessage::Deliver(pushes) => self.sending(pushes),
            PeerMessage::Lookup(request, ..) => {
                self.asked_at.insert(*request, Instant::now());
                Vec::new()
            }
            _ => Vec::new(),
        };
        match &self.parts.redis {
            Some(redis) if *to == self.parts.name => {
                if !redis.send(to.clone(), message.clone(), None) {
                    self.engine.post(Input::SendFailed(to.clone(), message));
                }
            }
            _ => self.parts.peers.send(to, ToPeer::Engine(message, traces)),
        }
    }

    /// Ends the lookups of entries that leave their home, and returns their trace contexts.
    fn sending(&mut self, pushes: &[Push]) -> Traces {
        let traces = self.traced.sending(pushes);
        self.lookups.sending(pushes, &traces, self.delays.turn_began());
        traces
    }

    fn run_batch(&mut self, request: RequestId, database: DatabaseName, batches: Vec<ConversationBatch>) {
        let messages: usize = batches.iter().map(|batch| batch.submissions.len()).sum();
        let spans = self
            .traced
            .committing(self.parts.databases.store(), &database, &batches, messages);
        let parts = self.parts.clone();
        let engine = self.engine.clone();
        let for_shard = ForShard::begin();
        tokio::spawn(async move {
            let begun = Instant::now();
            let attended = parts.streams.attended_among(&batches);
            let (result, cause) = parts.databases.run_batch(&database, batches).await;
            // Before the home learns the result, so that its next commit cannot overtake this one.
            parts.streams.committed(&attended, &result);
            let measured = (begun.elapsed(), spans.context());
            record_batch(&parts.metrics, &database, messages, measured, &result);
            spans.end(cause);
            for_shard.end(&database);
            engine.post(Input::BatchDone(request, result));
        });
    }
}

impl Sink for Worker {
    fn effect(&mut self, effect: Effect) {
        let sessions = &self.parts.sessions;
        match effect {
            Effect::Send(to, message) => self.send(&to, message),
            Effect::Load(request, database, conversations) => {
                let databases = self.parts.databases.clone();
                let engine = self.engine.clone();
                let for_shard = ForShard::begin();
                tokio::spawn(async move {
                    let found = databases.load(&database, conversations).await;
                    for_shard.end(&database);
                    engine.post(Input::Loaded(request, found));
                });
            }
            Effect::RunBatch(request, database, batches) => self.run_batch(request, database, batches),
            Effect::NeedMap => {
                self.delays.fenced();
                self.parts.need_map.notify_one();
            }
            Effect::Outcome(session, conversation, key, outcome) => {
                self.traced.outcome(key, &outcome);
                self.delays.left(key, &self.parts.databases);
                if let Some(reply) = self.told.remove(&session) {
                    self.finished.push(session);
                    drop(reply.send(outcome));
                } else if self.merging.has(session) {
                    self.merging.outcome(session, outcome);
                } else {
                    if let Outcome::Stored { entry, .. } = &outcome {
                        sessions.dispatcher.lock().accepted(session, conversation, entry);
                    }
                    drop(sessions.post(
                        session,
                        SessionInput::Outcome {
                            key,
                            conversation,
                            outcome,
                        },
                    ));
                }
            }
            Effect::Deliver(pushes) => {
                let traces = self.sending(&pushes);
                self.parts.sessions.deliver(pushes, &traces);
            }
            Effect::Registered(session) => {
                drop(sessions.post(session, SessionInput::Core(Box::new(session::Event::Registered))));
            }
            Effect::Evict(evicted) => {
                for session in evicted {
                    drop(sessions.post(session, SessionInput::LogOut));
                }
            }
            Effect::Gone(departures) => self.parts.departures.gone(departures),
            Effect::Back(registrations) => self.parts.departures.back(registrations),
            Effect::PresenceStore(request) => {
                if let Some(redis) = &self.parts.redis {
                    redis.request(&self.parts.name, request);
                }
            }
        }
    }

    fn committed(&mut self, entries: &[Committed]) {
        for (entry, _) in entries.iter().flat_map(|committed| &committed.entries) {
            self.delays.explain_abandoned(entry.key, &self.parts.databases);
        }
        self.traced.looking_up(entries);
        self.lookups.committed(entries, self.delays.turn_began());
    }
}

fn is_fenced(result: &BatchResult) -> bool {
    let BatchResult::Committed(outcomes) = result else {
        return false;
    };
    outcomes
        .iter()
        .any(|outcome| matches!(outcome, ConversationOutcome::Fenced(_)))
}

fn record_batch(
    metrics: &Metrics,
    database: &DatabaseName,
    messages: usize,
    (took, trace): (Duration, Option<TraceContext>),
    result: &BatchResult,
) {
    let label = [attribute(&names::DATABASE_NAME, database.as_str().to_owned())];
    metrics.commit_duration.record(took, &label, trace);
    metrics.commit_batch_size.record(messages as f64, &label);
    let BatchResult::Committed(outcomes) = result else {
        return;
    };
    metrics.committed(database, took);
    for outcome in outcomes {
        match outcome {
            ConversationOutcome::Conflict { .. } => metrics.home_conflicts.add(1, &[]),
            ConversationOutcome::Fenced(_) => metrics.fence_refused.add(1, &[]),
            ConversationOutcome::Done { .. } => {}
        }
    }
}
