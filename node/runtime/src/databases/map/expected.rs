//! Decides whether an empty database is new, or should hold data. Nodes create their tables only in a new
//! one.

use super::{assemble, is_founded, read_fences};
use crate::databases::Databases;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_core::control::ControlState;
use tim_core::id::DatabaseName;
use tim_core::repartition::Phase;
use tim_store::{Database, StoreError, migration};

/// How often, and how many times, the other databases are checked before an empty one is read again.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
const POLLS_MAX: usize = 200;

/// What the control group says about the databases, and which were found empty.
#[derive(Debug, Default)]
pub(in crate::databases) struct Expected {
    in_map: Mutex<BTreeSet<DatabaseName>>,
    moving: Mutex<BTreeSet<DatabaseName>>,
    empty: Mutex<BTreeSet<DatabaseName>>,
}

/// Returns the databases whose rows the running repartitions need. A lost target can be replaced after a
/// cancellation.
fn moving(state: &ControlState) -> BTreeSet<DatabaseName> {
    let mut running = state.running();
    running.retain(|held| {
        let phase = &held.progress.phase;
        !(matches!(phase, Phase::Undoing(_)) || held.cancel && phase.can_cancel())
    });
    let plans = running.iter().map(|held| &held.progress.plan);
    plans
        .flat_map(|plan| [plan.source.clone(), plan.target.clone()])
        .collect()
}

impl Databases {
    /// Records which databases hold data according to the control group.
    pub fn expect_data(&self, state: &ControlState) {
        let ranges = state.map.iter().flat_map(|map| map.ranges());
        *self.expected.in_map.lock() = ranges.map(|range| range.database.clone()).collect();
        *self.expected.moving.lock() = moving(state);
    }

    pub(in crate::databases) fn is_in_map(&self, name: &DatabaseName) -> bool {
        match self.known_map() {
            Some(map) => map.ranges_of(name).next().is_some(),
            None => self.expected.in_map.lock().contains(name),
        }
    }

    /// Returns whether a database holds a range, or rows of a running repartition.
    pub(in crate::databases) fn should_hold_data(&self, name: &DatabaseName) -> bool {
        self.is_in_map(name) || self.expected.moving.lock().contains(name)
    }

    /// Returns `true` if an empty database is new, and `false` while that depends on a database that is
    /// unavailable.
    ///
    /// # Errors
    /// [`StoreError::Empty`] if it should hold data, and [`StoreError::HeldData`] if all are empty but should
    /// not be.
    #[crate::boxed]
    pub(in crate::databases) async fn is_new(&self, database: &Database) -> Result<bool, StoreError> {
        self.expected.empty.lock().insert(database.name().clone());
        for _ in 0..POLLS_MAX {
            if self.should_hold_data(database.name()) {
                return Err(migration::empty(database, "is empty, but should hold a range"));
            }
            let is_known =
                |name: &DatabaseName| self.is_open(name) || self.expected.empty.lock().contains(name);
            // The map of a node that has been down may be outdated, so the fences decide where they can.
            if self.declared().iter().all(is_known) {
                return self.is_new_by_fences(database).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(self.known_map().is_some())
    }

    async fn is_new_by_fences(&self, database: &Database) -> Result<bool, StoreError> {
        let mut others = self.declared();
        others.retain(|name| name != database.name() && self.is_open(name));
        if others.is_empty() {
            // The nodes would found a cluster.
            if let Some(held_data) = self.held_data.get().filter(|_| self.known_map().is_none()) {
                held_data.check_new(database)?;
            }
            return Ok(true);
        }
        let seen = read_fences(&self.store, &[]).await;
        let Err(slot) = assemble(&seen.fences) else {
            return Ok(true);
        };
        let map = self.known_map();
        if others.iter().any(|name| seen.is_silent(name)) {
            return Ok(map.is_some());
        }
        let is_explained = map.is_some_and(|map| seen.is_silent(&map.range_of(slot).database));
        if !is_explained && (self.has_held_data() || is_founded(&self.store, &seen).await?) {
            Err(migration::empty(
                database,
                &format!("is empty, and no other database holds slot {slot}"),
            ))
        } else {
            Ok(true)
        }
    }
}
