//! One account's private state in a conversation: its read position and its preferences.
//!
//! It changes too often to be in the log. Data centres exchange the whole value and [`MemberState::merge`] it.

use serde::{Deserialize, Serialize};

use super::VersionVector;
use crate::id::Mid;

/// A last-writer-wins flag.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Flag {
    changed_ms: i64,
    /// The value.
    pub is_set: bool,
}

impl Flag {
    /// Returns the flag with a value that wins against the present one, even if the clock has gone back.
    #[must_use]
    pub fn with(self, is_set: bool, now_ms: i64) -> Self {
        let changed_ms = now_ms.max(self.changed_ms.saturating_add(1));
        Self { changed_ms, is_set }
    }
}

/// The state. It is stored and sent as [`Self::encode`] writes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemberState {
    /// The newest message that the account has read. It never goes back.
    pub read: Mid,
    /// Whether the conversation is listed first.
    pub pinned: Flag,
    /// Whether its notifications are off.
    pub muted: Flag,
    /// The events up to `read` that had arrived where the account read it. The others stay unread, although they sort before it.
    pub seen: VersionVector,
}

/// A change that an account requests. `None` keeps the value.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemberStateChange {
    /// See [`MemberState::read`].
    pub read: Option<Mid>,
    /// See [`MemberState::pinned`].
    pub pinned: Option<bool>,
    /// See [`MemberState::muted`].
    pub muted: Option<bool>,
}

impl MemberState {
    /// Returns whether the read position covers a message.
    #[must_use]
    pub fn has_read(&self, mid: Mid) -> bool {
        mid <= self.read && (mid.as_seq().is_some() || self.seen.contains(mid))
    }

    /// Returns the state after a local change. `arrived` are the conversation's events here.
    #[must_use]
    pub fn changed_by(self, change: MemberStateChange, arrived: VersionVector, now_ms: i64) -> Self {
        let set = |flag: Flag, value: Option<bool>| value.map_or(flag, |value| flag.with(value, now_ms));
        let read = change.read.unwrap_or_default();
        Self {
            read: self.read.max(read),
            pinned: set(self.pinned, change.pinned),
            muted: set(self.muted, change.muted),
            seen: self.seen.merge(arrived.limited_to(read)),
        }
    }

    /// Returns the fields in their encoded order. Version 0.2.0 has only the first part, which stands for everything up to `read`.
    #[must_use]
    pub fn fields(self) -> ((Mid, Flag, Flag), Option<VersionVector>) {
        let seen = Some(self.seen).filter(|seen| *seen != VersionVector::up_to(self.read));
        ((self.read, self.pinned, self.muted), seen)
    }

    /// Encodes the state.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        let encoded = match self.fields() {
            (first, None) => postcard::to_stdvec(&first),
            fields => postcard::to_stdvec(&fields),
        };
        // Integers and flags always serialise.
        encoded.unwrap_or_default()
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let ((read, pinned, muted), rest) = postcard::take_from_bytes(bytes).ok()?;
        let seen: Option<VersionVector> = match rest {
            [] => None,
            _ => postcard::from_bytes(rest).ok()?,
        };
        let seen = seen.map_or(VersionVector::up_to(read), |seen| seen.limited_to(read));
        Some(Self {
            read,
            pinned,
            muted,
            seen,
        })
    }

    /// Combines the states of two data centres. The order does not matter.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            read: self.read.max(other.read),
            pinned: self.pinned.max(other.pinned),
            muted: self.muted.max(other.muted),
            seen: self.seen.merge(other.seen),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn any_change() -> impl Strategy<Value = (MemberStateChange, i64)> {
        let read = prop::option::of((0..9_u64).prop_map(Mid));
        (read, any::<Option<bool>>(), any::<Option<bool>>(), -3..3_i64)
            .prop_map(|(read, pinned, muted, now_ms)| (MemberStateChange { read, pinned, muted }, now_ms))
    }

    fn any_state() -> impl Strategy<Value = MemberState> {
        let apply = |state: MemberState, (change, now_ms): (MemberStateChange, i64)| {
            state.changed_by(change, VersionVector::default(), now_ms)
        };
        prop::collection::vec(any_change(), 0..4)
            .prop_map(move |changes| changes.into_iter().fold(MemberState::default(), apply))
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn merge_ignores_order_and_repetition(a in any_state(), b in any_state(), c in any_state()) {
            prop_assert_eq!(a.merge(b), b.merge(a));
            prop_assert_eq!(a.merge(b).merge(c), a.merge(b.merge(c)));
            prop_assert_eq!(a.merge(b).merge(b), a.merge(b));
        }

        #[test]
        fn change_wins_against_its_predecessor_at_any_time(before in any_state(), (change, now_ms) in any_change()) {
            let merged = before.merge(before.changed_by(change, VersionVector::default(), now_ms));
            prop_assert_eq!(merged.read, before.read.max(change.read.unwrap_or_default()));
            prop_assert_eq!(merged.pinned.is_set, change.pinned.unwrap_or(before.pinned.is_set));
            prop_assert_eq!(merged.muted.is_set, change.muted.unwrap_or(before.muted.is_set));
        }
    }
}
