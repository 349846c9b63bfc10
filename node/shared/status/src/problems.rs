//! Errors, warnings and advice.

use crate::convert_all;
use serde::{Deserialize, Serialize};
use tim_proto::control::v1 as api;

/// A current health problem.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Cause {
    /// The error code, `TIM-…`.
    pub code: String,
    /// The affected component.
    pub place: String,
    /// The observation and its remedy.
    pub message: String,
    /// As in [`Reason`].
    #[serde(skip)]
    pub observed: String,
    pub blocks_readiness: bool,
}

impl From<Cause> for api::Cause {
    fn from(cause: Cause) -> Self {
        Self::from(Reason {
            code: cause.code,
            message: cause.message,
            observed: cause.observed,
        })
    }
}

/// Why something fails or waits.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Reason {
    /// The error code, `TIM-…`.
    pub code: String,
    /// The code, the observation and the remedy.
    pub message: String,
    /// The observation alone, because callers of the control API add the code and the remedy themselves. It
    /// is empty after parsing, and the conversion then extracts it from the message.
    #[serde(skip)]
    pub observed: String,
}

impl From<Reason> for api::Cause {
    fn from(reason: Reason) -> Self {
        let detail = if reason.observed.is_empty() {
            observation(&reason.code, &reason.message).to_owned()
        } else {
            reason.observed
        };
        Self {
            code: reason.code,
            detail,
        }
    }
}

/// Extracts the observation from `CODE OBSERVATION. try: REMEDY`. A question has no full stop.
fn observation<'a>(code: &str, message: &'a str) -> &'a str {
    let rest = message.strip_prefix(code).unwrap_or(message);
    let rest = rest.trim_start_matches([':', ' ']);
    let end = rest.find(". try: ").or_else(|| Some(rest.find("? try: ")? + 1));
    &rest[..end.unwrap_or(rest.len())]
}

/// A setting whose value is refused or fails.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Input {
    pub setting: String,
    pub code: String,
    pub cause: String,
    pub previous_in_use: bool,
}

impl From<Input> for api::InputProblem {
    fn from(input: Input) -> Self {
        Self {
            setting: input.setting,
            cause: Some(api::Cause {
                code: input.code,
                detail: input.cause,
            }),
            previous_in_use: input.previous_in_use,
        }
    }
}

/// Advice for the administrator.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Security {
    /// The settings that weaken a default, and the findings that need a decision.
    pub advice: Vec<Advice>,
}

impl From<Security> for api::SecurityStatus {
    fn from(security: Security) -> Self {
        Self {
            advice: convert_all(security.advice),
        }
    }
}

/// A notice that does not affect health.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Advice {
    pub code: String,
    pub detail: String,
    pub remedy: String,
}

impl From<Advice> for api::Advice {
    fn from(advice: Advice) -> Self {
        Self {
            code: advice.code,
            detail: advice.detail,
            remedy: advice.remedy,
        }
    }
}
