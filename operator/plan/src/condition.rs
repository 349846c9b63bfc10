//! Kubernetes conditions: one per type, with a transition time that changes only with the status.

use jiff::Timestamp;
use tim_catalogue::Report;
use tim_crds::{Condition, Time};

/// A condition without its generation and transition time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConditionUpdate {
    pub type_: &'static str,
    /// `True`, `False` or `Unknown`.
    pub status: &'static str,
    /// Reason in CamelCase.
    pub reason: String,
    /// Human-readable, and stable while the cause lasts.
    pub message: String,
}

impl ConditionUpdate {
    pub fn yes(type_: &'static str, reason: &str, message: impl Into<String>) -> Self {
        Self::new(type_, "True", reason, message)
    }

    pub fn no(type_: &'static str, reason: &str, message: impl Into<String>) -> Self {
        Self::new(type_, "False", reason, message)
    }

    pub fn unknown(type_: &'static str, reason: &str, message: impl Into<String>) -> Self {
        Self::new(type_, "Unknown", reason, message)
    }

    /// Returns a condition whose reason and message come from `report`.
    pub fn because(type_: &'static str, status: &'static str, report: &Report) -> Self {
        Self::new(type_, status, report.cause().reason, report.condition_message())
    }

    fn new(type_: &'static str, status: &'static str, reason: &str, message: impl Into<String>) -> Self {
        Self {
            type_,
            status,
            reason: reason.to_owned(),
            message: Report::shorten(message.into()),
        }
    }
}

/// Merges new conditions into the previous ones. Types that are not among the new ones are dropped.
pub fn merge(
    before: &[Condition],
    judgements: Vec<ConditionUpdate>,
    generation: Option<i64>,
    now: Timestamp,
) -> Vec<Condition> {
    judgements
        .into_iter()
        .map(|judgement| {
            let previous = before.iter().find(|condition| condition.type_ == judgement.type_);
            let last_transition_time = match previous {
                Some(condition) if condition.status == judgement.status => {
                    condition.last_transition_time.clone()
                }
                _ => Time(whole_seconds(now)),
            };
            Condition {
                type_: judgement.type_.to_owned(),
                status: judgement.status.to_owned(),
                reason: judgement.reason,
                message: judgement.message,
                observed_generation: generation,
                last_transition_time,
            }
        })
        .collect()
}

/// Truncates to seconds, as Kubernetes does. A finer time would read back differently and look like a change.
pub fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

/// Returns whether the condition of that type is true.
pub fn is_true(conditions: &[Condition], type_: &str) -> bool {
    conditions
        .iter()
        .any(|condition| condition.type_ == type_ && condition.status == "True")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transition_time_changes_only_with_status() -> anyhow::Result<()> {
        let start: Timestamp = "2026-11-20T12:00:00.7Z".parse()?;
        let later: Timestamp = "2026-11-20T13:00:00Z".parse()?;
        let first = merge(&[], vec![ConditionUpdate::yes("Ready", "A", "a")], Some(1), start);
        let second = merge(
            &first,
            vec![ConditionUpdate::yes("Ready", "B", "b")],
            Some(2),
            later,
        );
        assert_eq!(second[0].last_transition_time.0, "2026-11-20T12:00:00Z".parse()?);
        assert_eq!(
            (second[0].reason.as_str(), second[0].observed_generation),
            ("B", Some(2))
        );
        let third = merge(
            &second,
            vec![ConditionUpdate::no("Ready", "B", "b")],
            Some(2),
            later,
        );
        assert_eq!(third[0].last_transition_time.0, later);
        Ok(())
    }

    #[test]
    fn long_messages_keep_their_start_and_their_end() {
        let message = ConditionUpdate::yes("T", "R", format!("start {} cause", "é".repeat(500))).message;
        assert_eq!(message.chars().count(), 400);
        assert!(message.starts_with("start ") && message.ends_with(" cause"));
    }
}
