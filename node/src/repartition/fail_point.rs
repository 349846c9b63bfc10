//! Lets a process test crash the coordinator, or cause a fault, in a phase that lasts only milliseconds.

use std::path::Path;
use std::time::Duration;
use tim_core::repartition::{Done, Event, Phase};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Never returns if `event` completes some work and the directory in `TIM_TEST_FAIL_POINTS` has a file named
/// after `phase`. Between moving the source and opening the target, the name ends in ` moved`.
///
/// The file is renamed to this process's id, so that it triggers once and the test knows which process to
/// kill. A file whose name has the prefix `pause ` is renamed to `paused` instead, and this returns once the
/// test has removed it.
pub(super) async fn hold(phase: &Phase, event: &Event) {
    let Some(directory) = std::env::var_os("TIM_TEST_FAIL_POINTS") else {
        return;
    };
    let name = match event {
        Event::StepDone {
            result: Ok(Done::Moved(true)),
            ..
        } => format!("{phase:?} moved"),
        Event::StepDone { result: Ok(_), .. } | Event::Published => format!("{phase:?}"),
        _ => return,
    };
    let directory = Path::new(&directory);
    let paused = directory.join("paused");
    let is_waiting = matches!(
        event,
        Event::StepDone {
            result: Ok(Done::Cleaned { finished: false }),
            ..
        }
    );
    if !is_waiting && std::fs::rename(directory.join(format!("pause {name}")), &paused).is_ok() {
        while paused.exists() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    if std::fs::rename(
        directory.join(name),
        directory.join(std::process::id().to_string()),
    )
    .is_ok()
    {
        std::future::pending::<()>().await;
    }
}
