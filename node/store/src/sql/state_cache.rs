//! The last known state of conversations. It may be stale: each use compares it with the row.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tim_core::conversation::{ConversationState, RoomMember};
use tim_core::id::{ConversationId, Version};
use tim_core::time::Moment;

/// The weight of a generation, in direct conversations. Two full generations take about 25 MB.
const GENERATION_MAX: usize = 100_000;
const BYTES_PER_WEIGHT: usize = 128;
const MEMBER_WEIGHT: usize = 3;
/// The rows that are kept per room: those of the latest new senders.
pub(crate) const SENDERS_MAX: usize = 64;
/// A conversation that has aborted this many commits in a period is *isolated*: it is read until that ends.
const ABORTS_MAX: u32 = 8;
const ABORT_PERIOD_MS: u64 = 60_000;
/// The most conversations whose aborts are counted in a period.
const ABORTING_MAX: usize = 10_000;

/// A conversation and a rewind epoch, which changes a state without changing its row.
type Key = (ConversationId, u64);

/// A conversation as of one version.
#[derive(Debug)]
pub(crate) struct Cached {
    pub(crate) state: ConversationState,
    /// The rows of some members of a room.
    pub(crate) senders: Vec<RoomMember>,
}

impl From<ConversationState> for Cached {
    fn from(state: ConversationState) -> Self {
        let senders = Vec::new();
        Self { state, senders }
    }
}

impl Cached {
    fn weight(&self) -> usize {
        let room = self.state.room.as_ref();
        1 + room.map_or(0, |room| room.memory_bytes() / BYTES_PER_WEIGHT) + MEMBER_WEIGHT * self.senders.len()
    }
}

/// When the new generation is full, the old one is evicted.
#[derive(Debug, Default)]
pub(crate) struct StateCache(Mutex<Generations>);

#[derive(Debug, Default)]
struct Generations {
    new: HashMap<Key, Cached>,
    /// The weight of `new`.
    weight: usize,
    old: HashMap<Key, Cached>,
    /// The number of commits that each conversation has aborted in the current period.
    aborts: HashMap<ConversationId, u32>,
    /// The number of that period.
    period: u64,
}

impl Generations {
    fn take(&mut self, conversation: &Key) -> Option<Cached> {
        let older = self.old.remove(conversation);
        let newer = self.new.remove(conversation);
        self.weight -= newer.as_ref().map_or(0, Cached::weight);
        newer.or(older)
    }

    fn aborts(&mut self, now: Moment) -> &mut HashMap<ConversationId, u32> {
        let period = now.0 / ABORT_PERIOD_MS;
        if self.period < period {
            self.period = period;
            self.aborts.clear();
        }
        &mut self.aborts
    }
}

impl StateCache {
    fn lock(&self) -> MutexGuard<'_, Generations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes and returns a state, so that a commit that fails leaves none behind.
    pub(crate) fn take(&self, conversation: &ConversationId, rewind_epoch: u64) -> Option<Cached> {
        self.lock().take(&(*conversation, rewind_epoch))
    }

    pub(crate) fn count_abort(&self, conversation: ConversationId, now: Moment) {
        let mut generations = self.lock();
        let aborts = generations.aborts(now);
        if aborts.len() < ABORTING_MAX || aborts.contains_key(&conversation) {
            *aborts.entry(conversation).or_default() += 1;
        }
    }

    pub(crate) fn is_isolated(&self, conversation: &ConversationId, now: Moment) -> bool {
        let mut generations = self.lock();
        let count = generations.aborts(now).get(conversation).copied();
        count.is_some_and(|count| count >= ABORTS_MAX)
    }

    /// Stores those states that the conversation's row alone can confirm.
    pub(crate) fn extend(
        &self,
        rewind_epoch: u64,
        states: impl IntoIterator<Item = (ConversationId, impl Into<Cached>)>,
    ) {
        let generations = &mut *self.lock();
        for (conversation, cached) in states {
            let conversation: Key = (conversation, rewind_epoch);
            let mut cached: Cached = cached.into();
            if cached.state.version == Version(0) || cached.state.replica.is_some() {
                continue;
            }
            // A read can finish after a later commit.
            let is_better = |known: &Cached| {
                known.state.version > cached.state.version
                    || (known.state == cached.state && known.senders.len() > cached.senders.len())
            };
            if let Some(known) = generations.take(&conversation).filter(is_better) {
                cached = known;
            }
            cached
                .senders
                .drain(..cached.senders.len().saturating_sub(SENDERS_MAX));
            if generations.weight >= GENERATION_MAX {
                generations.old = std::mem::take(&mut generations.new);
                generations.weight = 0;
            }
            generations.weight += cached.weight();
            generations.new.insert(conversation, cached);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conversation_that_keeps_aborting_commits_is_isolated_for_the_period() {
        let [aborting, other] = [1, 2].map(|byte| ConversationId([byte; 16]));
        let cache = StateCache::default();
        for _ in 0..ABORTS_MAX {
            assert!(!cache.is_isolated(&aborting, Moment(0)));
            cache.count_abort(aborting, Moment(0));
        }
        assert!(!cache.is_isolated(&other, Moment(0)));
        assert!(cache.is_isolated(&aborting, Moment(ABORT_PERIOD_MS - 1)));
        assert!(!cache.is_isolated(&aborting, Moment(ABORT_PERIOD_MS)));
    }

    #[test]
    fn late_read_does_not_replace_a_newer_state() {
        let id = ConversationId([1; 16]);
        let state = |version| ConversationState {
            version: Version(version),
            ..ConversationState::default()
        };
        let cache = StateCache::default();
        cache.extend(0, [(id, state(2)), (id, state(1))]);
        assert_eq!(cache.take(&id, 0).unwrap().state, state(2));
    }

    #[test]
    fn only_the_last_two_generations_are_kept() {
        let id = |number: usize| ConversationId((number as u128).to_be_bytes());
        let state = ConversationState {
            version: Version(1),
            ..ConversationState::default()
        };
        let cache = StateCache::default();
        cache.extend(
            0,
            (0..=2 * GENERATION_MAX).map(|number| (id(number), state.clone())),
        );
        let kept = [GENERATION_MAX - 1, GENERATION_MAX, 2 * GENERATION_MAX];
        assert_eq!(
            kept.map(|number| cache.take(&id(number), 0).is_some()),
            [false, true, true]
        );
        assert_eq!(
            kept.map(|number| cache.take(&id(number), 0).is_some()),
            [false; 3]
        );
    }
}
