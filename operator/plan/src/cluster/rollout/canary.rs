//! Observes the first updated node during its soak time.

use jiff::SignedDuration;
use tim_catalogue::node::CLOCK_JUMP;
use tim_catalogue::storage::{ATTACHMENT_BUCKET_NOT_LISTABLE, RANGE_MISSING, REWOUND, SERVER_CHANGED};
use tim_crds::{
    Time,
    cluster::{Canary, CanaryStatus, MessageTotals},
};

use crate::{
    cluster::facts,
    condition::{ConditionUpdate, whole_seconds},
    intent::hash,
    observed::{Node, NodePhase, NodeReport, Observed},
};

/// Fewer failures of one kind than this never fail a canary.
const FAILURES_MIN: u64 = 5;
/// A new cause that lasts this long fails the canary. Until then, it only keeps it from passing.
const NEW_CAUSE_MAX: SignedDuration = SignedDuration::from_secs(30);
/// Condition that exists while the canary has a new cause. Its transition time starts [`NEW_CAUSE_MAX`].
const DEGRADED: &str = "CanaryDegraded";

/// Returns the canary's state, or `None` until an updated node is ready. Passing and failing are final for a
/// revision.
pub(super) fn follow(
    observed: &Observed,
    spec: &Canary,
    (updated, outdated): (&[&Node], &[&Node]),
    before: Option<CanaryStatus>,
) -> Option<CanaryStatus> {
    let Some(mut state) = before else {
        let node = updated.iter().find(|node| facts::is_healthy(node))?;
        return Some(CanaryStatus {
            node: node.name.clone(),
            process: process(node)?,
            started_at: Time(whole_seconds(observed.now)),
            passed: false,
            failure: None,
            baseline: totals(observed),
        });
    };
    if state.passed || state.failure.is_some() {
        return Some(state);
    }
    // An eviction, a replacement or a scale-in is not the revision's fault: the soak time starts again.
    let is_canary = |node: &&&Node| {
        node.name == state.node && node.phase != NodePhase::Terminating && !facts::is_draining(node)
    };
    let Some(node) = updated.iter().find(is_canary) else {
        return follow(observed, spec, (updated, outdated), None);
    };
    let now = totals(observed);
    let cause = new_cause(node, outdated);
    state.failure = if process(node).is_some_and(|process| process != state.process) {
        Some("restarted".to_owned())
    } else if !node.ready || facts::is_silent(observed, node) {
        Some("became unready".to_owned())
    } else {
        let own = node.report.as_ref().and_then(|report| own_errors(spec, report));
        own.or_else(|| cluster_errors(spec, state.baseline.as_ref()?, now.as_ref()?))
            .or_else(|| lasting_cause(observed, cause?))
    };
    if let Some(now) = now {
        state.passed = state.failure.is_none()
            && cause.is_none()
            && stored(node) >= Some(spec.min_messages.map_or(0, u64::from))
            && observed.now >= super::after(&state.started_at, spec.soak_seconds);
        // Counters restart with their process.
        if state
            .baseline
            .as_ref()
            .is_none_or(|baseline| baseline.processes != now.processes)
        {
            state.baseline = Some(now);
        }
    }
    Some(state)
}

/// Returns the number of messages that a node has stored for its own clients, if it responds.
pub(super) fn stored(node: &Node) -> Option<u64> {
    node.report.as_ref().map(|report| report.messages_stored)
}

/// Returns the condition [`DEGRADED`], if the canary has a new cause.
pub(super) fn degraded(canary: &Node, outdated: &[&Node]) -> Option<ConditionUpdate> {
    let code = new_cause(canary, outdated)?;
    let message = format!("canary {} reports {code}, unlike the other nodes", canary.name);
    Some(ConditionUpdate::yes(DEGRADED, "NewCause", message))
}

fn process(node: &Node) -> Option<String> {
    Some(hash(&(&node.uid, node.report.as_ref()?.boot_generation)))
}

/// Returns the code of a problem that the canary reports, and certainly no outdated node.
fn new_cause<'a>(canary: &'a Node, outdated: &[&Node]) -> Option<&'a str> {
    // These concern the machine, other clusters, and rewinds.
    let unrelated = [
        CLOCK_JUMP.code,
        tim_catalogue::node::LINK_BROKEN.code,
        tim_catalogue::storage::SLOW_COMMITS.code,
        tim_catalogue::storage::COMMITS_NOT_FLUSHED.code,
        tim_catalogue::storage::COMMIT_LOSS_NOT_ACCEPTED.code,
        tim_catalogue::repartition::COPY_ABANDONED.code,
        REWOUND.code,
        RANGE_MISSING.code,
        tim_catalogue::storage::TABLE_NOT_DURABLE.code,
        SERVER_CHANGED.code,
        ATTACHMENT_BUCKET_NOT_LISTABLE.code,
    ];
    let unrelated = [&unrelated[..], &crate::cluster::federation::EXTERNAL_CAUSES].concat();
    let lacks = |node: &Node, code: &str| {
        let report = node.report.as_ref();
        report.is_some_and(|report| report.causes.iter().all(|(other, _)| other != code))
    };
    let causes = canary.report.as_ref()?.causes.iter();
    causes
        .map(|(code, _)| code.as_str())
        .find(|code| !unrelated.contains(code) && outdated.iter().all(|node| lacks(node, code)))
}

fn lasting_cause(observed: &Observed, code: &str) -> Option<String> {
    let conditions = &observed.cluster.status.as_ref()?.conditions;
    let condition = conditions.iter().find(|condition| condition.type_ == DEGRADED)?;
    (observed.now.duration_since(condition.last_transition_time.0) >= NEW_CAUSE_MAX)
        .then(|| format!("kept reporting {code}, unlike the other nodes"))
}

/// Sums over all nodes, because a canary that fails as a conversation's home fails the messages of other
/// nodes' clients. Returns `None` unless every node has responded.
fn totals(observed: &Observed) -> Option<MessageTotals> {
    let mut processes = Vec::new();
    let mut stored = 0_u64;
    let mut failed = 0_u64;
    for node in &observed.nodes {
        let report = node.report.as_ref()?;
        processes.push(process(node));
        stored = stored.saturating_add(report.messages_stored);
        failed = failed.saturating_add(report.messages_failed);
    }
    Some(MessageTotals {
        processes: hash(&processes),
        stored: i64::try_from(stored).ok()?,
        failed: i64::try_from(failed).ok()?,
    })
}

fn cluster_errors(spec: &Canary, baseline: &MessageTotals, now: &MessageTotals) -> Option<String> {
    let failed = u64::try_from(now.failed.saturating_sub(baseline.failed)).ok()?;
    let stored = u64::try_from(now.stored.saturating_sub(baseline.stored)).ok()?;
    let all = stored.saturating_add(failed);
    (baseline.processes == now.processes && is_excessive(spec, failed, all))
        .then(|| format!("was running while {failed} of {all} messages failed"))
}

/// A new node has so few clients that their errors vanish in the cluster's sums. Its counters need no
/// baseline, because its process has run only this revision.
fn own_errors(spec: &Canary, report: &NodeReport) -> Option<String> {
    let messages = report.messages_stored.saturating_add(report.messages_failed);
    let counts = [
        ("messages", report.messages_failed, messages),
        ("logins", report.logins_failed, report.logins),
        ("requests", report.requests_failed, report.requests),
    ];
    let (kind, failed, all) = counts
        .into_iter()
        .map(|(kind, failed, all)| (kind, failed, all.max(failed)))
        .find(|(_, failed, all)| is_excessive(spec, *failed, *all))?;
    Some(format!("failed {failed} of its {all} {kind}"))
}

fn is_excessive(spec: &Canary, failed: u64, all: u64) -> bool {
    failed >= FAILURES_MIN && failed.saturating_mul(100) > all.saturating_mul(spec.max_error_percent.into())
}
