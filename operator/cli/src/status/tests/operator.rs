//! The operator's findings beside the nodes' symptoms.

use super::{healthy, judge};
use crate::status::{Observation, Verdict};
use tim_status::snapshot::{ConditionObservation, Controller};

/// The conditions that report a fault.
const FAULTS: [(&str, &str); 3] = [("Reconciled", "False"), ("Stalled", "True"), ("Degraded", "True")];

/// Three pods, of which `down` do not respond, and one condition.
fn observed((kind, status): (&str, &str), message: &str, down: usize) -> Observation {
    let mut observed = healthy();
    for node in &mut observed.nodes[..down] {
        node.pid = None;
        node.reply = None;
    }
    observed.conditions.push(ConditionObservation {
        kind: kind.into(),
        status: status.into(),
        reason: String::new(),
        message: message.into(),
    });
    observed
}

#[test]
fn operators_cause_comes_first_and_is_never_healthy() {
    for fault in FAULTS {
        for code in [
            "TIM-K108", "TIM-C102", "TIM-K105", "TIM-K106", "TIM-K111", "TIM-S103", "TIM-R143",
        ] {
            for (down, verdict) in [
                (0, Verdict::Degraded),
                (2, Verdict::Degraded),
                (3, Verdict::Unavailable),
            ] {
                let found = judge(&observed(fault, &format!("{code} the cause"), down));
                assert_eq!(
                    (found.verdict, found.code.as_deref(), found.reason.as_str()),
                    (verdict, Some(code), "the cause")
                );
                assert!(!found.meaning.contains("tim recover"), "{found:?}");
            }
        }
    }
}

#[test]
fn update_is_progress_while_at_most_one_node_is_down() {
    for (down, verdict) in [
        (0, Verdict::Progressing),
        (1, Verdict::Progressing),
        (2, Verdict::Degraded),
    ] {
        let mut observed = observed(FAULTS[0], "updating objects", down);
        observed.update = Some("1 of 3 nodes updated".into());
        assert_eq!(judge(&observed).verdict, verdict);
    }
}

#[test]
fn pods_that_await_their_containers_are_progress() {
    let observed = observed(("Progressing", "True"), "in progress", 3);
    assert_eq!(judge(&observed).verdict, Verdict::Progressing);
}

#[test]
fn first_start_waits_for_the_database_and_not_for_the_address() {
    let mut waiting = observed(("Progressing", "True"), "in progress", 3);
    let host = observed(("HostReady", "False"), "TIM-K202 no address", 3);
    waiting.conditions.extend(host.snapshot.conditions);
    for node in &mut waiting.nodes {
        node.present = false;
    }
    waiting.awaited_databases.push("db-1".into());
    let found = judge(&waiting);
    assert_eq!(found.verdict, Verdict::Progressing);
    assert_eq!(found.reason, "no node is running yet: waiting for db-1");
}

#[test]
fn operators_cause_hides_no_outage() {
    let mut observed = observed(FAULTS[0], "TIM-C102 invalid", 0);
    for reply in observed.nodes.iter_mut().filter_map(|node| node.reply.as_mut()) {
        reply
            .databases
            .iter_mut()
            .for_each(|database| database.reachable = false);
    }
    let found = judge(&observed);
    assert!(
        found.verdict == Verdict::Unavailable && found.meaning.contains("database d0"),
        "{found:?}"
    );
}

#[test]
fn work_in_progress_and_outdated_conditions_are_no_fault() {
    assert_eq!(
        judge(&observed(FAULTS[0], "updating objects", 0)).verdict,
        Verdict::Healthy
    );
    let mut corrected = observed(FAULTS[0], "TIM-C102 invalid", 0);
    corrected.controller = Controller::Behind;
    assert_eq!(judge(&corrected).verdict, Verdict::Progressing);
}

#[test]
fn nodes_error_gets_the_field_from_the_operator() {
    let reason = "chat-0: no such bucket (spec.objectStorage)";
    let mut observed = observed(FAULTS[2], &format!("TIM-S122 {reason}"), 0);
    let reply = observed.nodes[0].reply.as_mut().unwrap();
    reply.causes.push(tim_proto::control::v1::Cause {
        code: "TIM-S122".into(),
        detail: "no such bucket".into(),
    });
    assert_eq!(judge(&observed).reason, reason);
}

#[test]
fn remedy_precedes_a_second_cause_and_no_node_is_said_to_run() {
    let mut observed = observed(FAULTS[0], "TIM-K120 no key", 3);
    observed.nodes[0].start_failure = Some(("TIM-C102".into(), "invalid".into()));
    let remedy = tim_catalogue::kubernetes::PROVIDED_KEY_UNUSABLE.remedy;
    assert_eq!(
        judge(&observed).meaning,
        format!("Clients cannot connect. Try: {remedy}. Also, no node is serving: invalid.")
    );
}

#[test]
fn failed_restore_does_not_claim_that_messaging_works() {
    let found = judge(&observed(FAULTS[0], "TIM-S122 no credentials", 3));
    let remedy = tim_catalogue::storage::ATTACHMENT_STORE.remedy;
    assert_eq!(found.meaning, format!("Clients cannot connect. Try: {remedy}."));
}
