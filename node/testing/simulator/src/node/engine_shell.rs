//! Drives a node's engine: queues inputs at its shards, and carries out their effects.

use tim_core::conversation::EntryKind;
use tim_core::engine::{Effect, Input, Shard};
use tim_core::id::{ConversationId, SessionId};
use tim_core::session;
use tim_core::submit::Outcome;
use tim_core::time::Moment;

use crate::event::{ClientAction, DatabaseEvent, Event, NodeFrame, NodeIndex, Requester, Statement};
use crate::options::{MILLISECOND, Mutation};
use crate::world::World;

/// A shard and the task that runs it.
pub(crate) struct Worker {
    pub(super) shard: Shard,
    /// When its last queued input is handled.
    busy_until: u64,
    timer: Option<Moment>,
}

impl From<Shard> for Worker {
    fn from(shard: Shard) -> Self {
        Self {
            shard,
            busy_until: 0,
            timer: None,
        }
    }
}

impl World {
    /// Queues an input. Each shard handles its inputs in order, and occasionally falls behind the others.
    pub(crate) fn post(&mut self, node: NodeIndex, input: Input) {
        let count = self.nodes[node].workers.len();
        let boot = self.nodes[node].boot;
        for shard in input.shard(count).map_or(0..count, |shard| shard..shard + 1) {
            let delay = if count > 1 && self.chance(0.01) {
                self.between(MILLISECOND, 20 * MILLISECOND)
            } else {
                self.between(5, 50)
            };
            let worker = &mut self.nodes[node].workers[shard];
            worker.busy_until = worker.busy_until.max(self.now + delay);
            let input = Box::new(input.clone());
            self.queue.push(
                worker.busy_until,
                Event::Engine {
                    node,
                    boot,
                    shard,
                    input,
                },
            );
        }
    }

    pub(crate) fn engine_input(&mut self, node: NodeIndex, boot: u64, shard: usize, input: Box<Input>) {
        let again = || Event::Engine {
            node,
            boot,
            shard,
            input: input.clone(),
        };
        if !self.is_awake(node, boot, again) {
            return;
        }
        let now = self.moment();
        let mut effects = Vec::new();
        let worker = &mut self.nodes[node].workers[shard];
        if matches!(*input, Input::Timer) {
            worker.timer.take_if(|at| *at <= now);
        }
        worker.shard.handle(now, *input, &mut effects);
        if let Some(deadline) = worker.shard.deadline()
            && worker.timer.is_none_or(|at| at > deadline)
        {
            worker.timer = Some(deadline);
            let at = (deadline.0 * MILLISECOND).max(self.now + 1);
            let input = Box::new(Input::Timer);
            self.queue.push(
                at,
                Event::Engine {
                    node,
                    boot,
                    shard,
                    input,
                },
            );
        }
        for effect in effects {
            self.engine_effect(node, effect);
        }
    }

    fn engine_effect(&mut self, node: NodeIndex, effect: Effect) {
        match effect {
            Effect::Send(to, message) => self.send(node, self.node_index(&to), message),
            Effect::Load(request, database, conversations) => {
                let statement = Statement::Load {
                    request,
                    conversations,
                };
                self.ask_database(node, self.database_index(&database), statement);
            }
            Effect::RunBatch(request, database, batches) => {
                let database = self.database_index(&database);
                let boot = self.nodes[node].boot;
                let asker = Requester { node, boot };
                let event = DatabaseEvent::Begin {
                    asker,
                    request,
                    batches,
                };
                let after = self.database_latency(database);
                self.later(after, Event::Database { database, event });
            }
            Effect::NeedMap => self.read_map_soon(node),
            Effect::Outcome(session, conversation, key, outcome) => {
                let tag = self.nodes[node].tags.remove(&key).map_or(0, |(tag, _)| tag);
                self.outcome(node, session, conversation, tag, outcome);
            }
            Effect::Deliver(pushes) => self.pushed(node, pushes),
            Effect::Registered(session) => self.session_event(node, session, session::Event::Registered),
            Effect::Evict(_) if self.options.mutation == Some(Mutation::IgnoreEvictions) => {}
            Effect::Evict(sessions) => sessions.into_iter().for_each(|session| self.evict(node, session)),
            Effect::Gone(departures) => self.tell_gone(node, departures),
            // Simulated clients do not subscribe to presence.
            Effect::Back(_) | Effect::PresenceStore(_) => {}
        }
    }

    fn outcome(
        &mut self,
        node: NodeIndex,
        session: SessionId,
        conversation: ConversationId,
        tag: u64,
        outcome: Outcome,
    ) {
        match outcome {
            // The requesting session is not a member of a system conversation.
            Outcome::Stored { entry, .. } if entry.kind == EntryKind::System => {
                self.write(node, session, NodeFrame::Told { tag });
            }
            Outcome::Stored {
                entry,
                cursor,
                repeated,
                ..
            } => {
                self.nodes[node]
                    .dispatcher
                    .accepted(session, conversation, &entry);
                let event = session::Event::Accepted {
                    conversation,
                    entry,
                    cursor,
                    repeated,
                };
                self.session_event(node, session, event);
            }
            Outcome::Refused(_) => self.write(node, session, NodeFrame::Refused { tag }),
            Outcome::Busy => self.write(node, session, NodeFrame::Busy { tag }),
        }
    }

    /// Closes the connection of a session that exceeds the device limits.
    fn evict(&mut self, node: NodeIndex, session: SessionId) {
        let Some(client) = self.nodes[node].sessions.get(&session).map(|held| held.client) else {
            return;
        };
        self.checker
            .evicted(self.now, session, self.options.device_limits());
        self.socket_gone(node, self.nodes[node].boot, session);
        if self.clients[client].session == session && self.clients[client].is_at(node) {
            self.client_later(client, 15 * MILLISECOND, ClientAction::Disconnected);
        }
    }
}
