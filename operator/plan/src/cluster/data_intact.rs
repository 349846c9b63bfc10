//! The condition `DataIntact`, and `spec.acknowledgedRewind`, which ends it. No other condition depends on
//! it.
//!
//! While it is false, its transition time is the time of the rewind. That identifies the epoch without
//! another status field.

use jiff::{SignedDuration, Timestamp};
use tim_catalogue::{Report, storage::REWOUND};
use tim_crds::Condition;
use tim_proto::control::v1::RewindStatus;

use crate::{
    action::Action,
    condition::{ConditionUpdate, merge},
    observed::{Observed, ReportedState},
    rewind,
};

const TYPE: &str = "DataIntact";
/// How long a rewind that needs no confirmation is reported, unless it is acknowledged.
const REPORTED_FOR: SignedDuration = SignedDuration::from_hours(24);
/// Leaves room in the message for the code, the time and the repair.
const EVENTS_CHARACTERS_MAX: usize = 140;
/// Precedes the state of the repair in the message.
const SEPARATOR: &str = "; ";

pub(super) fn condition(observed: &Observed) -> Option<Condition> {
    let status = observed.cluster.status.as_ref();
    let before = status
        .map(|status| status.conditions.as_slice())
        .unwrap_or_default();
    let generation = observed.cluster.metadata.generation;
    let is_recent = |time: Timestamp| observed.now.duration_since(time) < REPORTED_FOR;
    let reports = observed.nodes.iter().filter_map(|node| node.report.as_ref());
    let is_down = reports
        .clone()
        .all(|report| report.state != ReportedState::Serving);
    let latest = rewind::latest(reports.filter_map(|report| report.rewind.as_ref()));
    // The nodes that know of it may be restarting.
    if let Some(known) = rewound(before)
        && (is_down || is_recent(known.last_transition_time.0))
        && latest.is_none_or(|latest| rewind::time(latest) < known.last_transition_time.0)
    {
        return Some(Condition {
            observed_generation: generation,
            ..known.clone()
        });
    }
    let is_open = |latest: &&RewindStatus| {
        let is_news = !rewind::is_closed(latest) && is_recent(rewind::time(latest));
        !latest.repaired || latest.awaits_replay || rewind::is_unconfirmed(latest) || is_news
    };
    let Some(latest) = latest.filter(is_open) else {
        let message = "no node reports a rewind that needs attention";
        let update = ConditionUpdate::yes(TYPE, "NoRecentRewind", message);
        return merge(before, vec![update], generation, observed.now).pop();
    };
    let time = rewind::time(latest);
    let mut events = rewind::events(latest);
    if events.chars().count() > EVENTS_CHARACTERS_MAX {
        events = events.chars().take(EVENTS_CHARACTERS_MAX).chain(['…']).collect();
    }
    let mut detail = format!("rewind at {time}: {events}{SEPARATOR}{}", rewind::outcome(latest));
    if takes_acknowledgement(latest) {
        detail += &format!(
            ". To accept the loss, set spec.acknowledgedRewind to {}",
            latest.epoch
        );
    }
    let update = ConditionUpdate::because(TYPE, "False", &Report::new(&REWOUND, detail));
    merge(&[], vec![update], generation, time).pop()
}

fn takes_acknowledgement(reported: &RewindStatus) -> bool {
    !reported.state.is_empty() && !rewind::is_closed(reported)
}

/// Only the exact epoch counts, so that a value which stays in a manifest confirms no later rewind.
pub(super) fn acknowledgement(observed: &Observed) -> Option<Action> {
    let epoch = u64::try_from(observed.cluster.spec.acknowledged_rewind?).ok()?;
    let reports = observed
        .nodes
        .iter()
        .filter_map(|node| Some((node, node.report.as_ref()?.rewind.as_ref()?)));
    let latest = rewind::latest(reports.clone().map(|(_, reported)| reported))?;
    let via = reports
        .clone()
        .find(|(_, reported)| *reported == latest)?
        .0
        .name
        .clone();
    (latest.epoch == epoch && takes_acknowledgement(latest))
        .then_some(Action::AcknowledgeRewind { epoch, via })
}

/// Returns the rewind that the conditions report. It lacks the repair, so that it is the same throughout an
/// epoch.
pub(super) fn problem(conditions: &[Condition]) -> Option<Report> {
    let detail = rewound(conditions)?.message.strip_prefix(REWOUND.code)?;
    Some(Report::new(&REWOUND, detail.rsplit_once(SEPARATOR)?.0.trim()))
}

/// Returns the condition if it was already false, and now reports another rewind.
pub fn further_rewind<'a>(before: &[Condition], after: &'a [Condition]) -> Option<&'a Condition> {
    let known = &rewound(before)?.last_transition_time;
    rewound(after).filter(|now| now.last_transition_time != *known)
}

fn rewound(conditions: &[Condition]) -> Option<&Condition> {
    let mut all = conditions.iter();
    all.find(|condition| condition.type_ == TYPE && condition.status == "False")
}
