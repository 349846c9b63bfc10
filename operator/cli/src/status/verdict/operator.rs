//! Puts the operator's finding before the symptoms that the nodes show.

use super::{Assessment, NOT_BLOCKING, with_remedy};
use crate::status::document::Verdict;
use crate::status::observation::{Controller, Observation};
use tim_catalogue::{command_line, node, storage};

/// The conditions that report a fault, the most serious first.
const FAULTS: [(&str, &str); 3] = [("Reconciled", "False"), ("Stalled", "True"), ("Degraded", "True")];

/// Returns the code and the text of the operator's finding. A newer operator's code may be unknown.
fn finding(observed: &Observation) -> Option<(&str, &str)> {
    match observed.controller {
        Controller::Missing => Some((
            command_line::NO_OPERATOR.code,
            "no operator has seen this cluster",
        )),
        // The conditions are outdated, and the verdict says so.
        Controller::Behind | Controller::Absent => None,
        Controller::Current => FAULTS.iter().find_map(|(kind, status)| {
            let mut conditions = observed.conditions.iter();
            let fault =
                conditions.find(|condition| condition.kind == *kind && condition.status == *status)?;
            fault
                .message
                .split_once(' ')
                .filter(|(code, _)| code.starts_with("TIM-"))
        }),
    }
}

/// An update is unfinished between two restarts too, and one silent node is part of it.
fn updating(observed: &Observation, nodes: &Assessment) -> Option<Assessment> {
    let step = observed
        .update
        .as_ref()
        .filter(|_| observed.controller == Controller::Current)?;
    let is_restart = nodes.verdict == Verdict::Degraded
        && nodes.code.as_deref() == Some(node::NODE_UNREACHABLE.code)
        && observed.serving().count() + 1 == observed.nodes.len();
    (nodes.verdict == Verdict::Healthy || is_restart).then(|| {
        Assessment::new(
            Verdict::Progressing,
            format!("updating: {step}"),
            "Messaging continues.",
        )
    })
}

/// Returns the verdict if the operator knows more than `nodes` says.
pub(super) fn overrule(observed: &Observation, nodes: &Assessment) -> Option<Assessment> {
    let startup = [node::STARTING.code, node::DATA_CENTER_NOT_ACTIVE.code];
    let serving = observed.serving().count();
    let misleads = |code: &str| {
        startup.contains(&code)
            || (serving == 0 && NOT_BLOCKING.contains(&code))
            // The operator learns of a refill after the nodes.
            || (code == storage::DATABASE_EMPTY.code && observed.has_no_lost_database())
    };
    let Some((code, text)) = finding(observed).filter(|(code, _)| !misleads(code)) else {
        return updating(observed, nodes);
    };
    let has_fault = matches!(nodes.verdict, Verdict::Degraded | Verdict::Unavailable);
    // The operator repeats the errors of nodes and databases, of which the nodes' own account is newer.
    let is_relayed = code.starts_with("TIM-N") || code.starts_with("TIM-S");
    let is_unknown = nodes.verdict == Verdict::Unknown;
    let is_symptom = nodes
        .code
        .as_deref()
        .is_none_or(|own| own == node::NODE_UNREACHABLE.code);
    let is_explained = has_fault && (!is_symptom || code == node::NO_LEADER.code);
    // Only the operator knows the field of the spec, which it appends.
    if is_relayed && is_explained && nodes.code.as_deref() == Some(code) && text.starts_with(&nodes.reason) {
        return Some(Assessment {
            reason: text.to_owned(),
            ..nodes.clone()
        });
    }
    if is_relayed && is_explained || code == node::NODE_UNREACHABLE.code && (has_fault || is_unknown) {
        return None;
    }
    let has_other_cause = is_unknown || has_fault && !is_symptom && nodes.code.as_deref() != Some(code);
    let is_down = serving == 0 && observed.replicas > 0 && !is_unknown;
    let verdict = if is_down || has_other_cause && nodes.verdict == Verdict::Unavailable {
        Verdict::Unavailable
    } else {
        Verdict::Degraded
    };
    let mut sentences = Vec::new();
    if is_down {
        sentences.push("Clients cannot connect.".to_owned());
    } else if !has_other_cause {
        sentences.push(format!("{serving} of {} nodes are serving.", observed.replicas));
    }
    if let Some(cause) = tim_catalogue::find(code) {
        // The catalogue describes the effect of an error on a cluster that serves.
        sentences.push(if is_down || is_relayed && serving == 0 {
            format!("Try: {}.", cause.remedy)
        } else {
            with_remedy(cause)
        });
    }
    // Last, so that the remedy follows its own cause.
    if has_other_cause {
        sentences.push(format!("Also, {}.", nodes.reason));
    }
    Some(Assessment {
        code: Some(code.to_owned()),
        ..Assessment::new(verdict, text, sentences.join(" "))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::managed::ManagedDatabaseRow;
    use crate::status::observation::ConditionObservation;
    use crate::status::verdict::{judge, tests::healthy};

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
        waiting.conditions.extend(host.conditions);
        for node in &mut waiting.nodes {
            node.present = false;
        }
        waiting.managed_databases.push(ManagedDatabaseRow {
            name: "db-1".into(),
            state: "Provisioning".into(),
            message: String::new(),
        });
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
        let remedy = storage::ATTACHMENT_STORE.remedy;
        assert_eq!(found.meaning, format!("Clients cannot connect. Try: {remedy}."));
    }
}
