//! Orders the copies, bounds them per source, and retries them. It does no I/O.

use lru::LruCache;
use std::collections::{HashMap, HashSet, VecDeque};
use std::num::NonZeroUsize;
use tim_core::backoff::Backoff;
use tim_core::id::MessageKey;
use tim_federation::ClusterId;
use tim_store::attachment::Obstacle;
use tokio::time::Instant;

const QUEUED_MAX: usize = 10_000;
/// A copy leaves the queue after this many failures in a row, which take 4 minutes. The next comparison
/// queues it again.
const FAILURES_MAX: u32 = 20;
const BACKOFF: Backoff = Backoff::from_millis(1_000, 16_000);
/// An obstacle that may be transient is reported after this many failures in a row.
const REPORTED_AFTER: u32 = 3;

/// The sources that share a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Lane {
    DataCenters,
    Cluster(ClusterId),
}

impl Lane {
    /// Returns the most copies that it may hold and run. Another cluster is untrusted, and gets a small
    /// share.
    fn limits(self) -> (usize, usize) {
        match self {
            Self::DataCenters => (QUEUED_MAX, 4),
            Self::Cluster(_) => (QUEUED_MAX / 10, 1),
        }
    }
}

/// The result of a successful turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    Again,
    /// The file is here, or is no longer needed.
    Done,
}

/// A queued copy.
pub(super) struct Turn<T> {
    pub(super) job: T,
    /// The number of failures since the last successful turn.
    pub(super) failures: u32,
    id: MessageKey,
    lane: Lane,
    due: Instant,
}

#[derive(Default)]
struct Load {
    /// Including the running ones.
    held: usize,
    running: usize,
}

pub(super) struct Queue<T> {
    waiting: VecDeque<Turn<T>>,
    /// The waiting and the running copies.
    held: HashSet<MessageKey>,
    lanes: HashMap<Lane, Load>,
    obstacles: LruCache<MessageKey, Obstacle>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        // A bounded cache would allocate its capacity at once, on nodes that never copy.
        let mut obstacles = LruCache::unbounded();
        obstacles.resize(NonZeroUsize::MIN.saturating_add(QUEUED_MAX));
        Self {
            waiting: VecDeque::new(),
            held: HashSet::new(),
            lanes: HashMap::new(),
            obstacles,
        }
    }
}

impl<T> Queue<T> {
    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    /// Queues a copy unless it is queued already or there is no room. Returns what stopped its last attempts.
    pub(super) fn push(&mut self, id: MessageKey, lane: Lane, job: T, now: Instant) -> Option<Obstacle> {
        let in_lane = self.lanes.get(&lane).map_or(0, |load| load.held);
        if self.held.len() < QUEUED_MAX && in_lane < lane.limits().0 && self.held.insert(id) {
            self.lanes.entry(lane).or_default().held += 1;
            self.waiting.push_back(Turn {
                job,
                failures: 0,
                id,
                lane,
                due: now,
            });
        }
        self.obstacles.get(&id).copied()
    }

    /// Returns the first copy that may run. Pass it to [`Self::finish`] afterwards.
    pub(super) fn start(&mut self, now: Instant) -> Option<Turn<T>> {
        let has_room = |lane: &Lane, load: &Load| load.running < lane.limits().1.min(load.held);
        if !self.lanes.iter().any(|(lane, load)| has_room(lane, load)) {
            return None;
        }
        let may_run = |turn: &Turn<T>| {
            turn.due <= now
                && self
                    .lanes
                    .get(&turn.lane)
                    .is_some_and(|load| has_room(&turn.lane, load))
        };
        let index = self.waiting.iter().position(may_run)?;
        let turn = self.waiting.remove(index)?;
        self.lanes.entry(turn.lane).or_default().running += 1;
        Some(turn)
    }

    /// An unfinished copy goes to the back, so that a large file does not hold up small ones.
    pub(super) fn finish(&mut self, mut turn: Turn<T>, result: Result<Step, Obstacle>, now: Instant) {
        let stays = match result {
            Ok(step) => {
                turn.failures = 0;
                // A corrupt file makes progress on each attempt until it is verified.
                if step == Step::Done || self.obstacles.peek(&turn.id) != Some(&Obstacle::Corrupt) {
                    self.obstacles.pop(&turn.id);
                }
                step == Step::Again
            }
            Err(obstacle) => {
                turn.due = now + BACKOFF.delay(turn.failures);
                turn.failures += 1;
                if !obstacle.may_be_transient() || turn.failures >= REPORTED_AFTER {
                    self.obstacles.put(turn.id, obstacle);
                }
                obstacle.may_be_transient() && turn.failures < FAILURES_MAX
            }
        };
        let load = self.lanes.entry(turn.lane).or_default();
        load.running -= 1;
        if stays {
            self.waiting.push_back(turn);
            return;
        }
        load.held -= 1;
        if load.held == 0 {
            self.lanes.remove(&turn.lane);
        }
        self.held.remove(&turn.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: usize) -> MessageKey {
        MessageKey((number as u128).to_be_bytes())
    }

    #[test]
    fn one_cluster_cannot_fill_the_queue_or_hold_up_another() {
        let mut queue = Queue::default();
        let now = Instant::now();
        let [flooding, other] = [1, 2].map(|byte| Lane::Cluster(ClusterId([byte; 32])));
        for number in (0..1_500).chain(0..1_500) {
            queue.push(id(number), flooding, number, now);
        }
        queue.push(id(9_999), other, 9_999, now);
        assert_eq!(queue.len(), 1_001);
        let started: Vec<_> = std::iter::from_fn(|| queue.start(now)).collect();
        assert_eq!(
            started.iter().map(|turn| turn.job).collect::<Vec<_>>(),
            [0, 9_999]
        );
        for turn in started {
            queue.finish(turn, Ok(Step::Again), now);
        }
        while let Some(turn) = queue.start(now) {
            queue.finish(turn, Ok(Step::Done), now);
        }
        assert!(queue.len() == 0 && queue.lanes.is_empty());
    }

    #[test]
    fn failures_back_off_and_are_reported_until_a_turn_succeeds() {
        let mut queue = Queue::default();
        let mut now = Instant::now();
        let mut reported = Vec::new();
        let first_failure = now;
        for _ in 0..FAILURES_MAX {
            reported.push(queue.push(id(1), Lane::DataCenters, (), now).is_some());
            let turn = queue.start(now).unwrap();
            queue.finish(turn, Err(Obstacle::Unreadable), now);
            assert!(queue.start(now).is_none());
            now = queue.waiting.front().map_or(now, |turn| turn.due);
        }
        assert_eq!(reported[..3], [false; 3]);
        assert!(reported[3..].iter().all(|is_reported| *is_reported));
        assert!((240..300).contains(&(now - first_failure).as_secs()));
        assert_eq!(queue.len(), 0);
        for (result, before) in [
            (Err(Obstacle::Corrupt), Some(Obstacle::Unreadable)),
            (Ok(Step::Again), Some(Obstacle::Corrupt)),
            (Ok(Step::Done), Some(Obstacle::Corrupt)),
            (Ok(Step::Done), None),
        ] {
            assert_eq!(queue.push(id(1), Lane::DataCenters, (), now), before);
            let turn = queue.start(now).unwrap();
            queue.finish(turn, result, now);
        }
    }
}
