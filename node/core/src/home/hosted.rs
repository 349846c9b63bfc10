//! The home's state for one conversation.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::conversation::Submission;
use crate::home::RequestId;
use crate::home::members::Members;
use crate::id::{NodeName, SessionId, Tenure, Version};
use crate::pacer::IDLE_MIN_MS;
use crate::submit::{LaneId, LaneStamp};
use crate::time::Moment;

/// A submission that is queued or in a transaction.
#[derive(Debug, Clone)]
pub(super) struct Queued {
    pub(super) from: NodeName,
    pub(super) stamp: LaneStamp,
    pub(super) submission: Arc<Submission>,
}

/// A lane that waits for the conversation to be loaded.
#[derive(Debug, Clone)]
pub(super) struct Waiting {
    pub(super) from: NodeName,
    pub(super) lane: LaneId,
    pub(super) attempt: u64,
    /// The fresh random number that came with the open request.
    pub(super) tenure: Tenure,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The version is being read.
    Loading {
        tenure: Tenure,
        /// The claim or load in flight, if it has been sent.
        request: Option<RequestId>,
    },
    /// The home knows the version.
    Active { tenure: Tenure, version: Version },
    /// The tenure has ended, but a transaction is still in flight.
    Ending,
}

/// The progress of a lane's current attempt.
#[derive(Debug, Clone, Copy)]
pub(super) struct LaneProgress {
    pub(super) attempt: u64,
    pub(super) next_index: u32,
}

#[derive(Debug)]
pub(super) struct Hosted {
    pub(super) stage: Stage,
    pub(super) waiting: Vec<Waiting>,
    pub(super) queue: VecDeque<Queued>,
    /// The submissions in the running transaction, in order.
    pub(super) in_flight: Vec<Queued>,
    pub(super) running: Option<RequestId>,
    pub(super) lanes: BTreeMap<SessionId, LaneProgress>,
    /// The members, if it is a room.
    pub(super) members: Option<Members>,
    /// Consecutive failed transactions.
    pub(super) failures: u32,
    /// The earliest retry after a fence's refusal.
    pub(super) not_before: Moment,
    pub(super) last_used: Moment,
    /// When its last transaction was committed.
    pub(super) last_commit: Option<Moment>,
    /// Whether it is in its database's `ready` list.
    pub(super) listed: bool,
}

impl Hosted {
    pub(super) fn new(tenure: Tenure, now: Moment) -> Self {
        Self {
            stage: Stage::Loading {
                tenure,
                request: None,
            },
            waiting: Vec::new(),
            queue: VecDeque::new(),
            in_flight: Vec::new(),
            running: None,
            lanes: BTreeMap::new(),
            members: None,
            failures: 0,
            not_before: Moment(0),
            last_used: now,
            last_commit: None,
            listed: false,
        }
    }

    /// Starts a lane's new attempt. Drops the queued submissions of older attempts, which the lane resends,
    /// and returns their number.
    pub(super) fn begin_attempt(&mut self, lane: LaneId, attempt: u64) -> usize {
        self.lanes.insert(
            lane.session,
            LaneProgress {
                attempt,
                next_index: 0,
            },
        );
        let before = self.queue.len();
        self.queue
            .retain(|queued| queued.stamp.lane.session != lane.session || queued.stamp.attempt >= attempt);
        before - self.queue.len()
    }

    /// Whether the submission is the next one of the lane's newest attempt.
    pub(super) fn is_next(&self, stamp: &LaneStamp) -> bool {
        self.lanes
            .get(&stamp.lane.session)
            .is_some_and(|lane| lane.attempt == stamp.attempt && lane.next_index == stamp.index)
    }

    /// Returns whether it can be evicted without losing work.
    pub(super) fn is_idle(&self) -> bool {
        self.running.is_none()
            && self.queue.is_empty()
            && self.waiting.is_empty()
            && matches!(self.stage, Stage::Active { .. })
    }

    /// Returns whether a message that arrives now cannot have waited for the echo of an earlier one.
    pub(super) fn has_paused(&self, now: Moment) -> bool {
        self.running.is_none()
            && self.queue.is_empty()
            && self.last_commit.is_none_or(|at| now.since_ms(at) >= IDLE_MIN_MS)
    }

    /// Moves the submissions in flight back to the front of the queue.
    pub(super) fn requeue(&mut self) {
        for queued in self.in_flight.drain(..).rev() {
            self.queue.push_front(queued);
        }
    }
}
