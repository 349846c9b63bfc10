//! The nodes' unfinished background jobs.

use super::Observation;
use crate::quantity::long_duration;
use crate::table::{WIDTH_MAX, wrap};
use schemars::JsonSchema;
use serde::Serialize;
use tim_catalogue::node::JOB_OVERDUE;

/// One node's unfinished background jobs of one kind in one database.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct JobRow {
    /// Kind of job, such as `retention` or `account deletion`.
    pub name: String,
    /// Database name.
    pub database: String,
    /// The node that runs them.
    pub node: String,
    /// Their number; more than 1 if several accounts await their deletion.
    pub pending: u64,
    /// How long the oldest has been unfinished.
    pub age_seconds: u64,
    /// Progress of the oldest; null if it is unknown.
    pub percent: Option<u32>,
    /// Items that were skipped after an error.
    pub skipped: u64,
    /// Whether the oldest has been unfinished for more than a day.
    pub overdue: bool,
    /// The last error, or what the job waits for; empty without either.
    pub problem: String,
}

pub(super) fn rows(observation: &Observation) -> Vec<JobRow> {
    let mut rows = Vec::new();
    for node in &observation.nodes {
        rows.extend(node.reply.iter().flat_map(|reply| &reply.jobs).map(|job| JobRow {
            name: job.name.clone(),
            database: job.database.clone(),
            node: node.name.clone(),
            pending: job.n_pending,
            age_seconds: job.age_seconds,
            percent: job.percent,
            skipped: job.n_skipped,
            overdue: job.overdue,
            problem: job.problem.clone(),
        }));
    }
    rows
}

pub(super) fn lines(rows: &[JobRow]) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "Jobs:".to_owned()];
    for row in rows {
        let mut facts = vec![long_duration(row.age_seconds)];
        facts.extend(row.percent.map(|percent| format!("{percent} %")));
        facts.extend((row.pending > 1).then(|| format!("{} pending", row.pending)));
        facts.extend((row.skipped > 0).then(|| format!("{} skipped", row.skipped)));
        facts.extend(row.overdue.then(|| format!("overdue ({})", JOB_OVERDUE.code)));
        let summary = format!(
            "{} in {} on {}: {}",
            row.name,
            row.database,
            row.node,
            facts.join(", ")
        );
        lines.extend(entry(&summary, &row.problem));
    }
    lines
}

/// Returns the lines of a summary, with its problem below it.
pub(super) fn entry(summary: &str, problem: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for (indent, text) in [("  ", summary), ("    ", problem)] {
        let wrapped = wrap(text, WIDTH_MAX - indent.len())
            .into_iter()
            .filter(|line| !line.is_empty());
        lines.extend(wrapped.map(|line| format!("{indent}{line}")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use tim_proto::control::v1::JobStatus;

    #[test]
    fn job_is_shown_with_its_progress_and_problem() {
        let mut observed = healthy();
        assert!(lines(&rows(&observed)).is_empty());
        observed.nodes[1].reply.as_mut().unwrap().jobs = vec![JobStatus {
            name: "retention".into(),
            database: "d0".into(),
            n_pending: 1,
            age_seconds: 200_000,
            percent: Some(40),
            n_skipped: 2,
            overdue: true,
            problem: "a timeout".into(),
        }];
        let age = long_duration(200_000);
        let summary = format!("  retention in d0 on chat-1: {age}, 40 %, 2 skipped, overdue (TIM-N222)");
        assert_eq!(lines(&rows(&observed)), ["", "Jobs:", &summary, "    a timeout"]);
    }
}
