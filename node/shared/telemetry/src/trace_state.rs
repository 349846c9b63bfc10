//! The `tracestate` of callers' traces.
//!
//! A [`TraceContext`](crate::TraceContext) is copied with every message, so it holds only a key. The process
//! keeps the latest states here. A trace without a state never takes the lock.

use opentelemetry::trace::TraceState;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

/// Longest `tracestate` that is forwarded. W3C Trace Context asks for at least this size.
const BYTES_MAX: usize = 512;
/// W3C Trace Context has longer members removed first.
const LONG_MEMBER_BYTES: usize = 128;
const MEMBERS_MAX: usize = 32;
/// Most distinct states. A further one evicts the oldest, whose trace continues without it.
const STATES_MAX: usize = 4_096;

/// The hash of a state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StateKey([u8; 8]);

/// The states, and their keys from oldest to newest.
type States = (BTreeMap<StateKey, TraceState>, VecDeque<StateKey>);

static STATES: Mutex<States> = Mutex::new((BTreeMap::new(), VecDeque::new()));
static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);

impl StateKey {
    pub(crate) const NONE: Self = Self([0; 8]);

    pub(crate) fn of(state: &TraceState) -> Self {
        if state.into_iter().next().is_none() {
            return Self::NONE;
        }
        Self(HASHER.hash_one(state).to_be_bytes())
    }

    /// Keeps a state that has arrived from another process.
    pub(crate) fn keep(state: &TraceState) -> Self {
        let key = Self::of(state);
        if key != Self::NONE {
            let (states, order) = &mut *STATES.lock();
            if states.insert(key, state.clone()).is_none() {
                order.push_back(key);
            }
            if order.len() > STATES_MAX
                && let Some(oldest) = order.pop_front()
            {
                states.remove(&oldest);
            }
        }
        key
    }

    pub(crate) fn state(self) -> TraceState {
        if self == Self::NONE {
            return TraceState::NONE;
        }
        STATES.lock().0.get(&self).cloned().unwrap_or_default()
    }
}

/// Removes whole members from a `tracestate` until it fits the limit. One that no HTTP header could carry
/// becomes empty.
pub(crate) fn limited(tracestate: &str) -> String {
    let members = tracestate.split(',').map(str::trim);
    let members = members.filter(|member| !member.is_empty());
    let mut members: Vec<&str> = members.take(MEMBERS_MAX).collect();
    while members.iter().map(|member| member.len() + 1).sum::<usize>() > BYTES_MAX + 1 {
        let long = members
            .iter()
            .rposition(|member| member.len() > LONG_MEMBER_BYTES);
        members.remove(long.unwrap_or(members.len() - 1));
    }
    let text = members.join(",");
    let is_printable = text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
    if is_printable { text } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_state_loses_its_long_members_and_then_its_last() {
        let member = |key: char, bytes: usize| format!("{key}={}", "x".repeat(bytes - 2));
        let fitting = [member('a', 255), member('b', 256)].join(",");
        assert_eq!(limited(&fitting), fitting);

        let short = ['b', 'c', 'd', 'e', 'f', 'g'].map(|key| member(key, 100));
        let oversized = format!("{}, {}", member('a', 129), short.join(","));
        assert_eq!(limited(&oversized), short[..5].join(","));
        assert_eq!(limited("a=1\r\nhost: other"), "");
    }
}
