//! Repartitions. The leader of the control group drives them, and any node accepts requests and reports
//! progress.
//!
//! The coordinator state machine (`tim_core::repartition`) chooses the next step, and `repartition::run_step`
//! runs it. The control group stores the progress, so that the next leader can continue.

pub(crate) mod abandoned;
mod coordinator;
mod copies;
mod driver;
mod durable;
mod erasures;
mod fail_point;
mod flush;
mod log;
mod measurements;
mod pacing;
mod planning;
mod preflight;
mod requests;
mod rewind;
mod space;
mod spans;
mod standbys;
mod status;
mod steps;
pub(crate) mod vacuum;

pub(crate) use copies::row_copies;
pub(crate) use driver::{Driver, drive};
pub(crate) use measurements::Recorders;
pub(crate) use planning::{Operation, Request};
pub(crate) use requests::{cancel, estimate, start, update};
pub(crate) use status::{cause_of, copied_percent, running_statuses, status_of};

use tim_core::control::Repartition;
use tim_core::repartition::Config;

/// Upper bound for a requested write pause limit. After 3 s any node aborts a cut-over as stalled.
const PAUSE_MS_MAX: u64 = 2_000;

/// Returns the coordinator's limits for a repartition.
pub(crate) fn limits(repartition: &Repartition) -> Config {
    let default = Config::default();
    let requested = repartition.options.max_pause_ms;
    Config {
        max_pause_ms: requested.map_or(default.max_pause_ms, |pause| pause.min(PAUSE_MS_MAX)),
        ..default
    }
}

/// Returns a move from `d0` to `d1` that is copying.
#[cfg(test)]
fn example(operation: &str) -> Repartition {
    use tim_core::id::{DatabaseName, Epoch, Slot, Term};
    use tim_core::repartition::{Direction, Kind, OperationId, Phase, Plan, Progress};
    let plan = Plan {
        operation: OperationId(operation.to_owned()),
        from: Slot(0),
        until: Slot(100),
        source: DatabaseName::new("d0").unwrap(),
        source_epoch: Epoch(1),
        target: DatabaseName::new("d1").unwrap(),
        target_epoch: Epoch(2),
        homes: tim_core::map::HomePlacement::PerDatabase,
        kind: Kind::Move,
        direction: Direction::OneWay,
    };
    Repartition {
        progress: Progress {
            phase: Phase::Copying,
            ..Progress::new(plan)
        },
        term: Term(3),
        cancel: false,
        started: 1,
        options: Default::default(),
        settings: Default::default(),
    }
}
