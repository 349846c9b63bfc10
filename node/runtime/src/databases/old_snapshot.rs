//! Reports a snapshot that has been open in a database for too long.

use crate::health::{Component, Effect, HealthRegistry};
use std::time::Duration;
use tim_catalogue::{Report, storage};
use tim_core::id::DatabaseName;
use tim_store::old_snapshot::{self, OpenSnapshot};
use tim_store::{Database, StoreError};

const AGE_MAX: Duration = Duration::from_secs(30 * 60);

/// Dropping it, as when the database is removed, clears its problem.
pub(super) struct SnapshotWatch<'a> {
    registry: &'a HealthRegistry,
    name: &'a DatabaseName,
    oldest: Option<OpenSnapshot>,
}

impl<'a> SnapshotWatch<'a> {
    pub(super) fn new(registry: &'a HealthRegistry, name: &'a DatabaseName) -> Self {
        Self {
            registry,
            name,
            oldest: None,
        }
    }

    /// Returns the age of the oldest snapshot, or zero.
    pub(super) async fn check(&mut self, database: &Database) -> Result<Duration, StoreError> {
        self.oldest = old_snapshot::find(database, self.oldest.as_ref()).await?;
        let oldest = self.oldest.as_ref();
        self.report(oldest.map(|oldest| (oldest.age, oldest.pid, oldest.application.as_str())));
        Ok(oldest.map_or(Duration::ZERO, |oldest| oldest.age))
    }

    fn report(&self, oldest: Option<(Duration, i32, &str)>) {
        let component = Component::Snapshot(self.name.to_string());
        let Some((_, pid, application)) = oldest.filter(|(age, ..)| *age > AGE_MAX) else {
            self.registry.clear(&component);
            return;
        };
        let observed = format!(
            "database {}: server process {pid} of the application {application:?} has held a snapshot for more than {} minutes",
            self.name,
            AGE_MAX.as_secs() / 60
        );
        self.registry.raise(
            component,
            Effect::Told,
            Report::new(&storage::OLD_SNAPSHOT, observed),
        );
    }
}

impl Drop for SnapshotWatch<'_> {
    fn drop(&mut self) {
        self.report(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_old_snapshot_is_named_and_the_node_stays_ready() {
        let registry = HealthRegistry::default();
        let name = DatabaseName::new("d0").unwrap();
        let watch = SnapshotWatch::new(&registry, &name);
        watch.report(Some((AGE_MAX, 4711, "pg_dump")));
        assert!(registry.reports().is_empty());
        watch.report(Some((AGE_MAX * 2, 4711, "pg_dump")));
        let shown = format!("{:?}", registry.reports());
        assert!(
            shown.contains("4711") && shown.contains("pg_dump") && registry.is_ready(),
            "{shown}"
        );
        drop(watch);
        assert!(registry.reports().is_empty());
    }
}
