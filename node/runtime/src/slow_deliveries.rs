//! Records the deliveries that are slow or fail between their commit and the recipient's node.

use crate::clock;
use crate::session::Traces;
use std::collections::HashSet;
use std::time::Duration;
use tim_core::conversation::Entry;
use tim_core::delivery::Push;
use tim_core::id::NodeName;
use tim_telemetry::Span;
use tim_telemetry::slow::{self, Delivery, Stage};
use tokio::time::Instant;

/// Records the entries that another node has sent to `this` one at `sent_ms` of its clock, if they are late.
pub fn received(this: &NodeName, sent_ms: i64, pushes: &[Push], traces: &Traces) {
    let transit = u64::try_from(clock::wall_ms().saturating_sub(sent_ms)).unwrap_or(0);
    let transit = Duration::from_millis(transit);
    if sent_ms > 0 && slow::is_slow(transit) {
        let since = Instant::now().checked_sub(transit);
        record((Stage::Transit, this.as_str(), None), pushes, traces, |_| since);
    }
}

/// Records entries that were dropped because their node was unreachable. Their sessions fetch them later.
pub(crate) fn unreachable(node: &NodeName, since: Instant, pushes: &[Push], traces: &Traces) {
    let failed = (Stage::Transit, node.as_str(), Some("unreachable"));
    record(failed, pushes, traces, |_| Some(since));
}

/// Records each message once for which `began` returns the start of the stage.
pub(crate) fn record(
    (stage, place, error): (Stage, &str, Option<&'static str>),
    pushes: &[Push],
    traces: &Traces,
    began: impl Fn(&Entry) -> Option<Instant>,
) {
    let mut recorded = None;
    for entry in pushes.iter().flat_map(|push| &push.entries) {
        if let Some(since) = began(entry)
            && recorded.get_or_insert_with(HashSet::new).insert(entry.key)
        {
            let sampled = traces.iter().find(|(key, _)| *key == entry.key);
            let delivery = Delivery {
                stage,
                place,
                since,
                error,
                message: (entry.key.0, entry.wire_id()),
                parent: sampled.map(|(_, context)| *context),
            };
            slow::record_delivery(&delivery, &mut Span::none());
        }
    }
}
