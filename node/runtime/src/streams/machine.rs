//! The task that drives the state machine of virtual rooms and audiences.

use super::audiences::Audiences;
use super::key::room_id;
use super::{Input, Inputs, StreamStats, Streams};
use crate::databases::Databases;
use crate::metrics::Metrics;
use crate::session::{Input as SessionInput, SessionTable, StreamFrame};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_config::NodeConfig;
use tim_core::id::NodeName;
use tim_core::stream::{self, Config, Effect, Event, Outcome, audience};
use tim_core::view::View;
use tokio::sync::oneshot;

/// Inputs handled between two checks of the deadlines.
const INPUTS_AT_ONCE: usize = 256;
/// Longest sleep without a deadline.
const SLEEP_MAX: Duration = Duration::from_secs(1);

/// The task's dependencies.
#[derive(Debug)]
pub struct Parts {
    pub name: NodeName,
    pub view: Arc<View>,
    pub sessions: Arc<SessionTable>,
    pub databases: Arc<Databases>,
    pub metrics: Arc<Metrics>,
    pub config: Config,
}

/// Maximum bytes that a publisher may have in flight to the relay. At a typical rate this covers the few
/// seconds of a relay failover.
const UNSETTLED_BYTES_MAX: usize = 1 << 20;

/// Returns the state machine's settings.
pub fn config(config: &NodeConfig) -> Config {
    let waiting_bytes_max = config.limits.stream_bytes_per_session_max as usize;
    Config {
        idle_ms: config.sessions.virtual_room_idle_seconds * 1_000,
        has_tenants: config.tenants.enabled,
        max_rooms: config.limits.virtual_rooms_max as usize,
        max_rooms_per_owner: config.limits.virtual_rooms_per_owner_max as usize,
        max_subscriptions: config.limits.subscriptions_per_session_max as usize,
        max_unsettled_bytes: waiting_bytes_max.min(UNSETTLED_BYTES_MAX),
        ..Config::default()
    }
}

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(streams: Streams, parts: Parts, inputs: Inputs) {
    let mut receiver = inputs.0;
    let now = crate::clock::now();
    let mut task = Task {
        machine: stream::Streams::new(parts.config, parts.name, parts.view, now),
        audiences: Audiences::new(streams.clone(), parts.databases, Arc::clone(&parts.sessions)),
        sessions: parts.sessions,
        metrics: parts.metrics,
        replies: HashMap::new(),
        next_request: 0,
        streams,
    };
    let mut batch = Vec::with_capacity(INPUTS_AT_ONCE);
    loop {
        let now = crate::clock::now();
        let wait = task.machine.deadline().map_or(SLEEP_MAX, |deadline| {
            Duration::from_millis(deadline.since_ms(now)).min(SLEEP_MAX)
        });
        if !wait.is_zero()
            && let Ok(0) = tokio::time::timeout(wait, receiver.recv_many(&mut batch, INPUTS_AT_ONCE)).await
        {
            return;
        }
        for input in batch.drain(..) {
            task.input(input);
        }
        task.event(Event::Timer);
        task.show();
        // A flood of frames must not starve other tasks.
        tokio::task::yield_now().await;
    }
}

struct Task {
    streams: Streams,
    machine: stream::Streams,
    audiences: Audiences,
    sessions: Arc<SessionTable>,
    metrics: Arc<Metrics>,
    replies: HashMap<u64, oneshot::Sender<Outcome>>,
    next_request: u64,
}

impl Task {
    fn input(&mut self, input: Input) {
        self.streams.waiting.give_back(input.content_bytes());
        match input {
            Input::Event(event) => {
                if let Event::SessionClosed(session) = event {
                    // The callers of a closed session have gone too.
                    self.replies.retain(|_, reply| !reply.is_closed());
                    self.audiences.replies.remove(&session);
                }
                self.event(event);
            }
            Input::Asked {
                session,
                room,
                operation,
                reply,
            } => {
                self.next_request += 1;
                self.replies.insert(self.next_request, reply);
                self.event(Event::Asked {
                    session,
                    request: self.next_request,
                    room,
                    operation,
                });
            }
            Input::Attend {
                session,
                room,
                account,
                reply,
            } => {
                self.audiences.replies.insert(session, reply);
                self.event(Event::Audience(audience::Event::Attend {
                    session,
                    room,
                    account,
                }));
            }
        }
    }

    fn event(&mut self, event: Event) {
        let mut effects = Vec::new();
        self.machine.handle(crate::clock::now(), event, &mut effects);
        for effect in effects {
            self.effect(effect);
        }
    }

    fn effect(&mut self, effect: Effect) {
        match effect {
            Effect::Send { to, message } => {
                if !self.streams.send_queues.send(&to, message) {
                    self.metrics.frames_dropped.add(1, &[]);
                }
            }
            Effect::Answered { request, outcome } => {
                if let Some(reply) = self.replies.remove(&request) {
                    // The connection may have ended.
                    let _ = reply.send(outcome);
                }
            }
            Effect::Deliver {
                room,
                owner,
                frame,
                to,
            } => {
                let frame = Arc::new(StreamFrame::new(room_id(room), owner, frame));
                for (session, form) in to {
                    let frame = Arc::clone(&frame);
                    // The session may have ended.
                    let _ = self.sessions.post(session, SessionInput::Stream { frame, form });
                }
            }
            Effect::Refused { session, room } => {
                let _ = self
                    .sessions
                    .post(session, SessionInput::PushRefused(room_id(room)));
            }
            Effect::Dropped(count) => self.metrics.frames_dropped.add(count, &[]),
            Effect::Audience(effect) => self.audiences.perform(effect),
        }
    }

    fn show(&self) {
        let StreamStats {
            rooms,
            subscriptions,
            attending,
        } = &*self.streams.figures;
        rooms.store(self.machine.rooms() as u64, Ordering::Relaxed);
        subscriptions.store(self.machine.subscriptions() as u64, Ordering::Relaxed);
        attending.store(self.machine.attending() as u64, Ordering::Relaxed);
    }
}
