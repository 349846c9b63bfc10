//! Fault tolerance: whether the cluster can lose one node and still serve clients and change the partition
//! map.

use crate::snapshot::Snapshot;

/// Maximum number of voters. The control group keeps their number odd, and grows to this one.
const VOTERS_MAX: usize = 5;
/// A smaller control group cannot survive the loss of a voter.
const NODES_MIN: usize = 3;

/// Returns whether the cluster tolerates the loss of one node.
pub fn to_lose_a_node(observed: &Snapshot) -> bool {
    reason_against(observed).is_none()
}

/// Returns why the cluster does not tolerate the loss of one node.
pub fn reason_against(observed: &Snapshot) -> Option<String> {
    let serving = observed.serving().count();
    let Some(group) = observed.control_group() else {
        return Some("control group status unknown".into());
    };
    let cut_off: Vec<_> = observed
        .serving()
        .filter(|node| node.cutoff().is_some())
        .collect();
    if let Some(node) = cut_off.first().filter(|_| serving - cut_off.len() < NODES_MIN) {
        return Some(format!("{} is cut off", node.name));
    }
    let voters = group.voters.len();
    let alive = group
        .voters
        .iter()
        .filter(|voter| observed.can_vote(voter))
        .count();
    // One more than a majority.
    let enough = voters / 2 + 2;
    if serving >= NODES_MIN && alive >= enough {
        return observed
            .control_leader()
            .is_none()
            .then(|| "no control group leader".into());
    }
    let needed = enough.max(NODES_MIN);
    if serving < needed {
        return Some(format!("needs {needed} serving"));
    }
    // The number of voters follows the number of nodes with a delay, and stays odd.
    let wanted = serving.min(VOTERS_MAX).saturating_sub(1) / 2 * 2 + 1;
    Some(if voters < wanted {
        format!("{voters} of {wanted} voters so far")
    } else {
        format!("{alive} of {voters} voters serving")
    })
}
