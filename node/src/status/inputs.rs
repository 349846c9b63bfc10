//! The settings whose values are refused or fail.

use serde::Serialize;
use tim_node_runtime::health::InputProblem;
use tim_proto::control::v1 as api;

/// An entry of `inputs` in `/status`.
#[derive(Debug, Clone, Serialize, PartialEq)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Input {
    setting: String,
    code: &'static str,
    cause: String,
    previous_in_use: bool,
}

impl From<InputProblem> for Input {
    fn from(problem: InputProblem) -> Self {
        Self {
            setting: problem.setting,
            code: problem.report.cause().code,
            cause: problem.report.observed().to_owned(),
            previous_in_use: problem.previous_in_use,
        }
    }
}

impl From<Input> for api::InputProblem {
    fn from(input: Input) -> Self {
        Self {
            setting: input.setting,
            cause: Some(api::Cause {
                code: input.code.to_owned(),
                detail: input.cause,
            }),
            previous_in_use: input.previous_in_use,
        }
    }
}
