//! The nodes' recent slow and failed requests.

use super::{Observation, jobs};
use crate::quantity::{count, long_duration};
use schemars::JsonSchema;
use serde::Serialize;
use tim_proto::control::v1::SlowRequest;

/// Older requests are left out, so that the status of a recovered cluster becomes quiet again.
const RECENT_MINUTES: u64 = 15;
/// How many requests the screen shows without `--verbose`.
const SHOWN_MAX: usize = 3;

/// A request that was slow or has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SlowRequestRow {
    /// The name of its span.
    pub name: String,
    /// Its command, operation or route. May be empty.
    pub detail: String,
    /// The node that recorded it.
    pub node: String,
    /// Time since it ended.
    pub age_seconds: u64,
    /// How long it took.
    pub duration_milliseconds: u64,
    /// The kind of error; null if it succeeded.
    pub error: Option<String>,
    /// Its trace ID. Empty if the node exports no traces.
    pub trace_id: String,
    /// The ID of its message, if it has one.
    pub message_id: Option<String>,
    /// Where its time went, longest first.
    pub waits: Vec<SlowWaitRow>,
}

/// A part of a request's time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct SlowWaitRow {
    /// What the request waited for, such as `database`, `pool`, `queue`, `cutover`, `peer` or `send_hook`.
    pub cause: String,
    /// The name of the database or node. May be empty.
    pub place: String,
    /// How long it waited.
    pub duration_milliseconds: u64,
}

pub(super) fn rows(observation: &Observation) -> Vec<SlowRequestRow> {
    let mut rows = Vec::new();
    for node in &observation.nodes {
        let requests = node.reply.iter().flat_map(|reply| &reply.slow_requests);
        let recent = requests.filter(|request| request.age_seconds < RECENT_MINUTES * 60);
        rows.extend(recent.map(|request| row(&node.name, request.clone())));
    }
    rows.sort_by_key(|row| row.age_seconds);
    rows
}

fn row(node: &str, request: SlowRequest) -> SlowRequestRow {
    let waits = request.waits.into_iter().map(|wait| SlowWaitRow {
        cause: wait.cause,
        place: wait.place,
        duration_milliseconds: wait.duration_milliseconds,
    });
    SlowRequestRow {
        name: request.name,
        detail: request.detail,
        node: node.to_owned(),
        age_seconds: request.age_seconds,
        duration_milliseconds: request.duration_milliseconds,
        error: request.error,
        trace_id: request.trace_id,
        message_id: request.message_id,
        waits: waits.collect(),
    }
}

pub(super) fn lines(rows: &[SlowRequestRow], is_verbose: bool) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let n_shown = if is_verbose { rows.len() } else { SHOWN_MAX };
    let title = format!("Slow and failed requests of the last {RECENT_MINUTES} minutes:");
    let mut lines = vec![String::new(), title];
    lines.extend(rows.iter().take(n_shown).flat_map(entry));
    if rows.len() > n_shown {
        lines.push(format!(
            "  and {} more, which --verbose shows",
            rows.len() - n_shown
        ));
    }
    lines
}

fn entry(row: &SlowRequestRow) -> Vec<String> {
    let duration = count(row.duration_milliseconds);
    let outcome = match &row.error {
        Some(error) => format!("failed with {error} after {duration} ms"),
        None => format!("{duration} ms"),
    };
    let request = qualified(&row.name, &row.detail);
    let summary = format!(
        "{request} on {}, {} ago: {outcome}",
        row.node,
        long_duration(row.age_seconds)
    );
    let waits: Vec<String> = row.waits.iter().map(wait_text).collect();
    let mut lines = jobs::entry(&summary, &waits.join(", "));
    let mut ids = Vec::new();
    ids.extend((!row.trace_id.is_empty()).then(|| format!("trace {}", row.trace_id)));
    ids.extend(row.message_id.iter().map(|message| format!("message {message}")));
    if !ids.is_empty() {
        lines.push(format!("    {}", ids.join(", ")));
    }
    lines
}

fn wait_text(wait: &SlowWaitRow) -> String {
    format!(
        "{} {} ms",
        qualified(&wait.cause, &wait.place),
        count(wait.duration_milliseconds)
    )
}

fn qualified(name: &str, detail: &str) -> String {
    match detail {
        "" => name.to_owned(),
        _ => format!("{name} ({detail})"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::{healthy, judge};
    use tim_proto::control::v1::SlowWait;

    fn request(age_seconds: u64) -> SlowRequest {
        SlowRequest {
            name: "send".into(),
            age_seconds,
            duration_milliseconds: 2_040,
            trace_id: "4bf9".into(),
            ..SlowRequest::default()
        }
    }

    fn observed(requests: [Vec<SlowRequest>; 2]) -> Observation {
        let mut observed = healthy();
        for (node, requests) in observed.nodes.iter_mut().zip(requests) {
            node.reply.as_mut().unwrap().slow_requests = requests;
        }
        observed
    }

    #[test]
    fn request_is_shown_with_its_waits_and_leaves_the_verdict_alone() {
        assert!(lines(&rows(&healthy()), false).is_empty());
        let wait = |cause: &str, place: &str, duration_milliseconds| SlowWait {
            cause: cause.into(),
            place: place.into(),
            duration_milliseconds,
        };
        let slow = SlowRequest {
            message_id: Some("77".into()),
            waits: vec![wait("database", "d0", 2_000), wait("queue", "", 30)],
            ..request(70)
        };
        let failed = SlowRequest {
            detail: "room".into(),
            error: Some("timeout".into()),
            trace_id: String::new(),
            ..request(5)
        };
        let observed = observed([vec![slow], vec![failed]]);
        let expected = [
            "",
            "Slow and failed requests of the last 15 minutes:",
            "  send (room) on chat-1, 5s ago: failed with timeout after 2,040 ms",
            "  send on chat-0, 1m 10s ago: 2,040 ms",
            "    database (d0) 2,000 ms, queue 30 ms",
            "    trace 4bf9, message 77",
        ];
        assert_eq!(lines(&rows(&observed), false), expected);
        assert_eq!(judge(&observed).verdict, crate::status::Verdict::Healthy);
    }

    #[test]
    fn newest_requests_of_all_nodes_are_shown() {
        let rows = rows(&observed(
            [[2, 4, 900], [1, 3, 899]].map(|ages| ages.map(request).to_vec()),
        ));
        let ages: Vec<u64> = rows.iter().map(|row| row.age_seconds).collect();
        assert_eq!(ages, [1, 2, 3, 4, 899]);
        let n_listed = |lines: Vec<String>| lines.iter().filter(|line| line.contains(" ago: ")).count();
        assert_eq!(
            (n_listed(lines(&rows, false)), n_listed(lines(&rows, true))),
            (3, 5)
        );
        assert_eq!(
            lines(&rows, false).last().unwrap(),
            "  and 2 more, which --verbose shows"
        );
    }
}
