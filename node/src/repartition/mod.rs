//! Repartitions: driven by the leader of the control group, asked for and shown on every node.
//!
//! The pure coordinator (`tim_core::repartition`) decides what comes next; steps run at the databases
//! (`Store::run_step`); progress is kept by the control group, so that whoever leads next goes on.

mod driver;
#[cfg(debug_assertions)]
mod fail_point;
mod measurements;
mod planning;
mod preflight;
mod requests;
mod status;
mod steps;

pub(crate) use driver::{Driver, drive};
pub(crate) use measurements::Recorder;
pub(crate) use planning::{Operation, Request};
pub(crate) use requests::{cancel, estimate, start, update};
pub(crate) use status::Status;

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
