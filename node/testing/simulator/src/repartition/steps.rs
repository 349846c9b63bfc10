//! The coordinator's steps at the chat databases, as [`Step`] specifies them. A step that copies rows has
//! several transactions, and the others have one.

use tim_core::id::{Slot, Term};
use tim_core::repartition::{Done, Plan, Step, StepError};

use crate::database::Database;
use crate::database::disk::DELETED;
use crate::database::fence::{Contents, Fence, Key, State};
use crate::options::Mutation;

/// Keys copied, compared or deleted per step.
const CHUNK: usize = 4;

type Outcome = Result<Done, StepError>;

fn refused(reason: &str) -> StepError {
    StepError::Never(reason.to_owned())
}

/// A transaction of a step.
#[derive(Debug, Clone)]
pub(crate) enum Stage {
    Begin,
    /// Writes rows that were read from the source. Only the initial copy has a checkpoint.
    Write {
        rows: Vec<(Key, Contents)>,
        checkpoint: Option<usize>,
    },
    /// Removes the source's change records of these keys and versions.
    RemoveChanges(Vec<(Key, u64)>),
}

/// The result of a [`Stage`].
pub(crate) enum Next {
    Stage(Stage),
    Done(Done),
}

/// One step's view of the databases.
pub(crate) struct Move<'a> {
    pub(crate) databases: &'a mut [Database],
    pub(crate) source: usize,
    pub(crate) target: usize,
    pub(crate) plan: &'a Plan,
    pub(crate) term: Term,
    pub(crate) now: u64,
    /// Every key of the plan's range, in order.
    pub(crate) keys: Vec<Key>,
    pub(crate) mutation: Option<Mutation>,
}

impl Move<'_> {
    fn has(&self, mutation: Mutation) -> bool {
        self.mutation == Some(mutation)
    }

    /// Returns whether a database that the step needs is down.
    pub(crate) fn is_unreachable(&self, step: &Step) -> bool {
        let source = self.databases[self.source].down;
        let target = self.databases[self.target].down;
        match step {
            Step::Close { .. } | Step::Move { .. } | Step::Reopen { .. } | Step::UnmarkSource => source,
            Step::PrepareTarget | Step::Join | Step::Divide => target,
            _ => source || target,
        }
    }

    /// Returns whether a transaction holds a fence that the step must lock.
    pub(crate) fn is_blocked(&self, step: &Step) -> bool {
        let from = self.plan.from;
        let target = &self.databases[self.target];
        match step {
            _ if self.has(Mutation::FenceWithoutLock) => false,
            Step::MarkSource
            | Step::Close { .. }
            | Step::Move { .. }
            | Step::Reopen { .. }
            | Step::Divide
            | Step::UnmarkSource => self.databases[self.source].is_held(from),
            Step::Join => target.is_held(from) || target.is_held(Slot(from.0 - 1)),
            _ => false,
        }
    }

    pub(crate) fn run(&mut self, step: &Step, stage: Stage) -> Result<Next, StepError> {
        match stage {
            Stage::Begin => self.begin(step),
            Stage::Write { rows, checkpoint } => self.write(rows, checkpoint),
            Stage::RemoveChanges(copied) => self.remove_changes(&copied).map(Next::Done),
        }
    }

    fn begin(&mut self, step: &Step) -> Result<Next, StepError> {
        let outcome = match step {
            Step::PrepareTarget => self.prepare(),
            Step::MarkSource => self.mark(),
            Step::CopyChunk => return self.read_chunk(),
            Step::DrainChanges | Step::DrainExclusively { .. } => return self.read_changes(),
            Step::Verify { after } => self.verify(after.first().map_or(0, |done| usize::from(*done))),
            Step::Close { attempt } => self.close(*attempt),
            Step::Move { attempt } => self.move_source(*attempt),
            Step::Reopen { attempt } => self.reopen(*attempt),
            Step::OpenTarget => self.open(),
            Step::Join => self.join(),
            Step::Divide => self.divide(),
            Step::CleanSource => self.clean_source(),
            Step::UnmarkSource => self.unmark(),
            Step::CleanTarget => self.clean_target(),
        };
        outcome.map(Next::Done)
    }

    /// Returns the fence over the range, after checking and raising its term.
    fn fence(&mut self, database: usize) -> Result<&mut Fence, StepError> {
        let fence = self.databases[database].fence_mut(self.plan.from);
        let fence = fence.ok_or_else(|| refused("there is no fence over the range"))?;
        if fence.term > self.term {
            return Err(StepError::OldTerm);
        }
        fence.term = self.term;
        Ok(fence)
    }

    fn has_moved(&mut self) -> Result<bool, StepError> {
        let plan = self.plan;
        Ok(self.fence(self.source)?.has_moved(plan))
    }

    /// Returns the result of a step whose source is not marked, or `None` if it is.
    fn unless_marked(&mut self) -> Result<Option<Done>, StepError> {
        let plan = self.plan;
        let marks_late = self.has(Mutation::LateReverseMark);
        let fence = self.fence(self.source)?;
        let ours = fence.serves() && fence.belongs_to(plan) && fence.epoch == plan.source_epoch;
        fence.marked |= ours && marks_late && plan.is_reverse();
        match (ours && fence.marked, plan.is_reverse()) {
            (true, _) => Ok(None),
            (false, true) => Ok(Some(Done::WindowClosed)),
            (false, false) => Err(refused("the source is not marked for this move")),
        }
    }

    fn check_accepts_copies(&mut self) -> Result<(), StepError> {
        let plan = self.plan;
        let fence = self.fence(self.target)?;
        let accepts = if plan.is_reverse() {
            matches!(fence.state, State::Moved(_)) && fence.marked
        } else {
            fence.state == State::Incoming
        };
        (accepts && fence.belongs_to(plan))
            .then_some(())
            .ok_or_else(|| refused("the target does not accept this copy"))
    }

    fn read_source(&self, keys: &[Key]) -> Vec<(Key, Contents)> {
        let source = &self.databases[self.source];
        keys.iter()
            .take(CHUNK)
            .map(|key| (*key, source.read(*key)))
            .collect()
    }

    fn prepare(&mut self) -> Outcome {
        let plan = self.plan;
        let target = &mut self.databases[self.target];
        for fence in target.fences.values_mut() {
            if fence.until <= plan.from || plan.until <= fence.from {
                continue;
            }
            if fence.term > self.term {
                return Err(StepError::OldTerm);
            }
            if fence.belongs_to(plan) {
                fence.term = self.term;
                return Ok(Done::Ok);
            }
            if fence.serves() {
                return Err(refused("the target serves a part of the range"));
            }
        }
        for key in &self.keys {
            if target
                .fence(key.slot())
                .is_some_and(|fence| fence.state == State::Incoming)
            {
                target.replace(*key, Contents::default());
            } else if target.has_rows(*key) {
                return Err(refused("the target has rows of the range"));
            }
        }
        target.copied = 0;
        target.put_fence(Fence {
            state: State::Incoming,
            moving: Some((plan.operation.clone(), plan.from)),
            ..Fence::open(plan.from, plan.until, plan.target_epoch, self.term)
        });
        Ok(Done::Ok)
    }

    fn mark(&mut self) -> Outcome {
        let plan = self.plan;
        let fence = self.fence(self.source)?;
        if fence.has_moved(plan) {
            return Ok(Done::Ok);
        }
        let matches = fence.serves() && fence.epoch == plan.source_epoch && fence.until == plan.until;
        if !matches || (fence.marked && !fence.belongs_to(plan)) {
            return Err(refused("the source does not match the plan"));
        }
        fence.marked = true;
        fence.moving = Some((plan.operation.clone(), plan.from));
        Ok(Done::Ok)
    }

    fn read_chunk(&mut self) -> Result<Next, StepError> {
        if self.has_moved()? {
            return Ok(Next::Done(Done::Copied {
                rows: 0,
                finished: true,
            }));
        }
        self.check_accepts_copies()?;
        let start = self.databases[self.target].copied.min(self.keys.len());
        let rows = self.read_source(&self.keys[start..]);
        let checkpoint = Some(start + rows.len());
        Ok(Next::Stage(Stage::Write { rows, checkpoint }))
    }

    fn changes(&self) -> Vec<Key> {
        let changes = &self.databases[self.source].changes;
        self.keys
            .iter()
            .copied()
            .filter(|key| changes.contains_key(key))
            .collect()
    }

    fn read_changes(&mut self) -> Result<Next, StepError> {
        if self.has_moved()? {
            return Ok(Next::Done(Done::Drained { left: 0 }));
        }
        if let Some(done) = self.unless_marked()? {
            return Ok(Next::Done(done));
        }
        self.check_accepts_copies()?;
        let rows = self.read_source(&self.changes());
        if rows.is_empty() {
            return Ok(Next::Done(Done::Drained { left: 0 }));
        }
        Ok(Next::Stage(Stage::Write {
            rows,
            checkpoint: None,
        }))
    }

    /// Writes copied rows under the target's fence. A lower version never overwrites a higher one, except
    /// that a drain deletes what the source no longer has.
    fn write(&mut self, rows: Vec<(Key, Contents)>, checkpoint: Option<usize>) -> Result<Next, StepError> {
        if !self.has(Mutation::StaleCopier) {
            self.check_accepts_copies()?;
        }
        let target = &mut self.databases[self.target];
        let mut copied = Vec::new();
        for (key, contents) in rows {
            copied.push((key, contents.version));
            let is_deletion = checkpoint.is_none() && contents.version == DELETED;
            if is_deletion || contents.version >= target.version(key) {
                target.replace(key, contents);
            }
        }
        let Some(checkpoint) = checkpoint else {
            return Ok(Next::Stage(Stage::RemoveChanges(copied)));
        };
        target.copied = checkpoint;
        Ok(Next::Done(Done::Copied {
            rows: copied.len() as u64,
            finished: checkpoint == self.keys.len(),
        }))
    }

    /// Removes the change records of the keys that have not been written since they were read.
    fn remove_changes(&mut self, copied: &[(Key, u64)]) -> Outcome {
        self.fence(self.source)?;
        let ignores_version = self.has(Mutation::ChangesAsLog);
        let changes = &mut self.databases[self.source].changes;
        for (key, version) in copied {
            if ignores_version || changes.get(key) == Some(version) {
                changes.remove(key);
            }
        }
        let left = self.changes().len() as u64;
        Ok(Done::Drained { left })
    }

    /// Compares and repairs the next chunk. The verification cursor is the number of chunks already compared.
    fn verify(&mut self, chunks: usize) -> Outcome {
        let mut equal = true;
        let mut rows = 0;
        let mut next = None;
        if !self.has_moved()? {
            self.check_accepts_copies()?;
            for key in self.keys.iter().skip(chunks * CHUNK).take(CHUNK) {
                let source = &self.databases[self.source];
                let original = source.read(*key);
                if !source.changes.contains_key(key) && original != self.databases[self.target].read(*key) {
                    self.databases[self.target].replace(*key, original);
                    equal = false;
                }
                rows += 1;
            }
            next = ((chunks + 1) * CHUNK < self.keys.len()).then(|| vec![chunks as u8 + 1]);
        }
        Ok(Done::Verified { equal, rows, next })
    }

    fn close(&mut self, attempt: u32) -> Outcome {
        if self.has_moved()? {
            return Ok(Done::Ok);
        }
        if let Some(done) = self.unless_marked()? {
            return Ok(done);
        }
        let since = self.now;
        let fence = self.fence(self.source)?;
        if attempt >= fence.next_attempt {
            fence.state = State::Closing { attempt, since };
            fence.next_attempt = attempt;
        }
        Ok(Done::Ok)
    }

    fn move_source(&mut self, attempt: u32) -> Outcome {
        let plan = self.plan;
        let drained = self.changes().is_empty();
        let fence = self.fence(self.source)?;
        if fence.has_moved(plan) {
            return Ok(Done::Moved(true));
        }
        if !(fence.belongs_to(plan) && is_closing(fence, attempt) && drained) {
            return Ok(Done::Moved(false));
        }
        let moved = Fence {
            from: plan.from,
            epoch: plan.target_epoch,
            state: State::Moved(plan.target.clone()),
            marked: plan.is_reversible(),
            ..fence.clone()
        };
        *fence = Fence::open(fence.from, fence.until, fence.epoch, fence.term);
        self.databases[self.source].put_fence(moved);
        Ok(Done::Moved(true))
    }

    fn reopen(&mut self, attempt: u32) -> Outcome {
        let plan = self.plan;
        let fence = self.fence(self.source)?;
        if fence.has_moved(plan) {
            return Ok(Done::Moved(true));
        }
        if fence.belongs_to(plan) {
            if is_closing(fence, attempt) {
                fence.state = State::Open;
            }
            fence.next_attempt = fence.next_attempt.max(attempt + 1);
        }
        Ok(Done::Ok)
    }

    fn open(&mut self) -> Outcome {
        let moved = self.databases[self.source].fence(self.plan.from);
        let moved = moved.filter(|fence| fence.has_moved(self.plan)).cloned();
        let moved = moved.ok_or_else(|| refused("the source has not moved the range"))?;
        let marks_late = self.has(Mutation::LateReverseMark);
        open_target(&mut self.databases[self.target], &moved, marks_late)
            .then_some(Done::Ok)
            .ok_or_else(|| refused("the target was not prepared for this move"))
    }

    fn join(&mut self) -> Outcome {
        let plan = self.plan;
        let term = self.term;
        let upper = self.fence(self.target)?.clone();
        if upper.epoch >= plan.joined_epoch() {
            return Ok(Done::Ok);
        }
        let target = &mut self.databases[self.target];
        let idle = |fence: &Fence| fence.state == State::Open && !fence.marked;
        let lower = target.fence(Slot(plan.from.0 - 1));
        let lower = lower.filter(|lower| idle(lower) && idle(&upper) && lower.until == upper.from);
        let from = lower.ok_or_else(|| refused("the fences cannot be joined"))?.from;
        target.put_fence(Fence::open(from, plan.until, plan.joined_epoch(), term));
        Ok(Done::Ok)
    }

    fn divide(&mut self) -> Outcome {
        let plan = self.plan;
        let term = self.term;
        let fence = self.fence(self.source)?;
        if fence.epoch >= plan.target_epoch {
            return Ok(Done::Ok);
        }
        if fence.state != State::Open || fence.marked || fence.until != plan.until {
            return Err(refused("the fence cannot be divided"));
        }
        *fence = Fence::open(fence.from, fence.until, fence.epoch, term);
        self.databases[self.source].put_fence(Fence::open(plan.from, plan.until, plan.target_epoch, term));
        Ok(Done::Ok)
    }

    fn unmark(&mut self) -> Outcome {
        let plan = self.plan;
        let fence = self.fence(self.source)?;
        if fence.has_moved(plan) {
            return Ok(Done::Moved(true));
        }
        if fence.belongs_to(plan) && fence.serves() {
            *fence = Fence::open(fence.from, fence.until, fence.epoch, fence.term);
            let changes = &mut self.databases[self.source].changes;
            changes.retain(|key, _| !self.keys.contains(key));
        }
        Ok(Done::Ok)
    }

    fn clean_source(&mut self) -> Outcome {
        let plan = self.plan;
        let target = self.databases[self.target].fence(plan.from);
        let released =
            target.is_some_and(|fence| fence.serves() && !(fence.marked && fence.belongs_to(plan)));
        if !(self.has_moved()? && released) {
            return Err(refused("the source's rows are still needed"));
        }
        self.fence(self.source)?.marked = false;
        let finished = self.delete_chunk(self.source);
        Ok(Done::Cleaned { finished })
    }

    fn clean_target(&mut self) -> Outcome {
        let plan = self.plan;
        if self.has_moved()? {
            return Err(refused("the target's rows are in use"));
        }
        let fence = self.databases[self.target].fence(plan.from);
        if !fence.is_some_and(|fence| fence.belongs_to(plan) && fence.state == State::Incoming) {
            return Ok(Done::Cleaned { finished: true });
        }
        self.fence(self.target)?;
        let finished = self.delete_chunk(self.target);
        if finished {
            self.databases[self.target].fences.remove(&plan.from);
        }
        Ok(Done::Cleaned { finished })
    }

    /// Deletes one chunk, and returns whether the range is then empty.
    fn delete_chunk(&mut self, database: usize) -> bool {
        let database = &mut self.databases[database];
        let keys = self.keys.iter().copied().filter(|key| database.has_rows(*key));
        let keys: Vec<Key> = keys.take(CHUNK).collect();
        for key in &keys {
            database.replace(*key, Contents::default());
        }
        keys.len() < CHUNK
    }
}

fn is_closing(fence: &Fence, attempt: u32) -> bool {
    matches!(fence.state, State::Closing { attempt: current, .. } if current == attempt)
}

/// Opens the database that the fence `moved` points to, as any node may. Returns whether it has been opened.
pub(crate) fn open_target(target: &mut Database, moved: &Fence, marks_late: bool) -> bool {
    let Some(fence) = target.fence_mut(moved.from) else {
        return false;
    };
    let waits = match fence.state {
        State::Incoming => fence.epoch == moved.epoch,
        State::Moved(_) => fence.marked && fence.epoch < moved.epoch,
        State::Open | State::Closing { .. } => false,
    };
    if waits && fence.moving == moved.moving {
        fence.state = State::Open;
        fence.epoch = moved.epoch;
        fence.marked = moved.marked && !marks_late;
        fence.next_attempt = 0;
    }
    fence.state != State::Incoming && fence.epoch >= moved.epoch
}
