//! The settings whose values are refused or fail.

use tim_node_runtime::health::HealthRegistry;
use tim_status::Input;

pub(super) fn problems(health: &HealthRegistry) -> Vec<Input> {
    let inputs = health.input_problems().into_iter().map(|problem| Input {
        setting: problem.setting,
        code: problem.report.cause().code.to_owned(),
        cause: problem.report.observed().to_owned(),
        previous_in_use: problem.previous_in_use,
    });
    inputs.collect()
}
