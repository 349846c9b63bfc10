//! Fault tolerance, and nodes that are cut off.

use super::{healthy, judge};
use crate::status::{Observation, StatusDocument};
use tim_proto::control::v1::Cause;
use tim_status::verdict::room::{reason_against, to_lose_a_node};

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

#[test]
fn cut_off_node_is_blamed_instead_of_the_database() {
    for (error, blamed) in [("TIM-S109", "TIM-N220"), ("TIM-S104", "TIM-S104")] {
        let mut observed = healthy();
        let cause = |code: &str| Cause {
            code: code.into(),
            detail: "cut off from database d0".into(),
        };
        observed.nodes[2].reply.as_mut().unwrap().causes = vec![cause(error), cause("TIM-N220")];
        let status = StatusDocument::of(&observed, jiff::Timestamp::UNIX_EPOCH);
        assert_eq!(judge(&observed).code.as_deref(), Some(blamed));
        assert_eq!(
            Vec::from_iter(status.nodes.iter().map(|node| node.cut_off)),
            [false, false, true]
        );
        assert_eq!(status.no_room_because.as_deref(), Some("chat-2 is cut off"));
    }
}
