//! The settings that weaken a default and the findings that need a decision, combined from all nodes.

use super::Observation;
use crate::table::{WIDTH_MAX, wrap};
use schemars::JsonSchema;
use serde::Serialize;
use tim_proto::control::v1::SecurityStatus;

/// The width of an error code, with the spaces around it.
const INDENT: usize = 12;

/// The advice of all nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExposureRow {
    /// The settings that weaken a default, and the findings that need a decision.
    pub advice: Vec<AdviceRow>,
}

/// A setting that weakens a default, or a finding that needs a decision.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AdviceRow {
    /// Error code for `tim explain`.
    pub code: String,
    /// The setting or finding, and its effect.
    pub detail: String,
    /// Suggested fix.
    pub remedy: String,
}

pub(super) fn row(observation: &Observation) -> Option<ExposureRow> {
    let replies = observation.nodes.iter().filter_map(|node| node.reply.as_ref());
    let reports: Vec<&SecurityStatus> = replies.filter_map(|reply| reply.security.as_ref()).collect();
    // Without a report, it is unknown whether there is advice.
    if reports.is_empty() {
        return None;
    }
    let mut advice = Vec::new();
    for reported in reports.iter().flat_map(|report| &report.advice) {
        let row = AdviceRow {
            code: reported.code.clone(),
            detail: reported.detail.clone(),
            remedy: reported.remedy.clone(),
        };
        if !advice.contains(&row) {
            advice.push(row);
        }
    }
    Some(ExposureRow { advice })
}

pub(super) fn lines(row: &ExposureRow) -> Vec<String> {
    if row.advice.is_empty() {
        return Vec::new();
    }
    let mut lines = vec![String::new(), "Security advice:".to_owned()];
    for advice in &row.advice {
        lines.extend(advice_lines(&advice.code, &advice.detail, &advice.remedy));
    }
    lines
}

/// Wraps a finding and its remedy beside its error code.
pub(super) fn advice_lines(code: &str, detail: &str, remedy: &str) -> Vec<String> {
    let codes = std::iter::once(code).chain(std::iter::repeat(""));
    let lines = codes.zip(wrap(&format!("{detail}. try: {remedy}"), WIDTH_MAX - INDENT));
    lines.map(|(code, line)| format!("  {code:8}  {line}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::tests::healthy;
    use crate::status::{StatusDocument, Verdict};
    use tim_proto::control::v1::Advice;

    #[test]
    fn advice_is_shown_once_and_leaves_the_verdict() {
        let mut observed = healthy();
        assert_eq!(row(&observed), None, "no reports");
        for node in &mut observed.nodes[..2] {
            node.reply.as_mut().unwrap().security = Some(SecurityStatus {
                advice: vec![Advice {
                    code: "TIM-N266".to_owned(),
                    detail: "anyone can register".to_owned(),
                    remedy: "close it".to_owned(),
                }],
            });
        }
        let status = StatusDocument::of(&observed, jiff::Timestamp::UNIX_EPOCH);
        assert_eq!(status.verdict, Verdict::Healthy);
        let expected = "  TIM-N266  anyone can register. try: close it";
        assert_eq!(
            lines(&status.exposure.unwrap()),
            ["", "Security advice:", expected]
        );
    }
}
