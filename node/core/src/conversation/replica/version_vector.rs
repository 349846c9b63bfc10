//! A set of events that includes their ancestors, in constant space.

use serde::{Deserialize, Serialize};

use crate::id::{DataCenterNumber, Mid};

/// A deployment has at most eight data centres. In a federated room with more hosts, the least recent ones
/// share one limit.
const MAX_ORIGINS: usize = 8;

/// The highest `mid` of each origin. An origin's events descend from each other, so the set includes its
/// lower ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionVector {
    /// The set includes the events of every origin up to here.
    all: Mid,
    /// The limits above `all` in descending order, followed by zeros.
    origins: [Mid; MAX_ORIGINS],
}

impl VersionVector {
    /// Returns the set of all events up to a `mid`.
    #[must_use]
    pub fn up_to(all: Mid) -> Self {
        Self {
            all,
            ..Self::default()
        }
    }

    /// Returns the limits that hold for single origins.
    pub fn origins(&self) -> impl Iterator<Item = Mid> {
        self.origins.iter().copied().filter(|limit| *limit > self.all)
    }

    fn limit(&self, origin: DataCenterNumber) -> Mid {
        self.origins()
            .find(|limit| limit.origin() == origin)
            .unwrap_or(self.all)
    }

    /// Returns whether the set includes an event.
    #[must_use]
    pub fn contains(&self, mid: Mid) -> bool {
        mid <= self.limit(mid.origin())
    }

    /// Adds an event and the earlier ones of its origin.
    pub fn add(&mut self, mid: Mid) {
        if self.contains(mid) {
            return;
        }
        let place = self.origins().position(|limit| limit.origin() == mid.origin());
        if let Some(place) = place {
            self.origins[place] = mid;
        } else {
            let last = &mut self.origins[MAX_ORIGINS - 1];
            self.all = self.all.max(mid.min(*last));
            *last = mid.max(*last);
        }
        self.origins.sort_unstable_by(|one, other| other.cmp(one));
    }

    /// Returns the set with a limit for `own` that covers the time of the conversation's newest entry, so
    /// that this origin's later events are no [gap](Self::first_gap). A higher limit could cover a future
    /// event without its ancestors.
    #[must_use]
    pub fn with_own(mut self, own: DataCenterNumber, newest_ns: i64) -> Self {
        let earliest_next = Mid::next(i64::MIN, newest_ns, own);
        self.add(Mid(earliest_next.0 - 1).latest_of(own));
        self
    }

    /// Returns the union. The order does not matter.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        let mut union = Self::up_to(self.all.max(other.all));
        self.origins()
            .chain(other.origins())
            .for_each(|mid| union.add(mid));
        union
    }

    /// Returns the events of the set that are not later than `end`.
    #[must_use]
    pub fn limited_to(self, end: Mid) -> Self {
        if end.as_seq().is_some() {
            return Self::up_to(end);
        }
        let mut limited = Self::up_to(self.all.min(end));
        self.origins()
            .for_each(|limit| limited.add(limit.min(end.latest_of(limit.origin()))));
        limited
    }

    /// Returns a `mid` up to which this set includes `other`, or `None` if it includes all of it.
    #[must_use]
    pub fn first_gap(&self, other: &Self) -> Option<Mid> {
        let lacking = other.origins().filter(|limit| !self.contains(*limit));
        let gaps = lacking.map(|limit| self.limit(limit.origin()));
        gaps.chain((other.all > self.all).then_some(self.all)).min()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn mid(origins: u64) -> impl Strategy<Value = Mid> {
        (1..20_u64, 1..=origins).prop_map(|(tick, origin)| Mid(Mid::FIRST_EVENT.0 + tick * 256 + origin))
    }

    fn mids(origins: u64) -> impl Strategy<Value = Vec<Mid>> {
        prop::collection::vec(mid(origins), 0..16)
    }

    fn vector(mids: &[Mid]) -> VersionVector {
        let mut vector = VersionVector::default();
        mids.iter().for_each(|mid| vector.add(*mid));
        vector
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn up_to_eight_origins_are_exact(added in mids(8), others in mids(8), end in mid(8), asked in mid(8)) {
            let is_added = added.iter().any(|one| one.origin() == asked.origin() && *one >= asked);
            let own = vector(&added);
            let other = vector(&others);
            prop_assert_eq!(own.limited_to(end).contains(asked), is_added && asked <= end);
            if other.contains(asked) && !is_added {
                prop_assert!(own.first_gap(&other).is_some_and(|gap| gap < asked));
            }
        }

        #[test]
        fn merging_any_number_of_origins_ignores_order(a in mids(20), b in mids(20), c in mids(20)) {
            let all = [a.clone(), b.clone(), c.clone()].concat();
            let [a, b, c] = [a, b, c].map(|mids| vector(&mids));
            prop_assert_eq!([a.merge(b).merge(c), c.merge(a).merge(b).merge(a)], [vector(&all); 2]);
            prop_assert!(all.iter().all(|mid| vector(&all).contains(*mid)));
        }
    }
}
