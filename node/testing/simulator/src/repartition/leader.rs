//! The control group's leaders and their coordinators. They crash and stall with their nodes, and a new one
//! may start from outdated progress while the old one's steps are still in flight.

use tim_core::control::{Command, Repartition, Response};
use tim_core::id::Term;
use tim_core::repartition::{Config, Coordinator, Effect, Event, OperationId, Plan, Step, StepError};

use super::RepartitionEvent;
use super::steps::{Move, Next, Stage};
use crate::event::{self, NodeIndex};
use crate::node::Status;
use crate::options::{MILLISECOND, SECOND};
use crate::world::World;

/// How long a step waits for the transactions that hold a fence.
const LOCK_TIMEOUT: u64 = 500 * MILLISECOND;

/// The coordinator of one term and one repartition.
pub(super) struct Leader {
    node: NodeIndex,
    boot: u64,
    term: Term,
    operation: OperationId,
    coordinator: Coordinator,
}

/// A step on its way through the databases.
#[derive(Debug, Clone)]
pub(crate) struct RunningStep {
    leader: usize,
    plan: Plan,
    step: Step,
    stage: Stage,
    /// When it first reached a database.
    since: u64,
}

impl World {
    /// Replaces a leader whose node is not running, and sometimes one whose node is.
    pub(super) fn check_leader(&mut self) {
        let is_up = |(node, boot): (NodeIndex, u64)| {
            self.nodes[node].boot == boot && self.nodes[node].status == Status::Up
        };
        if !self.repartitions.leading.is_some_and(is_up) || (self.storm && self.chance(0.15)) {
            let node = self.random_choice(self.nodes.len() as u64) as usize;
            let state = &mut self.repartitions;
            state.term = Term(state.term.0 + 1);
            state.leading = Some((node, self.nodes[node].boot));
            state.counts.failovers += u64::from(!state.control.running().is_empty());
        }
        let running: Vec<Repartition> = self.repartitions.control.running().into_iter().cloned().collect();
        for held in running {
            let state = &self.repartitions;
            let is_active =
                |leader: &Leader| leader.term == state.term && leader.coordinator.progress().is_some();
            let newest = self.newest_leader(&held.progress.plan.operation);
            if !newest.is_some_and(|index| is_active(&state.leaders[index])) {
                self.lead(held);
            }
        }
    }

    /// Returns the coordinator that a new one for this repartition would follow.
    fn newest_leader(&self, operation: &OperationId) -> Option<usize> {
        let is_sequential = self.options.concurrent_moves() == 1;
        let mut leaders = self.repartitions.leaders.iter();
        leaders.rposition(|leader| is_sequential || leader.operation == *operation)
    }

    fn lead(&mut self, held: Repartition) {
        let Some((node, boot)) = self.repartitions.leading else {
            return;
        };
        if self.nodes[node].status != Status::Up {
            return;
        }
        let mut progress = held.progress;
        if self.storm && self.chance(0.3) {
            let operation = &progress.plan.operation;
            let index = self.random_choice(self.repartitions.history[operation].len() as u64);
            progress = self.repartitions.history[operation][index as usize].clone();
        }
        let config = Config {
            cutover_retry_ms: 500,
            retry_max_ms: 1_000,
            cutover_backlog: 3,
            abandon_target_ms: 2_000,
            ..Config::default()
        };
        let leader = self.repartitions.leaders.len();
        let term = self.repartitions.term;
        self.repartitions.leaders.push(Leader {
            node,
            boot,
            term,
            operation: progress.plan.operation.clone(),
            coordinator: Coordinator::new(config),
        });
        let event = Event::Lead {
            term,
            progress,
            settings: held.settings,
            unix_ms: self.wall_ns(node) / 1_000_000,
        };
        self.notify(leader, event);
        if held.cancel {
            self.notify(leader, Event::Cancel);
        }
    }

    /// Notifies the newest coordinator of a running repartition.
    pub(super) fn notify_current(&mut self, operation: &OperationId, event: Event) {
        if let Some(leader) = self.newest_leader(operation)
            && self.repartitions.leaders[leader].operation == *operation
        {
            self.notify(leader, event);
        }
    }

    pub(super) fn notify(&mut self, leader: usize, event: Event) {
        let Leader { node, boot, .. } = self.repartitions.leaders[leader];
        let again = || {
            let event = event.clone();
            event::Event::Repartition(Box::new(RepartitionEvent::Notify { leader, event }))
        };
        if !self.is_awake(node, boot, again) {
            return;
        }
        let now = self.moment();
        let mut effects = Vec::new();
        let held = &mut self.repartitions.leaders[leader];
        let before = held.coordinator.deadline();
        held.coordinator.handle(now, event, &mut effects);
        let term = held.term;
        let operation = held.operation.clone();
        if let Some(due) = held.coordinator.deadline().filter(|due| Some(*due) != before) {
            let after = due.since_ms(now) * MILLISECOND;
            let event = Event::Timer;
            self.repartition_later(after, RepartitionEvent::Notify { leader, event });
        }
        for effect in effects {
            let after = self.step_latency();
            let propose = |command| RepartitionEvent::Propose { leader, command };
            let event = match effect {
                Effect::Persist(progress) => propose(Command::Report { term, progress }),
                Effect::Publish(change) => propose(Command::publish(operation.clone(), change)),
                Effect::Run { plan, step, .. } => RepartitionEvent::Step(RunningStep {
                    leader,
                    plan,
                    step,
                    stage: Stage::Begin,
                    since: self.now + after,
                }),
                Effect::Stop => continue,
            };
            self.repartition_later(after, event);
        }
    }

    /// Draws a step's latency. Steps are slow compared with the chat, so that writes fall into every phase.
    fn step_latency(&mut self) -> u64 {
        if self.storm && self.chance(0.02) {
            self.between(SECOND, 5 * SECOND)
        } else {
            self.between(MILLISECOND, 80 * MILLISECOND)
        }
    }

    fn respond(&mut self, leader: usize, event: Event) {
        let after = self.between(MILLISECOND, 20 * MILLISECOND);
        self.repartition_later(after, RepartitionEvent::Notify { leader, event });
    }

    pub(super) fn propose(&mut self, leader: usize, command: Command) {
        let state = &self.repartitions;
        let is_running = state.history.contains_key(&state.leaders[leader].operation);
        let event = match (self.repartitions.control.apply(command.clone()), command) {
            (Response::Refused(_), Command::Report { .. }) => Event::Deposed,
            // A former leader has repeated a finished split, whose range has been merged since.
            (Response::Refused(_), Command::Publish(_)) if !is_running => Event::PersistFailed,
            (Response::Refused(refused), command) => {
                return self.violate_i9(format!("{command:?} was refused: {refused}"));
            }
            (Response::Done, Command::Report { progress, .. }) => {
                if progress.mismatches > 0 {
                    self.violate_i9(format!("a verification found a difference: {progress:?}"));
                }
                if !progress.phase.is_final() {
                    let operation = progress.plan.operation.clone();
                    self.repartitions
                        .history
                        .entry(operation)
                        .or_default()
                        .push(progress);
                } else if is_running {
                    self.repartition_ended(&progress);
                }
                Event::Persisted
            }
            (Response::Done, _) => {
                (0..self.nodes.len()).for_each(|node| self.read_map_soon(node));
                Event::Published
            }
        };
        let lost = event != Event::Deposed && self.storm && self.chance(0.05);
        self.respond(leader, if lost { Event::PersistFailed } else { event });
    }

    pub(super) fn run_step(&mut self, mut running: RunningStep) {
        let leader = running.leader;
        let Leader { node, boot, term, .. } = self.repartitions.leaders[leader];
        let again = || event::Event::Repartition(Box::new(RepartitionEvent::Step(running.clone())));
        // The first transaction has already left the node.
        let needs_node = self.options.has_slow_copies() && !matches!(running.stage, Stage::Begin);
        if needs_node && !self.is_awake(node, boot, again) {
            return;
        }
        let plan = &running.plan;
        let step = running.step.clone();
        let mut moving = Move {
            source: self.database_index(&plan.source),
            target: self.database_index(&plan.target),
            keys: self.keys_in(plan.from..plan.until),
            term,
            now: self.now,
            mutation: self.options.mutation,
            plan,
            databases: &mut self.databases,
        };
        let retry = |reason: &str| Err(StepError::Retry(reason.to_owned()));
        let mut result = if moving.is_unreachable(&step) {
            retry("a database is down")
        } else if !moving.is_blocked(&step) {
            match moving.run(&step, running.stage) {
                Ok(Next::Stage(stage)) => {
                    running.stage = stage;
                    return self.continue_step(running);
                }
                Ok(Next::Done(done)) => Ok(done),
                Err(error) => Err(error),
            }
        } else if self.now - running.since > LOCK_TIMEOUT {
            retry("the fence is held")
        } else {
            return self.repartition_later(5 * MILLISECOND, RepartitionEvent::Step(running));
        };
        self.follow_fences();
        if self.storm && self.chance(0.03) {
            result = retry("the response was lost");
        }
        self.respond(leader, Event::StepDone { step, result });
    }

    /// Runs a step's next transaction. A stall can outlast the leader's term and the whole repartition.
    fn continue_step(&mut self, running: RunningStep) {
        if !self.options.has_slow_copies() {
            return self.run_step(running);
        }
        let after = if self.storm && self.chance(0.02) {
            self.between(SECOND, 20 * SECOND)
        } else {
            self.between(MILLISECOND, 30 * MILLISECOND)
        };
        self.repartition_later(after, RepartitionEvent::Step(running));
    }
}
