//! The engine's handle: routes inputs to the queues of the shards, which [`crate::engine_task`] runs.
//!
//! Posting never waits. The work in flight is bounded at its source: `limits.submissions_per_session_max`,
//! the homes' queues, and one stream per peer.

pub use tim_core::engine::Input;

use crate::backlog::Backlog;
use crate::sampled::Sampled;
use crate::{clock, random};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_core::conversation::Submission;
use tim_core::engine::PeerMessage;
use tim_core::id::{AccountId, Generation, NodeName, SessionId, ViewHash};
use tim_core::presence::{Lookup, Registration, StoreEvent};
use tim_core::submit::Outcome;
use tim_telemetry::{Trace, TraceContext, waits};
use tokio::sync::{mpsc, oneshot};

/// How often a drain checks whether the homes are idle.
const QUIET_INTERVAL: Duration = Duration::from_millis(20);

/// Receives the response to a presence request. With `None`, the response goes to this node's engine.
pub(crate) type Reply = Option<oneshot::Sender<Option<PeerMessage>>>;

/// A submission and the trace that it belongs to.
pub type Traced = (Submission, Option<TraceContext>);

/// An item in a shard's queue.
#[derive(Debug)]
pub(crate) enum Command {
    Input(Input, Option<TraceContext>),
    Tell(SessionId, Input, Option<TraceContext>, oneshot::Sender<Outcome>),
    /// Foreign events of one conversation; at least one.
    Merge(Vec<Traced>, oneshot::Sender<Vec<Outcome>>),
    Call(NodeName, PeerMessage, oneshot::Sender<Option<PeerMessage>>),
    Quiet(oneshot::Sender<bool>),
    /// An event of the external presence store. Only for shard 0.
    Store(StoreEvent, Reply),
    /// A request that the external presence store cannot serve. Only for shard 0.
    Embedded(NodeName, PeerMessage, Reply),
}

/// The engine's gauges.
#[derive(Debug, Default)]
pub struct EngineStats {
    pub homes: AtomicU64,
    pub presence_entries: AtomicU64,
    /// Sessions that are not yet registered with their presence shards.
    pub unregistered: AtomicU64,
    /// Submissions that wait for a transaction.
    pub waiting: AtomicU64,
    /// Inputs that wait for the engine.
    pub inputs: AtomicU64,
}

/// A handle that posts inputs to the engine.
#[derive(Debug, Clone)]
pub struct Engine {
    pub(crate) shards: Arc<[mpsc::UnboundedSender<Command>]>,
    generations: Arc<AtomicU64>,
    pub figures: Arc<EngineStats>,
    pub sampled: Arc<Sampled>,
    /// The bodies of clients' messages that have no outcome yet. A session counts its own, and the shards
    /// those of closed sessions.
    pub submitted: Arc<Backlog>,
}

/// The receiving ends, until the engine is started.
#[derive(Debug)]
pub struct Inputs(pub(crate) Vec<mpsc::UnboundedReceiver<Command>>);

/// Creates the handle before the engine starts, so that other components can be built with it.
pub fn channel(shards: usize, submitted_bytes_max: usize) -> (Engine, Inputs) {
    let (senders, receivers): (Vec<_>, _) = (0..shards).map(|_| mpsc::unbounded_channel()).unzip();
    let engine = Engine {
        shards: senders.into(),
        // Grows across restarts, so that a new registration supersedes the session's old entry.
        generations: Arc::new(AtomicU64::new(u64::try_from(clock::wall_ms()).unwrap_or(1) << 20)),
        figures: Arc::default(),
        sampled: Arc::default(),
        submitted: Arc::new(Backlog::new(submitted_bytes_max)),
    };
    (engine, Inputs(receivers))
}

// The queues close only when the process ends, so failed sends are ignored.
impl Engine {
    /// Queues an input at the shards that it concerns.
    pub fn post(&self, input: Input) {
        self.post_traced(input, None);
    }

    /// As [`Self::post`], with the trace context of a submission.
    pub fn post_traced(&self, input: Input, trace: Option<TraceContext>) {
        let Some(index) = input.shard(self.shards.len()) else {
            for shard in self.shards.iter() {
                drop(shard.send(Command::Input(input.clone(), None)));
            }
            return;
        };
        drop(self.shards[index].send(Command::Input(input, trace)));
    }

    /// Queues a session's message.
    pub fn submit(&self, session: SessionId, submission: Submission, trace: Option<TraceContext>) {
        self.announce(&submission, trace.map(Trace::Recorded));
        self.post_traced(Input::Submit(session, submission), trace);
    }

    /// Queues replicated submissions of one conversation behind those of earlier calls, and returns their
    /// outcomes in order. The caller bounds how many are in flight.
    pub fn merge(&self, submissions: Vec<Traced>) -> oneshot::Receiver<Vec<Outcome>> {
        let (reply, outcomes) = oneshot::channel();
        for (submission, trace) in &submissions {
            self.announce(submission, trace.map(Trace::Recorded));
        }
        let first = submissions.first();
        let first = first.map(|(submission, _)| Input::Submit(SessionId(0), submission.clone()));
        match first.and_then(|input| input.shard(self.shards.len())) {
            Some(index) => drop(self.shards[index].send(Command::Merge(submissions, reply))),
            None => drop(reply.send(Vec::new())),
        }
        outcomes
    }

    fn announce(&self, submission: &Submission, trace: Option<Trace>) {
        if let Some(trace) = trace {
            self.sampled
                .announce((submission.conversation, submission.key, trace));
        }
    }

    /// Submits an event that has no sending session, and waits for its outcome. Dropping the future does not
    /// cancel the submission. It continues the trace of the admin call that it is a part of.
    #[crate::boxed]
    pub async fn tell(&self, submission: Submission) -> Option<Outcome> {
        let session = random::session_id();
        let key = submission.key;
        let trace = Trace::current();
        self.announce(&submission, trace);
        let (reply, outcome) = oneshot::channel();
        let input = Input::Submit(session, submission);
        let shard = &self.shards[input.shard(self.shards.len())?];
        let parent = trace.and_then(Trace::recorded);
        drop(shard.send(Command::Tell(session, input, parent, reply)));
        let outcome = outcome.await.ok();
        waits::note_all(waits::detach(key.0));
        outcome
    }

    pub fn session_opened(&self, registration: Registration) {
        self.post(Input::SessionOpened(registration));
    }

    pub fn session_closed(&self, session: SessionId) {
        self.post(Input::SessionClosed(session));
    }

    /// Returns the generation for a new registration, higher than all earlier ones.
    pub fn next_generation(&self) -> Generation {
        Generation(self.generations.fetch_add(1, Ordering::Relaxed))
    }

    /// Waits until a presence message has been handled, and returns its response if it has one.
    #[crate::boxed]
    pub async fn call(&self, from: NodeName, message: PeerMessage) -> Option<PeerMessage> {
        let (reply, response) = oneshot::channel();
        let shard = &self.shards[message.shard(self.shards.len())];
        drop(shard.send(Command::Call(from, message, reply)));
        response.await.ok()?
    }

    /// Looks accounts up in this node's registry. Runs on shard 0, so it sees all presence changes posted
    /// before.
    #[crate::boxed]
    pub async fn look_up(&self, from: NodeName, accounts: Vec<AccountId>) -> Vec<Lookup> {
        match self
            .call(from, PeerMessage::Lookup(0, ViewHash(0), accounts))
            .await
        {
            Some(PeerMessage::LookupAnswer(_, lookups)) => lookups,
            _ => Vec::new(),
        }
    }

    /// Waits until each shard has handled all earlier inputs and has no transaction running.
    #[crate::boxed]
    pub async fn quiet(&self) {
        for shard in self.shards.iter() {
            loop {
                let (reply, quiet) = oneshot::channel();
                drop(shard.send(Command::Quiet(reply)));
                if quiet.await.unwrap_or(true) {
                    break;
                }
                tokio::time::sleep(QUIET_INTERVAL).await;
            }
        }
    }
}
