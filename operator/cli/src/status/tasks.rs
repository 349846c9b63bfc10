//! The nodes' periodic tasks that keep failing.

use super::{Observation, jobs};
use crate::quantity::long_duration;
use schemars::JsonSchema;
use serde::Serialize;

/// A periodic task of one node whose steps have all failed for at least a minute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct FailingTaskRow {
    /// Name of the task, such as `revocations`.
    pub name: String,
    /// The database or peer of a task that runs once for each; otherwise empty.
    pub subject: String,
    /// The node that runs it.
    pub node: String,
    /// How long it has been failing.
    pub failing_seconds: u64,
    /// Time since its last successful step; null without one.
    pub last_success_seconds: Option<u64>,
    /// The last error.
    pub problem: String,
}

pub(super) fn rows(observation: &Observation) -> Vec<FailingTaskRow> {
    let mut rows = Vec::new();
    for node in &observation.nodes {
        let tasks = node.reply.iter().flat_map(|reply| &reply.failing_tasks);
        rows.extend(tasks.map(|task| FailingTaskRow {
            name: task.name.clone(),
            subject: task.subject.clone(),
            node: node.name.clone(),
            failing_seconds: task.failing_seconds,
            last_success_seconds: task.last_success_seconds,
            problem: task.problem.clone(),
        }));
    }
    rows
}

pub(super) fn lines(rows: &[FailingTaskRow]) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "Failing tasks:".to_owned()];
    for row in rows {
        let task = match row.subject.as_str() {
            "" => row.name.clone(),
            subject => format!("{} ({subject})", row.name),
        };
        let summary = format!("{task} on {}: {}", row.node, long_duration(row.failing_seconds));
        lines.extend(jobs::entry(&summary, &row.problem));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use tim_proto::control::v1::FailingTask;

    #[test]
    fn failing_task_is_shown_with_its_cause() {
        let mut observed = healthy();
        assert!(lines(&rows(&observed)).is_empty());
        observed.nodes[1].reply.as_mut().unwrap().failing_tasks = vec![FailingTask {
            name: "writers".into(),
            subject: "d0".into(),
            failing_seconds: 300,
            last_success_seconds: None,
            problem: "a timeout".into(),
        }];
        let summary = format!("  writers (d0) on chat-1: {}", long_duration(300));
        assert_eq!(
            lines(&rows(&observed)),
            ["", "Failing tasks:", &summary, "    a timeout"]
        );
    }
}
