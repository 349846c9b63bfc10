//! One queue per database for cursors and member states. Those that are due together share a transaction.

use super::Databases;
use super::cursors::{BUSY_GATHER, MoveJob};
use super::member_states::MemberStateJob;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_store::{CursorAdvance, Priority, StoreError, cursor};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// The most jobs that one transaction takes from a lane.
const CURSORS_MAX: usize = 2_000;
const STATES_MAX: usize = super::SESSIONS_PER_QUERY_MAX;

/// Jobs of one kind, which all wait as long as the first.
#[derive(Debug)]
pub(super) struct Lane<J> {
    jobs: Vec<J>,
    /// `None` without jobs.
    due: Option<Instant>,
}

impl<J> Default for Lane<J> {
    fn default() -> Self {
        Self {
            jobs: Vec::new(),
            due: None,
        }
    }
}

impl<J> Lane<J> {
    /// Adds a job, and returns whether it is the first.
    pub(super) fn push(&mut self, job: J, gather: impl FnOnce() -> Duration) -> bool {
        self.due.get_or_insert_with(|| Instant::now() + gather());
        self.jobs.push(job);
        self.jobs.len() == 1
    }

    fn take(&mut self, count_max: usize) -> Vec<J> {
        let rest = self.jobs.split_off(count_max.min(self.jobs.len()));
        if rest.is_empty() {
            self.due = None;
        }
        std::mem::replace(&mut self.jobs, rest)
    }
}

/// A session has one cursor update in flight per conversation, and each state has a waiting request.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    pub(super) states: Lane<MemberStateJob>,
    pub(super) cursors: Lane<MoveJob>,
    /// The final updates of sessions that have ended. They never wait behind a backlog of others.
    pub(super) last_cursors: Lane<MoveJob>,
    has_worker: bool,
}

impl Lanes {
    /// Returns when the next transaction is due. If there is none, the worker must end.
    fn next_due(&mut self) -> Option<Instant> {
        let dues = [self.states.due, self.cursors.due, self.last_cursors.due];
        let due = dues.into_iter().flatten().min();
        self.has_worker = due.is_some();
        due
    }
}

#[derive(Debug, Default)]
pub(super) struct PositionQueue {
    lanes: Mutex<Lanes>,
    sooner: Notify,
}

impl Databases {
    /// Queues a job with `push`, which returns the result of [`Lane::push`].
    pub(super) fn queue_positions(
        self: &Arc<Self>,
        name: &DatabaseName,
        push: impl FnOnce(&mut Lanes) -> bool,
    ) {
        let queues = self.queues(name);
        let mut lanes = queues.positions.lanes.lock();
        if !push(&mut lanes) {
            return;
        }
        if std::mem::replace(&mut lanes.has_worker, true) {
            queues.positions.sooner.notify_one();
        } else {
            let databases = Arc::clone(self);
            let queues = Arc::clone(&queues);
            let name = name.clone();
            tokio::spawn(async move { databases.drain_positions(&name, &queues.positions).await });
        }
    }

    #[crate::boxed]
    async fn drain_positions(self: &Arc<Self>, name: &DatabaseName, queue: &PositionQueue) {
        loop {
            let Some(due) = queue.lanes.lock().next_due() else {
                return;
            };
            let now = Instant::now();
            if due > now {
                let _ = timeout_at(due, queue.sooner.notified()).await;
                continue;
            }
            let (states, mut moves, cursors) = {
                let mut lanes = queue.lanes.lock();
                let states = lanes.states.take(STATES_MAX);
                // Without cycles, a request does not wait for cursors that are not due.
                let takes_cursors = lanes.cursors.due.is_some_and(|due| due <= now)
                    || (!states.is_empty() && self.pacer.is_busy());
                let cursors = if takes_cursors {
                    lanes.cursors.take(CURSORS_MAX)
                } else {
                    Vec::new()
                };
                (states, lanes.last_cursors.take(CURSORS_MAX), cursors)
            };
            let n_cursors = cursors.len();
            moves.extend(cursors);
            let has_moves = !moves.is_empty();
            let batch = Priority::Cursor.scope(self.save_positions(name, states, moves));
            if has_moves {
                self.registry.watch_batch("confirm", batch).await;
            } else {
                batch.await;
            }
            // Lets confirmations accumulate, however long the transaction took.
            if n_cursors > 0
                && let Some(due) = &mut queue.lanes.lock().cursors.due
            {
                let pause = self.cursor_gather(name);
                let is_full = n_cursors == CURSORS_MAX;
                *due = Instant::now() + if is_full { pause.min(BUSY_GATHER) } else { pause };
            }
        }
    }

    #[crate::boxed]
    async fn save_positions(
        self: &Arc<Self>,
        name: &DatabaseName,
        states: Vec<MemberStateJob>,
        moves: Vec<MoveJob>,
    ) {
        let rewind_epoch = self.rewind_epoch();
        let moves = self.valid_moves(name, moves, rewind_epoch).await;
        let advances: Vec<CursorAdvance> = moves.iter().map(|job| job.advance.clone()).collect();
        // Skipping abandoned requests bounds the queue by the number of callers that still wait.
        let awaited = states.into_iter().filter(|job| !job.reply.is_closed());
        let (changes, replies): (Vec<_>, Vec<_>) = awaited.map(|job| (job.change, job.reply)).unzip();
        if moves.is_empty() && changes.is_empty() {
            return;
        }
        let mut is_overloaded = false;
        let result = match self.database(name) {
            Ok(database) => {
                let now_ms = crate::clock::wall_ms();
                let saving = cursor::save_positions(&database, rewind_epoch, &advances, &changes, now_ms);
                let result = self.timed(name, saving).await;
                self.note(name, &result, !moves.is_empty());
                is_overloaded = matches!(result, Err(StoreError::Overloaded { .. }));
                result.map_err(|error| error.report())
            }
            Err(report) => Err(report),
        };
        for (index, reply) in replies.into_iter().enumerate() {
            let outcome = result.as_ref().map(|saved| saved.states[index].clone());
            drop(reply.send(outcome.map_err(Report::clone)));
        }
        if moves.is_empty() {
            return;
        }
        if result.is_err() && !is_overloaded {
            self.queues(name).cursor_failure.record();
        }
        let answers = result.map(|saved| saved.cursors).unwrap_or_default();
        self.finish_moves(name, moves, answers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn lane_stays_due_at_its_first_deadline_until_it_is_empty() {
        let mut lane = Lane::default();
        assert!(lane.push(1, || BUSY_GATHER));
        assert!(!lane.push(2, || 2 * BUSY_GATHER));
        assert_eq!(lane.take(1), [1]);
        assert_eq!(lane.due, Some(Instant::now() + BUSY_GATHER));
        assert_eq!(lane.take(2), [2]);
        assert_eq!(lane.due, None);
    }
}
