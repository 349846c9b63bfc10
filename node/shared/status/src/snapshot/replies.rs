//! What the nodes' replies say when they are combined.

use super::{NodeObservation, Snapshot};
use tim_catalogue::{node, storage};
use tim_core::placement::SLOT_COUNT;
use tim_proto::control::v1::{ControlGroup, Database, NodeState, PartitionMap, RewindStatus, StatusReply};
use tim_proto::rewind;

/// Returns a key by which a newer partition map sorts higher, from each range's first slot and epoch.
///
/// Every change raises the epoch of some slots. The version only breaks ties, because concurrent repartitions
/// can leave it unchanged.
pub fn map_recency(ranges: impl Iterator<Item = (u32, u64)>, version: u64) -> (u128, u64) {
    let mut ranges: Vec<(u32, u64)> = ranges.collect();
    ranges.sort_unstable();
    let ends = ranges.iter().skip(1).map(|next| next.0).chain([SLOT_COUNT]);
    let weighted = ranges.iter().zip(ends);
    let epochs =
        weighted.map(|((from, epoch), until)| u128::from(*epoch) * u128::from(until.saturating_sub(*from)));
    (epochs.sum(), version)
}

/// See [`map_recency`].
pub fn recency(map: &PartitionMap) -> (u128, u64) {
    map_recency(
        map.ranges.iter().map(|range| (range.from, range.epoch)),
        map.version,
    )
}

impl NodeObservation {
    pub(crate) fn is(&self, state: NodeState) -> bool {
        self.reply.as_ref().is_some_and(|reply| reply.state() == state)
    }
}

impl Snapshot {
    /// Returns the nodes that accept clients.
    pub fn serving(&self) -> impl Iterator<Item = &NodeObservation> {
        self.nodes.iter().filter(|node| node.is(NodeState::Serving))
    }

    /// Returns the newest partition map that any node reports.
    pub fn newest_map(&self) -> Option<&PartitionMap> {
        self.replies()
            .filter_map(|reply| reply.map.as_ref())
            .max_by_key(|map| recency(map))
    }

    /// Returns the control group as reported by the node with the highest applied index.
    pub fn control_group(&self) -> Option<&ControlGroup> {
        self.replies()
            .filter_map(|reply| reply.control_group.as_ref())
            .max_by_key(|group| group.applied_index)
    }

    /// Returns the control group's leader, if any node reports one.
    pub fn control_leader(&self) -> Option<&str> {
        self.replies()
            .filter_map(|reply| reply.control_group.as_ref())
            .find(|group| group.leader || group.leader_raft_id != 0)
            .map(|group| group.leader_node.as_str())
    }

    /// States that there is no leader, with the nodes' diagnosis.
    pub fn no_leader_reason(&self) -> String {
        let diagnosis = self.leader_diagnosis().map(|detail| format!(" ({detail})"));
        format!("the control group has no leader{}", diagnosis.unwrap_or_default())
    }

    /// Returns the detail of `TIM-N111` from the reporting node that has the most Raft state.
    pub(crate) fn leader_diagnosis(&self) -> Option<&str> {
        let diagnoses = self.replies().filter_map(|reply| {
            let cause = reply
                .causes
                .iter()
                .find(|cause| cause.code == node::NO_LEADER.code)?;
            Some((reply.control_group.as_ref()?.applied_index, &cause.detail))
        });
        diagnoses.max().map(|(_, detail)| detail.as_str())
    }

    /// Returns whether a voter serves and still has its Raft state. A node with a new volume has the name but
    /// not the vote.
    pub fn can_vote(&self, voter: &str) -> bool {
        self.serving()
            .filter(|node| node.name == voter)
            .filter_map(|node| node.reply.as_ref()?.control_group.as_ref())
            .any(|group| !group.voters.is_empty())
    }

    /// Returns whether no serving node reaches the database. If no node serves, all nodes count.
    pub fn is_unreachable(&self, database: &str) -> bool {
        let nobody_serves = self.serving().next().is_none();
        let mut views = self
            .nodes
            .iter()
            .filter(|node| nobody_serves || node.is(NodeState::Serving))
            .filter_map(|node| node.reply.as_ref())
            .flat_map(|reply| &reply.databases)
            .filter(|known| known.name == database)
            .peekable();
        views.peek().is_some() && views.all(|known| !known.reachable)
    }

    /// Returns whether the database is unreachable because it is empty.
    pub fn is_lost(&self, database: &str) -> bool {
        let mut causes = self.told_of(database).filter_map(|known| known.cause.as_ref());
        self.is_unreachable(database) && causes.any(|cause| cause.code == storage::DATABASE_EMPTY.code)
    }

    /// Returns whether a node serves, and none finds any database empty.
    pub(crate) fn has_no_lost_database(&self) -> bool {
        let databases = self.replies().flat_map(|reply| &reply.databases);
        let mut causes = databases.filter_map(|known| known.cause.as_ref());
        self.serving().next().is_some() && causes.all(|cause| cause.code != storage::DATABASE_EMPTY.code)
    }

    /// Returns a node's reason why the withdrawal log is not replayed without an acknowledgement.
    pub fn replay_obstacle(&self) -> Option<&str> {
        let mut causes = self.replies().flat_map(|reply| &reply.causes);
        let cause = causes.find(|cause| cause.code == storage::WITHDRAWALS_INCOMPLETE.code)?;
        Some(cause.detail.as_str())
    }

    /// Returns whether a node reports slow commits to the database.
    pub fn is_slow(&self, database: &str) -> bool {
        let named = format!("database {database} ");
        let mut causes = self.replies().flat_map(|reply| &reply.causes);
        causes.any(|cause| cause.code == storage::SLOW_COMMITS.code && cause.detail.starts_with(&named))
    }

    /// Returns each node's report of a database.
    pub fn told_of<'a>(&'a self, database: &'a str) -> impl Iterator<Item = &'a Database> {
        let all = self.replies().flat_map(|reply| &reply.databases);
        all.filter(move |known| known.name == database)
    }

    /// Returns the highest control group log index that any node reports.
    pub fn newest_log_index(&self) -> u64 {
        self.replies()
            .filter_map(|reply| reply.control_group.as_ref())
            .map(|group| group.last_log_index.max(group.applied_index))
            .max()
            .unwrap_or(0)
    }

    pub(crate) fn replies(&self) -> impl Iterator<Item = &StatusReply> {
        self.nodes.iter().filter_map(|node| node.reply.as_ref())
    }

    pub(crate) fn names(&self, wanted: impl Fn(&NodeObservation) -> bool) -> Vec<&str> {
        self.nodes
            .iter()
            .filter(|node| wanted(node))
            .map(|node| node.name.as_str())
            .collect()
    }

    /// Returns the latest rewind that any node reports.
    pub fn rewind(&self) -> Option<&RewindStatus> {
        rewind::latest(self.replies().filter_map(|reply| reply.rewind.as_ref()))
    }

    /// Returns whether the database has gone back in time, and the repair or the replay is pending.
    pub fn is_repairing(&self, database: &str) -> bool {
        self.rewind().is_some_and(|latest| {
            (!latest.repaired || latest.awaits_replay)
                && latest.databases.iter().any(|one| one.name == database)
        })
    }

    /// Returns whether a node finds no database for some slots of the range that starts at `from`.
    pub fn is_missing(&self, from: u32) -> bool {
        self.replies()
            .any(|reply| reply.missing_ranges_from.contains(&from))
    }
}
