//! The leader of the control group: its coordinator, and its search for what repartitions have left behind.

use tim_core::control::Command;
use tim_core::id::{DatabaseName, Term};
use tim_core::repartition::Event as Input;
use tim_core::repartition::abandoned::{self, Search};
use tim_core::repartition::space::{self, Admission, CopySpace, Disk};
use tim_core::repartition::{
    AwaitedCommit, Config, Coordinator, Done, Effect, FlushWait, Plan, Step, StepError,
};
use tim_core::time::Moment;

use super::Bug;
use super::case::{Point, Transaction};
use super::clients::keys_in;
use super::world::{Event, FaultState, World};
use crate::database::disk::DELETED;
use crate::database::fence::{Fence, State};
use crate::event::DatabaseIndex;
use crate::repartition::steps::{Move, Next, Stage};

/// Why a repartition fails that has filled a disk of chat.
pub(super) const FILLED: &str = "the copy has run out of space";
pub(super) const TERM: Term = Term(1);
/// The duration of a transaction or a command.
const LATENCY_MS: u64 = 20;
/// The interval at which a step asks for a flush.
const POLL_INTERVAL_MS: u64 = 250;

pub(super) struct Leader {
    coordinator: Coordinator,
    space: CopySpace,
    prepared: FlushWait,
    serving: FlushWait,
    /// A batch of the scan whose commit an outage has delayed beyond its step.
    late_batch: Option<RunningStep>,
    search: Search,
}

impl Default for Leader {
    fn default() -> Self {
        Self {
            coordinator: Coordinator::new(Config::default()),
            space: CopySpace::default(),
            prepared: FlushWait::default(),
            serving: FlushWait::default(),
            late_batch: None,
            search: Search::default(),
        }
    }
}

/// A step on its way through the databases.
#[derive(Clone)]
pub(super) struct RunningStep {
    plan: Plan,
    step: Step,
    stage: Stage,
}

enum Failure {
    /// This database has no space.
    Full(DatabaseName),
    Other(StepError),
}

fn retry(reason: &str) -> Failure {
    Failure::Other(StepError::Retry(reason.to_owned()))
}

impl RunningStep {
    fn is_drain(&self) -> bool {
        matches!(self.step, Step::DrainChanges | Step::DrainExclusively { .. })
    }

    fn name(&self) -> (&'static str, &'static str) {
        let step = match self.step {
            Step::PrepareTarget => "prepare",
            Step::MarkSource => "mark",
            Step::CopyChunk => "copy",
            Step::DrainChanges | Step::DrainExclusively { .. } => "drain",
            Step::Verify { .. } => "verify",
            Step::Close { .. } => "close",
            Step::Move { .. } => "move",
            Step::Reopen { .. } => "reopen",
            Step::OpenTarget => "open",
            Step::Join => "join",
            Step::Divide => "divide",
            Step::CleanSource | Step::CleanTarget => "clean",
            Step::UnmarkSource => "unmark",
        };
        let part = match self.stage {
            Stage::Begin => "begin",
            Stage::Write { .. } => "write",
            Stage::RemoveChanges(_) => "remove changes",
        };
        (step, part)
    }
}

impl World {
    pub(super) fn lead(&mut self) {
        let held = self.repartition();
        self.notify(Input::Lead {
            term: TERM,
            progress: held.progress.clone(),
            settings: held.settings,
            unix_ms: 1,
        });
    }

    pub(super) fn notify(&mut self, input: Input) {
        let coordinator = &mut self.leader.coordinator;
        let before = coordinator.deadline();
        let mut effects = Vec::new();
        coordinator.handle(Moment(self.now_ms), input, &mut effects);
        if let Some(due) = coordinator.deadline().filter(|due| Some(*due) != before) {
            self.respond(due.since_ms(Moment(self.now_ms)), Input::Timer);
        }
        for effect in effects {
            match effect {
                Effect::Persist(progress) => {
                    self.apply(Command::Report { term: TERM, progress });
                    self.respond(LATENCY_MS, Input::Persisted);
                }
                Effect::Publish(change) => {
                    self.apply(Command::publish(self.plan.operation.clone(), change));
                    self.respond(LATENCY_MS, Input::Published);
                }
                Effect::Run { plan, step, .. } => self.continue_step(RunningStep {
                    plan,
                    step,
                    stage: Stage::Begin,
                }),
                Effect::Stop => self.pass(Point::End),
            }
        }
    }

    fn respond(&mut self, after_ms: u64, input: Input) {
        self.later(after_ms, Event::Coordinator(Box::new(input)));
    }

    fn continue_step(&mut self, running: RunningStep) {
        self.later(LATENCY_MS, Event::Step(Box::new(running)));
    }

    pub(super) fn run_step(&mut self, running: RunningStep) {
        if self.leader.coordinator.progress().is_none() {
            return;
        }
        let result = match self.may_run(&running) {
            Ok(true) => self.transact(&running),
            Ok(false) => {
                let result = Ok(Done::Cleaned { finished: false });
                let step = running.step;
                return self.respond(POLL_INTERVAL_MS, Input::StepDone { step, result });
            }
            Err(failure) => Err(failure),
        };
        if result.is_ok() && self.fault == FaultState::Ahead {
            let phase = self.phase().clone();
            let name = running.name();
            self.pass(Point::After(Transaction { phase, name }));
        }
        match result {
            Ok(Next::Stage(stage)) => self.continue_step(RunningStep { stage, ..running }),
            Ok(Next::Done(done)) => self.finish_step(running, Ok(done)),
            Err(failure) => self.finish_step(running, Err(failure)),
        }
    }

    /// Returns `false` while the step waits for a flush.
    fn may_run(&mut self, running: &RunningStep) -> Result<bool, Failure> {
        let RunningStep { plan, step, stage } = running;
        if !matches!(stage, Stage::Begin) {
            return Ok(true);
        }
        let target = self.index_of(&plan.target);
        if let Some(awaited) = AwaitedCommit::before(step) {
            return self.has_flushed(target, awaited);
        }
        let source = &self.databases[self.index_of(&plan.source)];
        let is_closing = |fence: &Fence| matches!(fence.state, State::Closing { .. });
        if source.fence(plan.from).is_some_and(is_closing) {
            return Ok(true);
        }
        let disk = self.disk_of_target(plan);
        let server = self.server_of(target);
        match self.leader.space.admit(plan, step, Moment(self.now_ms), || disk) {
            Admission::Free => Ok(true),
            Admission::BesideReserve if self.databases[target].down => Err(retry("the target is down")),
            Admission::BesideReserve if self.servers[server].keep_reserve(target) => Ok(true),
            Admission::BesideReserve | Admission::Refused => Err(Failure::Full(plan.target.clone())),
        }
    }

    fn has_flushed(&mut self, target: DatabaseIndex, awaited: AwaitedCommit) -> Result<bool, Failure> {
        if self.databases[target].down {
            return Err(retry("the target is down"));
        }
        let server = &mut self.servers[self.server_of(target)];
        let log = server.log(self.position, self.now_ms);
        let wait = match awaited {
            AwaitedCommit::Prepared => &mut self.leader.prepared,
            AwaitedCommit::Serving if self.bug == Some(Bug::DeleteBeforeFlush) => return Ok(true),
            AwaitedCommit::Serving => &mut self.leader.serving,
        };
        server.is_flush_awaited = !wait.observe(log, Moment(self.now_ms));
        Ok(!server.is_flush_awaited)
    }

    fn disk_of_target(&self, plan: &Plan) -> Disk {
        let server = self.server_of(self.index_of(&plan.target));
        let shares = |name: &DatabaseName| {
            self.bug != Some(Bug::SharedDiskIgnored) && self.server_of(self.index_of(name)) == server
        };
        let is_exempt = plan.is_reverse() && self.bug == Some(Bug::ReverseCopyWithoutReserve);
        let map = self.control.map.as_ref().filter(|_| !is_exempt);
        Disk {
            serves_chat: map.is_some_and(|map| space::disk_may_serve_chat(map, &plan.target, shares)),
            has_source: shares(&plan.source),
            refuses_chat: self.servers[server].refusing_since.is_some()
                && self.bug != Some(Bug::RefusedMessagesIgnored),
        }
    }

    fn moving<'a>(&'a mut self, plan: &'a Plan) -> Move<'a> {
        Move {
            source: self.index_of(&plan.source),
            target: self.index_of(&plan.target),
            keys: keys_in(plan.from, plan.until),
            term: TERM,
            now: self.now_ms,
            mutation: None,
            plan,
            databases: &mut self.databases,
        }
    }

    fn transact(&mut self, running: &RunningStep) -> Result<Next, Failure> {
        let RunningStep { plan, step, stage } = running;
        if self.moving(plan).is_unreachable(step) {
            let is_batch = matches!((step, stage), (Step::CopyChunk, Stage::Write { .. }));
            if is_batch && !self.case.fault.is_crash() {
                self.leader.late_batch = Some(running.clone());
            }
            return Err(retry("a database is down"));
        }
        let target = self.index_of(&plan.target);
        if self.waits_for_late_batch(running)
            && !self.databases[target].down
            && let Some(batch) = self.leader.late_batch.take()
        {
            let _ = self.transact(&batch);
            self.check_drained_deletions();
        }
        if let Stage::Write { rows, .. } = stage {
            let database = &self.databases[target];
            let added = rows
                .iter()
                .map(|(key, new)| new.list.len().saturating_sub(database.read(*key).list.len()));
            if !self.grow_for_copy(target, database.size() + added.sum::<usize>()) {
                return Err(Failure::Full(plan.target.clone()));
            }
        }
        self.moving(plan).run(step, stage.clone()).map_err(Failure::Other)
    }

    /// A drain takes the target's fence exclusively if it deletes rows. The batch ends before the next phase.
    fn waits_for_late_batch(&self, running: &RunningStep) -> bool {
        match &running.stage {
            _ if !running.is_drain() => running.step != Step::CopyChunk,
            Stage::Write { rows, .. } => {
                rows.iter().any(|(_, row)| row.version == DELETED)
                    && self.bug != Some(Bug::DeletionOvertakesBatch)
            }
            _ => false,
        }
    }

    fn grow_for_copy(&mut self, database: DatabaseIndex, size: usize) -> bool {
        let index = self.server_of(database);
        let server = &mut self.servers[index];
        let free = server.free();
        let fits = server.grow(database, size);
        let serves = |index: &DatabaseIndex| self.databases[*index].fences.values().any(Fence::serves);
        server.is_taken_by_copy |=
            self.fault == FaultState::Active && server.free() < free && server.databases().iter().any(serves);
        fits
    }

    fn finish_step(&mut self, running: RunningStep, result: Result<Done, Failure>) {
        let RunningStep { plan, step, .. } = running;
        let observed = result.as_ref().map_err(|failure| match failure {
            Failure::Full(database) => Some(database),
            Failure::Other(_) => None,
        });
        let verdict = self
            .leader
            .space
            .observe(&plan, &step, observed, Moment(self.now_ms));
        if verdict.releases_reserve {
            self.release_reserve(self.index_of(&plan.target));
        }
        if let Some(cleaned) = observed.ok().and_then(|done| space::cleaned(&plan, &step, done))
            && let Some(map) = &self.control.map
            && self.leader.space.must_shrink(map, cleaned)
        {
            let index = self.index_of(cleaned);
            self.servers[self.server_of(index)].shrink(index, self.databases[index].size());
        }
        let result = match result {
            _ if verdict.fails => Err(StepError::Never(FILLED.to_owned())),
            Ok(done) => Ok(done),
            Err(Failure::Full(_)) => Err(StepError::Retry("the target is full".to_owned())),
            Err(Failure::Other(error)) => Err(error),
        };
        self.respond(LATENCY_MS, Input::StepDone { step, result });
    }

    fn release_reserve(&mut self, database: DatabaseIndex) {
        if !self.databases[database].down {
            self.servers[self.server_of(database)].reserves.remove(&database);
        }
    }

    /// Releases leftover reserves, and deletes abandoned copies.
    pub(super) fn search(&mut self) {
        let receiver = space::receiver(&self.repartition().progress).map(|name| self.index_of(name));
        for database in 0..self.databases.len() {
            if Some(database) != receiver && self.bug != Some(Bug::ReserveLeftBehind) {
                self.release_reserve(database);
            }
        }
        for note in abandoned::notes(&self.control) {
            self.apply(note);
        }
        if self.is_rewound {
            return self.clean_after_rewind();
        }
        let working = self.databases.iter().filter(|database| !database.down);
        let working = working.map(|database| database.name.clone()).collect();
        for name in self.leader.search.due(&self.control, working) {
            if self.bug != Some(Bug::NoAbandonedCleanup) && !self.delete_abandoned_copies(&name) {
                continue;
            }
            if let Some(deletion) = abandoned::deletion(&self.control, &name) {
                self.apply(deletion);
            }
            self.leader.search.found_none(name);
        }
    }

    /// Returns whether none is left.
    fn delete_abandoned_copies(&mut self, name: &DatabaseName) -> bool {
        let index = self.index_of(name);
        let mut fences: Vec<Fence> = self.databases[index].fences.values().cloned().collect();
        fences.retain(|fence| {
            let operation = fence.moving.as_ref().map(|(operation, _)| operation.0.as_str());
            fence.state == State::Incoming && abandoned::is_abandoned(&self.control, operation)
        });
        let map = self.control.map.as_ref();
        let is_needed =
            |fence: &Fence| map.is_none_or(|map| abandoned::is_needed(map, name, fence.from, fence.until));
        if fences.iter().any(is_needed) {
            return false;
        }
        fences.iter().for_each(|fence| self.delete_under(index, fence));
        true
    }
}
