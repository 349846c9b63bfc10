//! Shrinks a failing history.

use crate::model::checker::{Checked, Violation};

/// The most runs that one failure is shrunk with.
const RUNS_MAX: usize = 80;

/// Removes ever smaller runs of steps, as long as the same rule is violated.
pub(crate) async fn shrink<Step: Clone>(
    mut history: Vec<Step>,
    mut violation: Violation,
    run: impl AsyncFn(&[Step]) -> Checked,
) -> (Vec<Step>, Violation) {
    let mut length = history.len() / 2;
    let mut end = history.len();
    let runs = std::env::var("TIM_TEST_MODEL_SHRINK_RUNS").map_or(RUNS_MAX, |runs| runs.parse().unwrap());
    for _ in 0..runs {
        if end == 0 {
            length /= 2;
            end = history.len();
        }
        if length == 0 {
            break;
        }
        let start = end.saturating_sub(length);
        let shorter = [&history[..start], &history[end..]].concat();
        match run(&shorter).await {
            Err(again) if again.rule == violation.rule => {
                history = shorter;
                violation = again;
            }
            _ => {}
        }
        end = start;
    }
    (history, violation)
}
