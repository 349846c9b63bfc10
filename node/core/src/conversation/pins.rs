//! The pinned messages of a conversation.
//!
//! They are one value, stored in the [`RoomMember`](super::RoomMember) row of the system account, which
//! direct conversations can have too. Every event and baseline carries the whole value, and data centres
//! [`Pins::merge`] it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Operation, Refusal, RoomBody, RoomOperation};
use crate::id::Mid;

/// The most pinned messages that a data centre accepts in one conversation.
pub const MAX_PINS: usize = 10;
/// With more removed pins than this, the next change drops them.
const MAX_REMOVED: usize = 32;

/// The body of [`Operation::Pin`] and [`RoomOperation::Pin`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinChange {
    /// The message. Whether it exists is checked before, and again by each reader.
    pub mid: Mid,
    /// False unpins it.
    pub pinned: bool,
}

impl RoomBody for PinChange {}

impl Operation {
    /// Returns whether it pins or unpins a message.
    #[must_use]
    pub fn is_pin(self) -> bool {
        matches!(self, Self::Pin | Self::Room(RoomOperation::Pin))
    }
}

/// One last-writer-wins flag per message.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pins {
    /// Changes before this time are dropped, so that removed pins need not be kept forever.
    floor_ns: i64,
    /// The time and the value of each message's latest change.
    changes: BTreeMap<Mid, (i64, bool)>,
}

impl Pins {
    /// Returns the pinned messages, highest `mid` first.
    pub fn messages(&self) -> impl Iterator<Item = Mid> {
        let changes = self.changes.iter().rev();
        changes.filter_map(|(mid, (_, pinned))| pinned.then_some(*mid))
    }

    /// Applies a local change. It wins against all known ones, even if the clock has gone back.
    pub(super) fn change(&mut self, change: PinChange, now_ns: i64) -> Result<(), Refusal> {
        let count = self.messages().count();
        if self.messages().any(|mid| mid == change.mid) == change.pinned {
            return Err(Refusal::Unchanged);
        }
        if change.pinned && count >= MAX_PINS {
            return Err(Refusal::TooManyPins);
        }
        let times = self.changes.values().map(|(at_ns, _)| *at_ns);
        let at_ns = now_ns.max(times.fold(self.floor_ns, i64::max).saturating_add(1));
        if self.changes.len() - count > MAX_REMOVED {
            self.changes = self.messages().map(|mid| (mid, (at_ns, true))).collect();
            self.floor_ns = at_ns;
        }
        self.changes.insert(change.mid, (at_ns, change.pinned));
        Ok(())
    }

    /// Unpins a message, and returns whether it was pinned.
    pub fn unpin(&mut self, mid: Mid, now_ns: i64) -> bool {
        self.change(PinChange { mid, pinned: false }, now_ns).is_ok()
    }

    /// Adds another data centre's changes. The order does not matter.
    pub(super) fn merge(&mut self, other: &Self) {
        for (mid, change) in &other.changes {
            let own = self.changes.entry(*mid).or_insert(*change);
            *own = (*own).max(*change);
        }
        let floor_ns = self.floor_ns.max(other.floor_ns);
        self.changes.retain(|_, (at_ns, _)| *at_ns >= floor_ns);
        self.floor_ns = floor_ns;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// Each step pins a message, and most unpin it again, so that removed pins pile up.
    fn any_changes() -> impl Strategy<Value = Vec<(PinChange, i64)>> {
        let step = (0..200_u64, prop::bool::weighted(0.8), 0..100_i64).prop_map(|(mid, unpins, now_ns)| {
            let change = |pinned| {
                (
                    PinChange {
                        mid: Mid(mid),
                        pinned,
                    },
                    now_ns,
                )
            };
            [change(true), change(!unpins)]
        });
        prop::collection::vec(step, 0..80).prop_map(|steps| steps.concat())
    }

    fn any_pins() -> impl Strategy<Value = Pins> {
        any_changes().prop_map(|changes| {
            let mut pins = Pins::default();
            for (change, now_ns) in changes {
                _ = pins.change(change, now_ns);
            }
            pins
        })
    }

    fn merged(one: &Pins, other: &Pins) -> Pins {
        let mut merged = one.clone();
        merged.merge(other);
        merged
    }

    proptest! {
            #![proptest_config(ProptestConfig { cases: 32, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

            #[test]
            fn merge_ignores_order_and_repetition(a in any_pins(), b in any_pins(), c in any_pins()) {
                prop_assert_eq!(merged(&a, &b), merged(&b, &a));
                prop_assert_eq!(merged(&merged(&a, &b), &c), merged(&a, &merged(&b, &c)));
                prop_assert_eq!(merged(&merged(&a, &b), &b), merged(&a, &b));
            }

            #[test]
            fn pins_are_a_bounded_set_whose_changes_win_at_any_time(changes in any_changes()) {
                let mut pins = Pins::default();
                let mut expected = BTreeSet::new();
                for (change, now_ns) in changes {
                    let before = pins.clone();
                    let result = if expected.contains(&change.mid) == change.pinned {
    Err(Refusal::Unchanged)
    } else if !change.pinned {
    Ok(expected.remove(&change.mid))
    } else if expected.len() == MAX_PINS {
    Err(Refusal::TooManyPins)
    } else { Ok(expected.insert(change.mid)) };
                    prop_assert_eq!(pins.change(change, now_ns), result.map(drop));
                    prop_assert!(pins.messages().eq(expected.iter().rev().copied()));
                    prop_assert_eq!(&merged(&before, &pins), &pins);
                    prop_assert!(pins.changes.len() <= MAX_PINS + MAX_REMOVED + 1);
                }
            }
        }
}
