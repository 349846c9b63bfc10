//! The limits that keep clients out of nodes.

use super::Observation;
use super::advice::advice_lines;
use schemars::JsonSchema;
use serde::Serialize;

/// A limit that has refused clients, or that is lower than configured.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct CapacityRow {
    /// The nodes that report it.
    pub nodes: Vec<String>,
    /// Error code for `tim explain`.
    pub code: String,
    /// The limit and its effect.
    pub detail: String,
    /// How to make room.
    pub remedy: String,
}

pub(super) fn rows(observation: &Observation) -> Vec<CapacityRow> {
    let mut rows: Vec<CapacityRow> = Vec::new();
    for node in &observation.nodes {
        for notice in node.reply.iter().flat_map(|reply| &reply.capacity) {
            match rows.iter_mut().find(|row| row.detail == notice.detail) {
                Some(row) => row.nodes.push(node.name.clone()),
                None => rows.push(CapacityRow {
                    nodes: vec![node.name.clone()],
                    code: notice.code.clone(),
                    detail: notice.detail.clone(),
                    remedy: notice.remedy.clone(),
                }),
            }
        }
    }
    rows
}

pub(super) fn lines(rows: &[CapacityRow]) -> Vec<String> {
    if rows.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "Capacity:".to_owned()];
    for row in rows {
        let detail = format!("{}: {}", row.nodes.join(", "), row.detail);
        lines.extend(advice_lines(&row.code, &detail, &row.remedy));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use crate::status::{StatusDocument, Verdict};
    use tim_proto::control::v1::Advice;

    #[test]
    fn equal_notices_share_a_line_and_leave_the_verdict() {
        let mut observed = healthy();
        assert!(lines(&rows(&observed)).is_empty());
        for node in &mut observed.nodes[..2] {
            node.reply.as_mut().unwrap().capacity = vec![Advice {
                code: "TIM-N113".to_owned(),
                detail: "refused clients".to_owned(),
                remedy: "add replicas".to_owned(),
            }];
        }
        let status = StatusDocument::of(&observed, jiff::Timestamp::UNIX_EPOCH);
        assert_eq!(status.verdict, Verdict::Healthy);
        let expected = "  TIM-N113  chat-0, chat-1: refused clients. try: add replicas";
        assert_eq!(lines(&status.capacity), ["", "Capacity:", expected]);
    }
}
