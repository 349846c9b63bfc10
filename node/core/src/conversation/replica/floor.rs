//! The events that retention has deleted from a conversation.

use serde::{Deserialize, Serialize};

use crate::id::Mid;

/// A version vector: the highest deleted `mid` of each data centre, in the order of their numbers.
///
/// Each event descends from the previous one of the same origin, and retention deletes ancestors first. So
/// the floor covers exactly the deleted events. The exception is an origin that lost commits: its later
/// events also cover the lost ones.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Floor(Vec<Mid>);

impl Floor {
    /// Returns whether the event with this `mid` counts as deleted.
    #[must_use]
    pub fn covers(&self, mid: Mid) -> bool {
        let mut highest = self.0.iter();
        highest.any(|highest| highest.origin() == mid.origin() && mid <= *highest)
    }

    /// Returns whether an absent event may never arrive, so that a cursor must not wait for it.
    ///
    /// No peer resends the ancestors of a covered event. If that event was lost instead of deleted, its
    /// ancestors of any origin can be absent without being covered. All of them have a lower `mid`.
    #[must_use]
    pub fn may_hide(&self, mid: Mid) -> bool {
        self.mids().any(|highest| mid <= highest)
    }

    /// Records that the event with this `mid` was deleted.
    pub fn raise(&mut self, mid: Mid) {
        let place = self.0.partition_point(|highest| highest.origin() < mid.origin());
        match self.0.get_mut(place) {
            Some(highest) if highest.origin() == mid.origin() => *highest = mid.max(*highest),
            _ => self.0.insert(place, mid),
        }
    }

    /// Returns whether no event has been deleted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the highest deleted `mid` of each origin.
    pub fn mids(&self) -> impl Iterator<Item = Mid> {
        self.0.iter().copied()
    }
}
