//! The last known state of direct conversations. It may be stale: each use compares it with the row.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tim_core::conversation::ConversationState;
use tim_core::id::{ConversationId, Version};

/// Entries per generation. Two full generations take about 20 MB.
const GENERATION_MAX: usize = 100_000;

/// When the new generation is full, the old one is evicted.
#[derive(Debug, Default)]
pub(crate) struct StateCache(Mutex<Generations>);

#[derive(Debug, Default)]
struct Generations {
    new: HashMap<ConversationId, ConversationState>,
    old: HashMap<ConversationId, ConversationState>,
}

impl StateCache {
    fn lock(&self) -> MutexGuard<'_, Generations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Removes and returns a state, so that a commit that fails leaves none behind.
    pub(crate) fn take(&self, conversation: &ConversationId) -> Option<ConversationState> {
        let Generations { new, old } = &mut *self.lock();
        let older = old.remove(conversation);
        new.remove(conversation).or(older)
    }

    /// Stores those states that the conversation's row alone can confirm.
    pub(crate) fn extend(&self, states: impl IntoIterator<Item = (ConversationId, ConversationState)>) {
        let Generations { new, old } = &mut *self.lock();
        for (conversation, state) in states {
            if state.version == Version(0) || state.room.is_some() || state.replica.is_some() {
                continue;
            }
            if new.len() >= GENERATION_MAX {
                *old = std::mem::take(new);
            }
            new.insert(conversation, state);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_two_generations_are_kept() {
        let id = |number: usize| ConversationId((number as u128).to_be_bytes());
        let state = ConversationState {
            version: Version(1),
            ..ConversationState::default()
        };
        let cache = StateCache::default();
        cache.extend((0..=2 * GENERATION_MAX).map(|number| (id(number), state.clone())));
        let kept = [GENERATION_MAX - 1, GENERATION_MAX, 2 * GENERATION_MAX];
        assert_eq!(
            kept.map(|number| cache.take(&id(number)).is_some()),
            [false, true, true]
        );
        assert_eq!(kept.map(|number| cache.take(&id(number)).is_some()), [false; 3]);
    }
}
