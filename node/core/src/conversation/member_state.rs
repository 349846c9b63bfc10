//! One account's private state in a conversation: its read position, its preferences, and what it has cleared
//! or hidden.
//!
//! It changes too often to be in the log. Data centres exchange the whole value and [`MemberState::merge`]
//! it.

use serde::{Deserialize, Serialize};

use super::VersionVector;
use super::import::Unread;
use crate::id::{Mid, Seq};

/// A last-writer-wins flag.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Flag {
    changed_ms: i64,
    pub is_set: bool,
}

impl Flag {
    /// Returns the flag with a value that wins against the present one, even if the clock has gone back.
    #[must_use]
    pub fn with(self, is_set: bool, now_ms: i64) -> Self {
        let changed_ms = now_ms.max(self.changed_ms.saturating_add(1));
        Self { changed_ms, is_set }
    }

    /// Returns the flag after a change that was first made at `original_ms`, unless it has a later one.
    fn with_repeated(self, is_set: bool, original_ms: i64, now_ms: i64) -> Self {
        // A client states the time, so it gets no later one than a new change would.
        let changed_ms = original_ms.min(self.with(is_set, now_ms).changed_ms);
        self.max(Self { changed_ms, is_set })
    }
}

/// The messages up to a `mid` that had arrived in the data centre where that `mid` was chosen. Late arrivals
/// are excluded, although they sort before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prefix {
    end: Mid,
    events: VersionVector,
}

impl Prefix {
    /// Returns the messages up to `end` among those that have `arrived`.
    #[must_use]
    pub fn new(end: Mid, arrived: VersionVector) -> Self {
        let events = arrived.limited_to(end);
        Self { end, events }
    }

    /// Returns the highest `mid`, or 0 if the set is empty.
    #[must_use]
    pub fn end(&self) -> Mid {
        self.end
    }

    /// Returns the included events, or `None` if it ends before the first event.
    #[must_use]
    pub fn events(&self) -> Option<&VersionVector> {
        self.end.as_seq().is_none().then_some(&self.events)
    }

    /// Returns the last included `seq` among the entries that predate replication.
    #[must_use]
    pub fn last_seq(&self) -> Seq {
        Seq(self.end.0)
    }

    /// Returns whether it includes a message.
    #[must_use]
    pub fn contains(&self, mid: Mid) -> bool {
        mid <= self.end && (mid.as_seq().is_some() || self.events.contains(mid))
    }

    /// Returns whether it certainly includes every message of `other`.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let has_events = |events| self.events.first_gap(events).is_none();
        other.end <= self.end && other.events().is_none_or(has_events)
    }

    fn merge(self, other: Self) -> Self {
        Self::new(self.end.max(other.end), self.events.merge(other.events))
    }
}

/// An account's private state in a conversation. It is stored and sent in the format of [`Self::encode`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MemberState {
    /// The newest message that the account has read. It never goes back.
    pub read: Mid,
    /// Whether the conversation is listed first.
    pub pinned: Flag,
    /// Whether its notifications are off.
    pub muted: Flag,
    /// The events up to `read` that had arrived where the account read it. The others stay unread, although
    /// they sort before it.
    pub seen: VersionVector,
    /// The messages that the account can no longer read.
    pub cleared: Prefix,
    /// The messages that do not put a hidden conversation back on the list.
    pub hidden: Prefix,
    /// The conversation's newest timestamp when it was last hidden, in Unix nanoseconds; 0 if it never was.
    pub hidden_ns: i64,
    /// The imported messages that the import has marked as unread.
    pub unread_import: Unread,
    /// Whether the account has marked the conversation as unread. Reading further ends that.
    pub marked_unread: Flag,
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
    /// See [`MemberState::cleared`].
    pub clear: Option<Mid>,
    /// See [`MemberState::hidden`]. 0 covers no message.
    pub hide: Option<Mid>,
    /// See [`MemberState::marked_unread`].
    pub marked_unread: Option<bool>,
    /// Set if the change was made earlier. It then yields to the changes since.
    pub repeated: Option<ChangeTimes>,
}

/// When the values of a [`MemberState`] were last changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChangeTimes {
    pinned_ms: i64,
    muted_ms: i64,
    marked_unread_ms: i64,
    hidden_ns: i64,
}

impl ChangeTimes {
    /// Reads them from a [`MemberState::progress`]. A missing one precedes every change.
    #[must_use]
    pub fn from_progress(progress: &[u64]) -> Self {
        let time = |index: usize| {
            let given = progress.get(index).copied().unwrap_or(0);
            i64::try_from(given).unwrap_or(i64::MAX)
        };
        Self {
            pinned_ms: time(1),
            muted_ms: time(2),
            marked_unread_ms: time(3),
            hidden_ns: time(6),
        }
    }
}

impl MemberState {
    /// Returns whether the read position covers a message.
    #[must_use]
    pub fn has_read(&self, mid: Mid) -> bool {
        mid <= self.read && (mid.as_seq().is_some() || self.seen.contains(mid))
    }

    /// Returns a number for each value that an account can change. None falls in a change or a merge.
    #[must_use]
    pub fn progress(&self) -> [u64; 7] {
        let time = |time: i64| u64::try_from(time).unwrap_or(0);
        [
            self.read.0,
            time(self.pinned.changed_ms),
            time(self.muted.changed_ms),
            time(self.marked_unread.changed_ms),
            self.cleared.end.0,
            self.hidden.end.0,
            time(self.hidden_ns),
        ]
    }

    /// Returns the [`Self::progress`] of a change that removes the present unread mark, and no later one.
    #[must_use]
    pub fn progress_of_unmarking(&self) -> [u64; 7] {
        let unmarked = Self {
            marked_unread: self.marked_unread.with(false, 0),
            ..Self::default()
        };
        unmarked.progress()
    }

    /// Returns the state after a local change. `arrived` are the conversation's events here, and `newest_ns`
    /// is its newest timestamp.
    #[must_use]
    pub fn changed_by(
        self,
        change: MemberStateChange,
        arrived: VersionVector,
        newest_ns: i64,
        now_ms: i64,
    ) -> Self {
        let times = change.repeated;
        let set = |flag: Flag, value: Option<bool>, original_ms: Option<i64>| match (value, original_ms) {
            (None, _) => flag,
            (Some(value), None) => flag.with(value, now_ms),
            (Some(value), Some(original_ms)) => flag.with_repeated(value, original_ms, now_ms),
        };
        let hidden_ns = match (change.hide, times) {
            (None, _) => 0,
            (Some(_), None) => newest_ns,
            // A friend request or a join since then keeps the conversation on the list.
            (Some(end), Some(times)) => newest_ns.min(times.hidden_ns.max(end.timestamp_ns())),
        };
        let extend = |prefix: Prefix, end: Option<Mid>| {
            end.map_or(prefix, |end| prefix.merge(Prefix::new(end, arrived)))
        };
        let read = change.read.unwrap_or_default();
        // A repeated request must not remove a later mark.
        let unmarks = (self.marked_unread.is_set && read > self.read).then_some(false);
        let marks = change.marked_unread.or(unmarks);
        Self {
            read: self.read.max(read),
            pinned: set(self.pinned, change.pinned, times.map(|it| it.pinned_ms)),
            muted: set(self.muted, change.muted, times.map(|it| it.muted_ms)),
            seen: self.seen.merge(arrived.limited_to(read)),
            cleared: extend(self.cleared, change.clear),
            hidden: extend(self.hidden, change.hide),
            hidden_ns: self.hidden_ns.max(hidden_ns),
            unread_import: self.unread_import,
            marked_unread: set(self.marked_unread, marks, times.map(|it| it.marked_unread_ms)),
        }
    }

    /// Returns whether two states differ in more than the read position, so that the account's devices should
    /// sync.
    #[must_use]
    pub fn differs_in_view(&self, other: &Self) -> bool {
        let flags = |state: &Self| [state.pinned, state.muted, state.marked_unread].map(|flag| flag.is_set);
        flags(self) != flags(other) || self.view() != other.view()
    }

    /// Returns only what it has cleared and hidden, in a conversation that ends at `head` and `newest_ns`. A
    /// rewind assigns the numbers after `head` again.
    #[must_use]
    pub fn concealed_through(&self, head: Seq, newest_ns: i64) -> Self {
        let limited = |prefix: Prefix| match prefix.end.as_seq() {
            Some(seq) => Prefix::new(seq.min(head).into(), prefix.events),
            None => prefix,
        };
        Self {
            cleared: limited(self.cleared),
            hidden: limited(self.hidden),
            hidden_ns: self.hidden_ns.min(newest_ns),
            ..Self::default()
        }
    }

    /// Returns whether it has cleared or hidden more than `before`.
    #[must_use]
    pub fn conceals_more_than(&self, before: &Self) -> bool {
        self.view() != before.view()
    }

    fn view(&self) -> (Prefix, Prefix, i64) {
        (self.cleared, self.hidden, self.hidden_ns)
    }

    /// Encodes the state without the trailing parts that have their default. Version 0.2.0 has only the first
    /// part, which stands for everything up to `read`.
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        let first = (self.read, self.pinned, self.muted);
        let seen = Some(self.seen).filter(|seen| *seen != VersionVector::up_to(self.read));
        let encoded = match seen {
            _ if self.marked_unread != Flag::default() => {
                postcard::to_stdvec(&(first, seen, self.view(), self.unread_import, self.marked_unread))
            }
            _ if self.unread_import != Unread::default() => {
                postcard::to_stdvec(&(first, seen, self.view(), self.unread_import))
            }
            _ if self.view() != Self::default().view() => postcard::to_stdvec(&(first, seen, self.view())),
            Some(_) => postcard::to_stdvec(&(first, seen)),
            None => postcard::to_stdvec(&first),
        };
        // Integers and flags always serialise.
        encoded.unwrap_or_default()
    }

    /// Decodes the result of [`Self::encode`]. Returns `None` if it is malformed.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let ((read, pinned, muted), rest) = postcard::take_from_bytes(bytes).ok()?;
        let (seen, rest): (Option<VersionVector>, _) = match rest {
            [] => (None, rest),
            _ => postcard::take_from_bytes(rest).ok()?,
        };
        let ((cleared, hidden, hidden_ns), rest): ((Prefix, Prefix, i64), _) = match rest {
            [] => (Self::default().view(), rest),
            _ => postcard::take_from_bytes(rest).ok()?,
        };
        let (unread_import, rest) = postcard::take_from_bytes(rest).unwrap_or_default();
        Some(Self {
            read,
            pinned,
            muted,
            seen: seen.map_or(VersionVector::up_to(read), |seen| seen.limited_to(read)),
            cleared: Prefix::new(cleared.end, cleared.events),
            hidden: Prefix::new(hidden.end, hidden.events),
            hidden_ns,
            unread_import,
            marked_unread: postcard::from_bytes(rest).unwrap_or_default(),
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
            cleared: self.cleared.merge(other.cleared),
            hidden: self.hidden.merge(other.hidden),
            hidden_ns: self.hidden_ns.max(other.hidden_ns),
            unread_import: self.unread_import.max(other.unread_import),
            marked_unread: self.marked_unread.max(other.marked_unread),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn any_mid() -> impl Strategy<Value = Mid> {
        let event = (1..5_u64, 1..4_u64).prop_map(|(tick, origin)| Mid::FIRST_EVENT.0 + tick * 256 + origin);
        prop_oneof![1..9_u64, event].prop_map(Mid)
    }

    fn any_arrived() -> impl Strategy<Value = VersionVector> {
        prop::collection::vec(any_mid(), 0..6).prop_map(|mids| {
            let mut arrived = VersionVector::default();
            let events = mids.into_iter().filter(|mid| mid.as_seq().is_none());
            events.for_each(|mid| arrived.add(mid));
            arrived
        })
    }

    fn any_change() -> impl Strategy<Value = (MemberStateChange, i64)> {
        let mids = prop::array::uniform3(prop::option::of(any_mid()));
        (mids, any::<[Option<bool>; 3]>(), -3..3_i64).prop_map(
            |([read, clear, hide], [pinned, muted, marked_unread], now_ms)| {
                let change = MemberStateChange {
                    read,
                    pinned,
                    muted,
                    clear,
                    hide,
                    marked_unread,
                    repeated: None,
                };
                (change, now_ms)
            },
        )
    }

    fn any_state() -> impl Strategy<Value = MemberState> {
        let apply = |state: MemberState, ((change, now_ms), arrived)| {
            state.changed_by(change, arrived, now_ms, now_ms)
        };
        prop::collection::vec((any_change(), any_arrived()), 0..4)
            .prop_map(move |changes| changes.into_iter().fold(MemberState::default(), apply))
    }

    #[test]
    fn repeated_change_keeps_its_times_but_gets_none_from_the_future() {
        let start_ns = Mid::FIRST_EVENT.timestamp_ns();
        let apply = |state: MemberState, change, now: i64| {
            state.changed_by(change, VersionVector::default(), start_ns + now, now)
        };
        let change = MemberStateChange {
            pinned: Some(true),
            muted: Some(true),
            marked_unread: Some(true),
            hide: Some(Mid::FIRST_EVENT),
            ..MemberStateChange::default()
        };
        let empty = MemberState::default();
        let original = apply(empty, change, 5);
        let repeat = |progress: &[u64]| MemberStateChange {
            repeated: Some(ChangeTimes::from_progress(progress)),
            ..change
        };
        assert_eq!(apply(empty, repeat(&original.progress()), 9), original);
        assert_eq!(apply(original, repeat(&original.progress()), 9), original);
        assert_eq!(apply(original, repeat(&[]), 9), original);
        assert_eq!(apply(empty, repeat(&[u64::MAX; 7]), 9), apply(empty, change, 9));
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
        fn clearing_adds_exactly_the_messages_that_had_arrived(
            before in any_state(), end in any_mid(), arrived in any_arrived(), asked in any_mid(),
        ) {
            let change = MemberStateChange { clear: Some(end), ..MemberStateChange::default() };
            let is_added = asked <= end && (asked.as_seq().is_some() || arrived.contains(asked));
            let after = before.changed_by(change, arrived, 1, 1);
            prop_assert_eq!(after.cleared.contains(asked), is_added || before.cleared.contains(asked));
        }

        #[test]
        fn included_prefix_has_no_message_of_its_own(
            a in any_state(), b in any_state(), mids in prop::collection::vec(any_mid(), 32),
        ) {
            prop_assert!(a.merge(b).cleared.includes(&b.cleared));
            let has_own = mids.into_iter().any(|mid| b.cleared.contains(mid) && !a.cleared.contains(mid));
            prop_assert!(!(has_own && a.cleared.includes(&b.cleared)));
        }

        #[test]
        fn encoding_round_trips_and_begins_with_the_released_fields(state in any_state()) {
            let decoded = MemberState::decode(&state.encode()).unwrap();
            prop_assert_eq!((decoded.view(), decoded.encode()), (state.view(), state.encode()));
            prop_assert_eq!(decoded.marked_unread, state.marked_unread);
            prop_assert_eq!(postcard::from_bytes(&state.encode()), Ok((state.read, state.pinned, state.muted)));
        }

        #[test]
        fn change_wins_against_its_predecessor_at_any_time(before in any_state(), (change, now_ms) in any_change()) {
            let merged = before.merge(before.changed_by(change, VersionVector::default(), 1, now_ms));
            prop_assert_eq!(merged.read, before.read.max(change.read.unwrap_or_default()));
            prop_assert_eq!(merged.pinned.is_set, change.pinned.unwrap_or(before.pinned.is_set));
            prop_assert_eq!(merged.muted.is_set, change.muted.unwrap_or(before.muted.is_set));
            let stays_marked = before.marked_unread.is_set && merged.read == before.read;
            prop_assert_eq!(merged.marked_unread.is_set, change.marked_unread.unwrap_or(stays_marked));
        }
    }
}
