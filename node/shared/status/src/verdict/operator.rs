//! Puts the operator's finding before the symptoms that the nodes show.

use super::{Assessment, NOT_BLOCKING, Verdict, with_remedy};
use crate::snapshot::{Controller, Snapshot};
use tim_catalogue::{command_line, node, storage};

/// The conditions that report a fault, the most serious first.
const FAULTS: [(&str, &str); 3] = [("Reconciled", "False"), ("Stalled", "True"), ("Degraded", "True")];

/// Returns the code and the text of the operator's finding. A newer operator's code may be unknown.
fn finding(observed: &Snapshot) -> Option<(&str, &str)> {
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
fn updating(observed: &Snapshot, nodes: &Assessment) -> Option<Assessment> {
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
pub(super) fn overrule(observed: &Snapshot, nodes: &Assessment) -> Option<Assessment> {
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
