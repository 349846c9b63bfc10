//! Decides when the feature level rises. Runs on the control group's leader.
//!
//! The level rises in two steps. First every database *requires* the new level, so that no older node can
//! open it. An older node that opened one just before is already gossiping, so it shows up within
//! [`SETTLE_MS`] and the requirement is withdrawn. Otherwise the level becomes *active*, which is final.

use super::FeatureLevel;
use crate::time::Moment;

/// How long every node and database must stay ready for a level before it becomes active.
pub const SETTLE_MS: u64 = 10_000;

/// The levels that a database records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoredLevel {
    /// The level at which nodes write.
    pub active: FeatureLevel,
    /// The level that a node must support to open the database; never below `active`.
    pub required: FeatureLevel,
}

impl StoredLevel {
    /// Returns the state without a pending raise.
    #[must_use]
    pub fn at(level: FeatureLevel) -> Self {
        Self {
            active: level,
            required: level,
        }
    }
}

/// The levels that a node reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Support {
    /// The highest level that it can read.
    pub supported: FeatureLevel,
    /// The level at which its configuration holds the cluster.
    pub hold: Option<FeatureLevel>,
}

impl Support {
    /// Builds it from reported values. A `hold` of 0 means none.
    #[must_use]
    pub fn reported(supported: FeatureLevel, hold: u32) -> Self {
        let hold = (hold != 0).then(|| FeatureLevel::clamped(hold));
        Self { supported, hold }
    }

    /// Returns the highest level that the node agrees to.
    #[must_use]
    pub fn limit(self) -> FeatureLevel {
        self.hold.map_or(self.supported, |hold| hold.min(self.supported))
    }
}

/// The leader's progress towards the next level. A new leader starts from the default.
#[derive(Debug, Default)]
pub struct Upgrade {
    /// The level that every database requires, and since when every node has agreed to it.
    pending: Option<(FeatureLevel, Moment)>,
}

impl Upgrade {
    /// Returns what every database should record now.
    ///
    /// `nodes` has an item for each gossip member and each member of the control group, `None` if it did not
    /// respond. `databases` has an item for each database, `None` if it has not been opened.
    pub fn decide(
        &mut self,
        now: Moment,
        known: FeatureLevel,
        nodes: &[Option<Support>],
        databases: &[Option<StoredLevel>],
    ) -> StoredLevel {
        let pending = self.pending.take();
        let stored = databases.iter().flatten().map(|stored| stored.active);
        let active = stored.fold(known, Ord::max);
        let limits = nodes.iter().map(|node| node.map_or(active, Support::limit));
        let required = limits.min().unwrap_or(active);
        if required <= active || databases.is_empty() || databases.contains(&None) {
            return StoredLevel::at(active);
        }
        let announced = StoredLevel { active, required };
        if databases.iter().any(|stored| *stored != Some(announced)) {
            return announced;
        }
        let pending = pending.filter(|(level, _)| *level == required);
        let (_, since) = *self.pending.insert(pending.unwrap_or((required, now)));
        if now.since_ms(since) >= SETTLE_MS {
            StoredLevel::at(required)
        } else {
            announced
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: Option<Support> = node(1, None);
    const NEW: Option<Support> = node(2, None);

    const fn node(supported: u8, hold: Option<FeatureLevel>) -> Option<Support> {
        let supported = FeatureLevel(supported);
        Some(Support { supported, hold })
    }

    fn stored(active: u8, required: u8) -> Option<StoredLevel> {
        Some(StoredLevel {
            active: FeatureLevel(active),
            required: FeatureLevel(required),
        })
    }

    /// A leader that writes each decision to the open databases.
    struct Leader {
        upgrade: Upgrade,
        now: Moment,
        databases: Vec<Option<StoredLevel>>,
    }

    impl Leader {
        fn of(databases: &[Option<StoredLevel>]) -> Self {
            Self {
                upgrade: Upgrade::default(),
                now: Moment(0),
                databases: databases.to_vec(),
            }
        }

        fn after(&mut self, milliseconds: u64, nodes: &[Option<Support>]) -> Option<StoredLevel> {
            self.now = self.now.plus_ms(milliseconds);
            let wanted = self
                .upgrade
                .decide(self.now, FeatureLevel::BASE, nodes, &self.databases);
            for stored in self.databases.iter_mut().flatten() {
                *stored = wanted;
            }
            Some(wanted)
        }

        fn settled(&mut self, nodes: &[Option<Support>]) -> Option<StoredLevel> {
            self.after(SETTLE_MS, nodes);
            self.after(SETTLE_MS, nodes);
            self.after(SETTLE_MS, nodes)
        }
    }

    #[test]
    fn level_is_required_everywhere_for_the_settle_time_before_it_is_active() {
        let mut leader = Leader::of(&[stored(1, 2), stored(1, 1)]);
        assert_eq!(leader.after(0, &[NEW, NEW]), stored(1, 2));
        assert_eq!(leader.after(SETTLE_MS, &[NEW, NEW]), stored(1, 2));
        assert_eq!(leader.after(SETTLE_MS - 1, &[NEW, NEW]), stored(1, 2));
        assert_eq!(leader.after(1, &[NEW, NEW]), stored(2, 2));
    }

    #[test]
    fn old_held_or_unreachable_node_withdraws_the_raise_and_restarts_the_wait() {
        for obstacle in [OLD, node(2, Some(FeatureLevel(1))), None] {
            let mut leader = Leader::of(&[stored(1, 2)]);
            leader.after(0, &[NEW]);
            assert_eq!(leader.after(SETTLE_MS, &[NEW, obstacle]), stored(1, 1));
            assert_eq!(leader.settled(&[NEW, obstacle]), stored(1, 1));
            leader.after(0, &[NEW, NEW]);
            assert_eq!(leader.after(0, &[NEW, NEW]), stored(1, 2));
            assert_eq!(leader.after(SETTLE_MS, &[NEW, NEW]), stored(2, 2));
        }
    }

    #[test]
    fn unopened_database_prevents_the_raise() {
        assert_eq!(Leader::of(&[stored(1, 1), None]).settled(&[NEW]), stored(1, 1));
        assert_eq!(Leader::of(&[]).settled(&[NEW]), stored(1, 1));
    }

    #[test]
    fn database_added_during_the_wait_restarts_it() {
        let mut leader = Leader::of(&[stored(1, 2)]);
        leader.after(0, &[NEW]);
        leader.databases.push(stored(1, 1));
        assert_eq!(leader.after(SETTLE_MS, &[NEW]), stored(1, 2));
        assert_eq!(leader.after(0, &[NEW]), stored(1, 2));
    }

    #[test]
    fn active_level_never_falls_and_spreads_to_every_database() {
        for nodes in [[OLD], [None], [node(2, Some(FeatureLevel(1)))]] {
            let mut leader = Leader::of(&[stored(1, 1), stored(2, 2), None]);
            assert_eq!(leader.after(0, &nodes), stored(2, 2));
        }
        let restored = Upgrade::default().decide(Moment(0), FeatureLevel(2), &[NEW], &[stored(1, 1)]);
        assert_eq!(Some(restored), stored(2, 2));
    }

    #[test]
    fn level_rises_to_the_lowest_limit() {
        let nodes = [node(5, None), node(4, Some(FeatureLevel(9))), node(5, None)];
        assert_eq!(Leader::of(&[stored(2, 2)]).settled(&nodes), stored(4, 4));
        let nodes = [node(5, None), node(5, Some(FeatureLevel(3)))];
        assert_eq!(Leader::of(&[stored(2, 2)]).settled(&nodes), stored(3, 3));
    }
}
