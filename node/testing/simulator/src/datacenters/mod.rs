//! Two to five data centres that replicate conversations, in virtual time.
//!
//! The merge rules, the cursor translation, baselines, account scrubbing, the shipper and the sweep are those
//! of `tim-core`. Databases, links and clients are models. Clients move and resend while links lose messages
//! or are cut, gateways crash, clocks jump, databases are restored or lost, a data centre joins, retention
//! runs and an account is deleted.
//!
//! The checker verifies invariants D1 to D6 in each run; its module lists their exceptions. [`targets`]
//! measures latencies.

mod checker;
mod clients;
mod database;
mod encryption;
mod faults;
mod gateway;
pub(crate) mod log;
mod maintenance;
mod repair;
pub mod targets;
mod world;

use crate::checker::Violation;
use crate::options::Options;

/// The result of one seed.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Empty if all invariants held.
    pub violations: Vec<Violation>,
    /// Equal for equal seeds and options.
    pub trace_hash: u64,
    /// Simulation steps.
    pub events: u64,
    pub coverage: Coverage,
}

/// How often runs have reached each situation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Coverage {
    /// Events created by clients.
    pub created: u64,
    /// Events created while a link of their data centre was cut.
    pub created_while_cut: u64,
    /// Foreign events stored.
    pub merged: u64,
    /// Foreign events that repeated a stored message.
    pub twins: u64,
    /// Foreign edits and reactions stored with their content.
    pub annotations: u64,
    /// Messages stored at their origin in an encrypted conversation.
    pub encrypted: u64,
    /// Submissions refused for their key epoch.
    pub stale_epochs: u64,
    /// Shipments answered with `Missing`.
    pub missing: u64,
    /// Baseline parts that changed the receiver.
    pub baselines: u64,
    /// Conversations whose registers the sweep has sent.
    pub repairs: u64,
    /// Cursors advanced by another data centre.
    pub cursors: u64,
    /// Entries deleted by retention.
    pub expired: u64,
    /// Deleted founders that were replaced.
    pub successions: u64,
    /// Data centres that joined.
    pub joins: u64,
    /// Databases restored from a backup.
    pub restores: u64,
    /// Data centres lost.
    pub losses: u64,
}

impl Coverage {
    /// Returns the counts with their names.
    #[must_use]
    pub fn counts(self) -> [(&'static str, u64); 16] {
        [
            ("events created", self.created),
            ("created during a cut", self.created_while_cut),
            ("merged", self.merged),
            ("twins", self.twins),
            ("edits and reactions merged", self.annotations),
            ("encrypted messages", self.encrypted),
            ("stale key epochs", self.stale_epochs),
            ("missing dependencies", self.missing),
            ("baseline parts", self.baselines),
            ("register repairs", self.repairs),
            ("cursors moved", self.cursors),
            ("entries expired", self.expired),
            ("founders replaced", self.successions),
            ("joins", self.joins),
            ("restores", self.restores),
            ("losses", self.losses),
        ]
    }
}

/// Runs one seed: 10 virtual seconds of faults, and then until the data centres agree. Ignores
/// [`Options::minutes`].
#[must_use]
pub fn run(options: &Options) -> Report {
    world::World::with_faults(options).run()
}
