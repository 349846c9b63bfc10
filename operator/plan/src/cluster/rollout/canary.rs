//! Observes the first updated node during its soak time.

use tim_crds::{
    Time,
    cluster::{Canary, CanaryStatus, MessageTotals},
};

use crate::{
    cluster::facts,
    condition::whole_seconds,
    intent::hash,
    observed::{Node, NodePhase, Observed},
};

/// Fewer failed messages than this never fail a canary.
const FAILED_MESSAGES_MIN: i64 = 5;

/// Returns the canary's state, or `None` until an updated node is ready. Passing and failing are final for a revision.
pub(super) fn follow(
    observed: &Observed,
    spec: &Canary,
    updated: &[&Node],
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
        return follow(observed, spec, updated, None);
    };
    let now = totals(observed);
    state.failure = if process(node).is_some_and(|process| process != state.process) {
        Some("restarted".to_owned())
    } else if !node.ready || facts::is_silent(observed, node) {
        Some("became unready".to_owned())
    } else {
        state
            .baseline
            .as_ref()
            .zip(now.as_ref())
            .and_then(|(baseline, now)| errors(spec, baseline, now))
    };
    if let Some(now) = now {
        state.passed =
            state.failure.is_none() && observed.now >= super::after(&state.started_at, spec.soak_seconds);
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

fn process(node: &Node) -> Option<String> {
    Some(hash(&(&node.uid, node.report.as_ref()?.boot_generation)))
}

/// Sums over all nodes, because a canary that fails as a conversation's home fails the messages of other nodes' clients.
/// Returns `None` unless every node has responded.
fn totals(observed: &Observed) -> Option<MessageTotals> {
    let (mut processes, mut stored, mut failed) = (Vec::new(), 0_u64, 0_u64);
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

fn errors(spec: &Canary, baseline: &MessageTotals, now: &MessageTotals) -> Option<String> {
    let failed = now.failed.saturating_sub(baseline.failed);
    let all = now.stored.saturating_sub(baseline.stored).saturating_add(failed);
    let exceeded = failed >= FAILED_MESSAGES_MIN
        && failed.saturating_mul(100) > all.saturating_mul(spec.max_error_percent.into());
    (baseline.processes == now.processes && exceeded)
        .then(|| format!("was running while {failed} of {all} messages failed"))
}
