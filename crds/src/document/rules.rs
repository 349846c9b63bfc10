//! Evaluates the CEL rules of a schema as an API server does.

use kube::core::cel::{ErrorKind, Validator};
use serde_json::Value;
use tim_catalogue::configuration;

use super::{Origin, Problem, Problems};

/// Marks a rule that is left to the API server, because this evaluator has no optional `oldSelf`. Only fields
/// that `tim up` skips may have one.
const OPTIONAL_OLD_SELF: &str = "oldSelf.hasValue()";

/// Evaluates every rule. Transition rules (immutability) apply only if `old` is given.
pub(super) fn check(
    schema: &Value,
    value: &Value,
    old: Option<&Value>,
    origin: &Origin,
) -> Result<(), Problems> {
    let Err(errors) = Validator::new().validate(schema, value, old) else {
        return Ok(());
    };
    let problems: Vec<Problem> = errors
        .as_slice()
        .iter()
        .filter(|error| !error.rule.contains(OPTIONAL_OLD_SELF))
        .map(|error| {
            let (cause, message) = if error.kind == ErrorKind::ValidationFailure {
                split_code(&error.message)
            } else {
                (&configuration::INVALID_VALUE, error.message.as_str())
            };
            Problem::new(
                cause,
                origin.file(),
                origin.line_of(&field_of(&error.field_path, message)),
                message,
            )
        })
        .collect();
    if problems.is_empty() {
        return Ok(());
    }
    Err(Problems(problems))
}

/// Returns the path at which to report a rule on several fields: the field that its message begins with, if
/// any.
fn field_of(path: &str, message: &str) -> String {
    let word = message.split([' ', ':']).next().unwrap_or_default();
    super::node::join(path, word)
}

/// Splits a rule's message into its leading error code and the text.
fn split_code(message: &str) -> (&'static tim_catalogue::Cause, &str) {
    let invalid = (&configuration::INVALID_VALUE, message);
    let Some((code, rest)) = message.split_once(' ') else {
        return invalid;
    };
    tim_catalogue::find(code).map_or(invalid, |cause| (cause, rest))
}
