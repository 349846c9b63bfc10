//! Keeps an import within the databases' capacities, because it writes faster than databases can be added.
//!
//! The importing node samples the databases itself, so the limit holds however late the operator is.

use crate::error::Error;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tim_catalogue::storage::IMPORT_AWAITS_CAPACITY;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_store::Priority;
use tim_store::sample::{self, Periods};
use tokio::time::Instant;

/// The fraction of a capacity at which imports wait. The operator acts well below it.
const LIMIT: f64 = 0.95;
/// The part of the smallest room that may be imported before the next sample. Rows are larger than their
/// records, and other nodes may import too.
const ALLOWED_ROOM: f64 = 0.125;
/// The same as a part of the capacity, if that is more. It limits the number of samples near the limit.
const ALLOWED_CAPACITY: f64 = 0.002;
/// How long a sample is used, and capacities that the operator has not repeated.
const TTL: Duration = Duration::from_mins(10);
/// While imports wait, the pause after a sample is this multiple of its duration, within the limits below.
const PAUSE_FACTOR: u32 = 10;
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_mins(5);

/// The room that the databases have for imports.
#[derive(Debug, Clone, Default)]
pub struct Capacities {
    /// The capacity of each database that has one, by its name.
    pub bytes: BTreeMap<String, u64>,
    /// The sources of unfinished repartitions. They keep the rows that have moved until their cleanup.
    pub sources: BTreeSet<DatabaseName>,
}

#[derive(Debug, Default)]
pub(super) struct Gate {
    /// With their expiry.
    capacities: parking_lot::Mutex<Option<(Capacities, Instant)>>,
    /// Locked during a sample, so that the other batches wait for it.
    measured: tokio::sync::Mutex<Measured>,
}

#[derive(Debug, Default)]
struct Measured {
    sizes: BTreeMap<DatabaseName, f64>,
    /// The version of the map that `sizes` belongs to.
    map_version: u64,
    /// What has moved out of each source, and awaits its cleanup.
    moved: BTreeMap<DatabaseName, f64>,
    /// The bytes of the batches since the sample.
    admitted: u64,
    /// When the sample ended, and the pause after it.
    taken: Option<(Instant, Duration)>,
}

impl Measured {
    /// Returns the bytes that may be imported after the sample, or the database that is too full.
    fn allowance(&self, capacities: &Capacities) -> Result<f64, &DatabaseName> {
        let mut allowance = f64::INFINITY;
        for (name, size) in &self.sizes {
            let Some(capacity) = capacities.bytes.get(name.as_str()).map(|bytes| *bytes as f64) else {
                continue;
            };
            let moved = self.moved.get(name).copied().unwrap_or(0.0);
            let room = LIMIT * capacity - size - moved;
            if room <= 0.0 {
                return Err(name);
            }
            allowance = allowance.min(f64::max(ALLOWED_ROOM * room, ALLOWED_CAPACITY * capacity));
        }
        Ok(allowance)
    }

    fn is_outdated(&self, capacities: &Capacities) -> bool {
        let Some((time, pause)) = self.taken else {
            return true;
        };
        match self.allowance(capacities) {
            _ if self.sizes.is_empty() => time.elapsed() >= pause,
            Ok(allowance) => self.admitted as f64 >= allowance || time.elapsed() >= TTL,
            Err(_) => time.elapsed() >= pause,
        }
    }

    fn record(&mut self, sizes: BTreeMap<DatabaseName, f64>, map_version: u64, capacities: &Capacities) {
        self.moved.retain(|name, _| capacities.sources.contains(name));
        if map_version != self.map_version {
            for name in &capacities.sources {
                let [before, after] = [&self.sizes, &sizes].map(|all| all.get(name).copied().unwrap_or(0.0));
                *self.moved.entry(name.clone()).or_default() += (before - after).max(0.0);
            }
        }
        self.sizes = sizes;
        self.map_version = map_version;
    }

    /// Keeps the earlier sizes if the sample fails, because a database that is down fails only the records
    /// that need it.
    async fn refresh(&mut self, runtime: &Runtime, capacities: &Capacities) {
        let began = Instant::now();
        let map = runtime.databases.map();
        let periods = Periods {
            recent_from_ns: i64::MAX,
            expiring_until_ns: 0,
        };
        let sampling = sample::take(runtime.databases.store(), &map, periods);
        match Priority::Repair.scope(sampling).await {
            // After a cutover, a cleanup may have deleted rows before they were counted.
            Ok(_) if runtime.databases.map().ranges() != map.ranges() => {}
            Ok(sample) => self.record(sample.bytes_by_database(&map), map.version(), capacities),
            Err(error) => tracing::debug!(%error, "an import could not sample the databases"),
        }
        self.admitted = 0;
        let pause = (began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX);
        self.taken = Some((Instant::now(), pause));
    }
}

impl Gate {
    pub(super) fn set_capacities(&self, capacities: Capacities) {
        *self.capacities.lock() = (!capacities.bytes.is_empty()).then(|| (capacities, Instant::now() + TTL));
    }

    /// Admits a batch of `bytes`, unless a database is too close to its capacity.
    #[crate::boxed]
    pub(super) async fn admit(&self, runtime: &Runtime, bytes: u64) -> Result<(), Error> {
        let known = self.capacities.lock().clone();
        let Some((capacities, _)) = known.filter(|(_, expiry)| Instant::now() < *expiry) else {
            return Ok(());
        };
        let mut measured = self.measured.lock().await;
        if measured.is_outdated(&capacities) {
            measured.refresh(runtime, &capacities).await;
        }
        if let Err(name) = measured.allowance(&capacities) {
            let detail = format!(
                "database {name} has reached {:.0} % of its capacity",
                100.0 * LIMIT
            );
            return Err(Error::Unavailable(&IMPORT_AWAITS_CAPACITY, detail));
        }
        measured.admitted = measured.admitted.saturating_add(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_rows_give_no_room_before_their_cleanup() {
        let name = DatabaseName::new("d0").unwrap();
        let mut capacities = Capacities {
            bytes: BTreeMap::from([("d0".to_owned(), 1_000)]),
            sources: BTreeSet::from([name.clone()]),
        };
        let mut measured = Measured::default();
        for (size, map_version) in [(960.0, 1), (480.0, 2), (480.0, 2)] {
            measured.record(BTreeMap::from([(name.clone(), size)]), map_version, &capacities);
            assert_eq!(measured.allowance(&capacities), Err(&name));
        }
        capacities.sources.clear();
        measured.record(BTreeMap::from([(name, 480.0)]), 2, &capacities);
        assert!((50.0..60.0).contains(&measured.allowance(&capacities).unwrap()));
    }
}
