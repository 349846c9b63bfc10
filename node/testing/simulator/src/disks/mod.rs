//! One repartition, and one fault of a database server that has a finite disk and flushes once a second.
//!
//! The cases are generated from their dimensions, and need no seed. They run `tim-core`'s coordinator and
//! control state, and its rules on flushes, space, abandoned copies and rewinds. The databases and their
//! steps are those of the chat's simulation. Clients write to them directly, which makes a case cheap.

mod case;
mod checker;
mod clients;
mod leader;
mod recovery;
mod server;
mod world;

pub use case::{Case, Course, Fault, Placement, Point, Side, Transaction};

use tim_core::repartition::Phase;

use crate::checker::Violation;

/// A planted bug. Some case must find each one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// A cleanup begins before the database that serves the range has flushed.
    DeleteBeforeFlush,
    /// The leader records an abandoned copy as deleted without deleting it.
    NoAbandonedCleanup,
    /// Only a database that serves a range itself gets a reserve.
    SharedDiskIgnored,
    /// A reverse copy gets no reserve.
    ReverseCopyWithoutReserve,
    /// The coordinator notices a full disk only through its own steps.
    RefusedMessagesIgnored,
    /// A deletion leaves no change record.
    DeletionNotRecorded,
    /// A drain deletes rows without waiting for a batch of the scan that has read them.
    DeletionOvertakesBatch,
    /// The leader leaves the reserve that a coordinator could not release.
    ReserveLeftBehind,
}

/// The result of a case.
#[derive(Debug)]
pub struct Report {
    pub violations: Vec<Violation>,
    /// The repartition's last phase.
    pub phase: Phase,
}

/// Runs a case.
#[must_use]
pub fn run(case: &Case, bug: Option<Bug>) -> Report {
    let mut world = world::World::new(case.clone(), bug);
    world.run();
    world.into_report()
}
