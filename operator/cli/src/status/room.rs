//! Fault tolerance: whether the cluster can lose one node and still serve clients and change the partition
//! map.

use super::observation::Observation;

/// Maximum number of voters. The control group keeps their number odd, and grows to this one.
const VOTERS_MAX: usize = 5;
/// A smaller control group cannot survive the loss of a voter.
const NODES_MIN: usize = 3;

/// Returns whether the cluster tolerates the loss of one node.
pub fn to_lose_a_node(observed: &Observation) -> bool {
    reason_against(observed).is_none()
}

/// Returns why the cluster does not tolerate the loss of one node.
pub fn reason_against(observed: &Observation) -> Option<String> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::verdict::tests::healthy;

    fn with_voters(voters: &[&str]) -> Observation {
        let mut observed = healthy();
        for node in &mut observed.nodes {
            let group = node.reply.as_mut().and_then(|reply| reply.control_group.as_mut());
            group.unwrap().voters = voters.iter().map(|voter| (*voter).to_owned()).collect();
        }
        observed
    }

    #[test]
    fn no_fault_tolerance_without_raft_state_or_leader() {
        let mut observed = healthy();
        observed.nodes[0].reply.as_mut().unwrap().control_group = Some(Default::default());
        assert_eq!(reason_against(&observed).unwrap(), "2 of 3 voters serving");
        let mut observed = healthy();
        for node in &mut observed.nodes {
            let group = node.reply.as_mut().unwrap().control_group.as_mut().unwrap();
            group.leader = false;
            group.leader_raft_id = 0;
        }
        assert_eq!(reason_against(&observed).unwrap(), "no control group leader");
    }

    #[test]
    fn lack_of_fault_tolerance_is_explained() {
        let all = ["chat-0", "chat-1", "chat-2"];
        assert!(to_lose_a_node(&with_voters(&all)));
        let reason = |observed: &Observation| reason_against(observed).unwrap();
        assert_eq!(reason(&with_voters(&["chat-0"])), "1 of 3 voters so far");
        assert_eq!(reason(&with_voters(&[])), "0 of 3 voters so far");
        let mut silent = with_voters(&all);
        silent.nodes[2].reply = None;
        assert_eq!(reason(&silent), "needs 3 serving");
        assert_eq!(
            reason(&with_voters(&["chat-0", "chat-1", "chat-9"])),
            "2 of 3 voters serving"
        );
        assert_eq!(reason(&Observation::default()), "control group status unknown");
    }
}
