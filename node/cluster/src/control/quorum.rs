//! Decides from the reports of the reachable nodes whether the group can still elect a leader. Pure.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A node's report of its own Raft state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MemberReport {
    pub(super) node: String,
    pub(super) raft_id: u64,
    pub(super) group: u64,
    pub(super) term: u64,
    pub(super) last_log_index: u64,
    /// It knows a leader that has a quorum.
    pub(super) has_leader: bool,
    /// Its engine has stopped, so it cannot vote until it is restarted.
    pub(super) failed: bool,
    /// Node names by Raft id. There are two sets during a membership change, and a quorum needs a majority of
    /// each.
    pub(super) voter_sets: Vec<BTreeMap<u64, String>>,
}

/// Whether the control group can elect a leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Quorum {
    /// It has a leader, enough reachable voters to elect one, or a founder that is about to create it.
    Available,
    /// It may have enough running voters, but too few responded in time. Recovery would not help.
    Slow {
        /// Nodes that gossip reports as alive, and that did not respond.
        slow: Vec<String>,
    },
    /// It can elect one only if unreachable voters return.
    Unreachable {
        /// Voters that do not respond or whose Raft engine has failed.
        unreachable: Vec<String>,
        /// Voters that respond but no longer have their Raft state.
        lost: Vec<String>,
    },
    /// It can never elect one, because too many voters no longer have their Raft state.
    Lost {
        /// Those voters.
        lost: Vec<String>,
    },
    /// No reachable node has the group's state, so its voters are unknown.
    Unknown,
}

impl fmt::Display for Quorum {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Available => formatter.write_str("a majority of the voters is reachable"),
            Self::Slow { slow } => write!(
                formatter,
                "running, but not responding in time: {}",
                slow.join(", ")
            ),
            Self::Unreachable { unreachable, lost } => {
                write!(formatter, "no quorum: cannot reach {}", unreachable.join(", "))?;
                if lost.is_empty() {
                    return Ok(());
                }
                write!(formatter, "; Raft state lost on {}", lost.join(", "))
            }
            Self::Lost { lost } => write!(
                formatter,
                "quorum permanently lost: Raft state lost on {}",
                lost.join(", ")
            ),
            Self::Unknown => formatter.write_str("no reachable node has the control group's state"),
        }
    }
}

/// Assesses `group` by the voters of its most recent log. `silent` has the nodes that sent no report,
/// although gossip reports them as alive.
pub(super) fn assess(group: u64, reports: &[MemberReport], silent: &BTreeSet<String>) -> Quorum {
    let members = || reports.iter().filter(|report| report.group == group);
    if members().any(|member| member.has_leader) {
        return Quorum::Available;
    }
    let newest = members()
        .filter(|member| !member.voter_sets.is_empty())
        .max_by_key(|member| (member.term, member.last_log_index));
    let Some(newest) = newest else {
        // A group is named after its founder's Raft id.
        let is_being_founded = reports
            .iter()
            .any(|report| report.raft_id == group && !report.failed);
        return if is_being_founded {
            Quorum::Available
        } else if silent.is_empty() {
            Quorum::Unknown
        } else {
            let slow = silent.iter().cloned().collect();
            Quorum::Slow { slow }
        };
    };
    let mut unreachable = BTreeSet::new();
    let mut lost = BTreeSet::new();
    let mut is_available = true;
    let mut is_running = true;
    let mut is_possible = true;
    for voters in &newest.voter_sets {
        let mut n_alive = 0;
        let mut n_lost = 0;
        for (raft_id, node) in voters {
            match reports.iter().find(|report| report.node == *node) {
                Some(report) if report.raft_id != *raft_id => {
                    n_lost += 1;
                    lost.insert(node.clone());
                }
                Some(report) if !report.failed => n_alive += 1,
                _ => {
                    unreachable.insert(node.clone());
                }
            }
        }
        is_available &= n_alive > voters.len() / 2;
        let n_slow = voters.values().filter(|node| silent.contains(*node)).count();
        is_running &= n_alive + n_slow > voters.len() / 2;
        is_possible &= voters.len() - n_lost > voters.len() / 2;
    }
    let lost = lost.into_iter().collect();
    if is_available {
        Quorum::Available
    } else if is_running {
        let slow = unreachable.intersection(silent).cloned().collect();
        Quorum::Slow { slow }
    } else if is_possible {
        let unreachable = unreachable.into_iter().collect();
        Quorum::Unreachable { unreachable, lost }
    } else {
        Quorum::Lost { lost }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: u64 = 7;
    const NONE: &BTreeSet<String> = &BTreeSet::new();

    fn member(id: u64, voter_sets: &[&[u64]]) -> MemberReport {
        let named = |ids: &&[u64]| ids.iter().map(|id| (*id, format!("n{id}"))).collect();
        MemberReport {
            node: format!("n{id}"),
            raft_id: id,
            group: GROUP,
            voter_sets: voter_sets.iter().map(named).collect(),
            ..MemberReport::default()
        }
    }

    fn wiped(id: u64) -> MemberReport {
        MemberReport {
            node: format!("n{id}"),
            raft_id: id + 100,
            ..MemberReport::default()
        }
    }

    #[test]
    fn group_is_available_while_its_founder_initialises_it() {
        let founder = wiped(1);
        let group = founder.raft_id;
        assert_eq!(assess(group, &[wiped(2), founder], NONE), Quorum::Available);
        assert_eq!(assess(group, &[wiped(2)], NONE), Quorum::Unknown);
    }

    #[test]
    fn only_voters_that_respond_without_their_state_count_as_lost() {
        let of_three = |id| member(id, &[&[1, 2, 3]]);
        let failed = MemberReport {
            failed: true,
            ..of_three(2)
        };
        let leader_elsewhere = MemberReport {
            has_leader: true,
            ..of_three(1)
        };
        let newer = MemberReport {
            last_log_index: 9,
            ..member(1, &[&[1, 4, 5]])
        };
        let changing = MemberReport {
            last_log_index: 9,
            ..member(1, &[&[1, 2, 3], &[1, 3]])
        };
        let available = "a majority of the voters is reachable";
        for (reports, expected) in [
            (vec![of_three(1), of_three(2), wiped(3)], available),
            (vec![leader_elsewhere], available),
            (vec![of_three(1)], "no quorum: cannot reach n2, n3"),
            (vec![of_three(1), failed], "no quorum: cannot reach n2, n3"),
            (
                vec![of_three(1), wiped(2)],
                "no quorum: cannot reach n3; Raft state lost on n2",
            ),
            (
                vec![of_three(1), wiped(2), wiped(3)],
                "quorum permanently lost: Raft state lost on n2, n3",
            ),
            (
                vec![member(2, &[&[1]]), wiped(1)],
                "quorum permanently lost: Raft state lost on n1",
            ),
            (
                vec![changing, of_three(2), wiped(3)],
                "quorum permanently lost: Raft state lost on n3",
            ),
            (vec![newer, of_three(2)], "no quorum: cannot reach n4, n5"),
            (
                vec![wiped(1), wiped(2)],
                "no reachable node has the control group's state",
            ),
        ] {
            assert_eq!(assess(GROUP, &reports, NONE).to_string(), expected, "{reports:?}");
        }
        assert_eq!(
            assess(GROUP + 1, &[of_three(1), of_three(2)], NONE),
            Quorum::Unknown
        );
    }

    #[test]
    fn silent_voters_that_gossip_sees_are_slow_and_not_gone() {
        let of_three = |id| member(id, &[&[1, 2, 3]]);
        for (reports, silent, expected) in [
            (
                vec![of_three(1), of_three(2)],
                vec!["n3"],
                "a majority of the voters is reachable",
            ),
            (
                vec![of_three(1)],
                vec!["n2", "n3", "n4"],
                "running, but not responding in time: n2, n3",
            ),
            (
                vec![of_three(1)],
                vec!["n2"],
                "running, but not responding in time: n2",
            ),
            (
                vec![wiped(4)],
                vec!["n1"],
                "running, but not responding in time: n1",
            ),
            (vec![of_three(1)], vec!["n4"], "no quorum: cannot reach n2, n3"),
            (
                vec![of_three(4)],
                vec!["n1"],
                "no quorum: cannot reach n1, n2, n3",
            ),
            (
                vec![of_three(4), wiped(2), wiped(3)],
                vec!["n1"],
                "quorum permanently lost: Raft state lost on n2, n3",
            ),
        ] {
            let silent = silent.into_iter().map(str::to_owned).collect();
            assert_eq!(
                assess(GROUP, &reports, &silent).to_string(),
                expected,
                "{silent:?}"
            );
        }
    }
}
