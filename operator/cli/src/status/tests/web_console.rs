//! The verdict as the console gets it.

use super::healthy;
use crate::status::{Observation, Verdict};
use std::time::Duration;
use tim_proto::control::v1::NodeState;
use tim_status::snapshot::{ConditionObservation, KnownNodes, Snapshot};
use tim_status::verdict::{self, Assessment};

const TEN_MINUTES: Duration = Duration::from_secs(600);

/// Returns the nodes that reply, because gossip and the control group drop the others in the end.
fn replying(observed: &Observation) -> KnownNodes {
    let nodes = observed.nodes.iter().filter(|node| node.reply.is_some());
    nodes
        .map(|node| (node.name.clone(), node.reply.clone()))
        .collect()
}

/// Returns the verdict of a node that received the controller's part of `observed` that long ago.
fn in_console(observed: &Observation, age: Duration) -> Assessment {
    let received = Snapshot::from_request(&observed.to_request()).unwrap();
    verdict::judge(&received.completed(age, replying(observed)))
}

/// Returns the verdict of `tim status`, and asserts that the console shows the same.
pub(crate) fn judge(observed: &Observation) -> Assessment {
    let assessment = verdict::judge(observed);
    // Only the CLI queries through the API server, which may fail for a ready pod.
    let mut nodes = observed.nodes.iter();
    if !nodes.any(|node| node.pod_ready && node.reply.is_none()) {
        assert_eq!(in_console(observed, Duration::ZERO), assessment);
    }
    assessment
}

#[test]
fn old_snapshot_keeps_the_wanted_nodes_and_loses_its_findings() {
    let mut observed = healthy();
    observed.conditions.push(ConditionObservation {
        kind: "Degraded".into(),
        status: "True".into(),
        reason: String::new(),
        message: "TIM-K108 the cause".into(),
    });
    let local = in_console(&observed, TEN_MINUTES);
    assert!(local.reason.starts_with("tim up is not running"), "{local:?}");

    for node in &mut observed.nodes {
        node.pid = None;
    }
    assert_eq!(in_console(&observed, TEN_MINUTES).verdict, Verdict::Healthy);

    // It had only just started when the operator stopped.
    observed.nodes[2].reply = None;
    observed.nodes[2].runs_for = Some(Duration::ZERO);
    let reason = in_console(&observed, TEN_MINUTES).reason;
    assert_eq!(reason, "1 of 3 nodes is not responding: chat-2");
}

#[test]
fn node_that_is_slow_to_join_gossip_is_progress_while_the_controller_hears_it() {
    let mut observed = healthy();
    let slow = &mut observed.nodes[2];
    slow.joining = true;
    slow.runs_for = Some(Duration::from_secs(30));
    slow.reply.as_mut().unwrap().set_state(NodeState::Joining);
    let in_cli = verdict::judge(&observed);
    assert_eq!(in_cli.verdict, Verdict::Progressing);

    observed.nodes[2].reply = None;
    assert_eq!(in_console(&observed, Duration::ZERO), in_cli);
    let reason = in_console(&observed, TEN_MINUTES).reason;
    assert_eq!(reason, "1 of 3 nodes is not responding: chat-2");
}

#[test]
fn silent_member_is_a_fault_unless_it_was_scaled_in() {
    let mut observed = healthy();
    observed.replicas = 2;
    observed.nodes.pop();
    let mut known = replying(&observed);
    known.push(("chat-2".into(), None));
    let managed = observed.snapshot.completed(Duration::ZERO, known.clone());
    assert_eq!(verdict::judge(&managed).verdict, Verdict::Healthy);
    let unmanaged = Snapshot::unmanaged("chat".into(), known);
    assert_eq!(verdict::judge(&unmanaged).verdict, Verdict::Degraded);
}
