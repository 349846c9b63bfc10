//! Warns of a database server that does not flush its commits.

use crate::health::{Component, Effect, HealthRegistry};
use tim_catalogue::Report;
use tim_catalogue::storage::COMMITS_NOT_FLUSHED;
use tim_core::id::DatabaseName;
use tim_store::{Database, StoreError};

/// Dropping it, as when the database is removed, clears its warning.
pub(super) struct DurabilityWatch<'a> {
    registry: &'a HealthRegistry,
    component: Component,
}

impl<'a> DurabilityWatch<'a> {
    pub(super) fn new(registry: &'a HealthRegistry, name: &DatabaseName) -> Self {
        let component = Component::Durability(name.to_string());
        Self { registry, component }
    }

    pub(super) async fn check(&self, database: &Database) -> Result<(), StoreError> {
        if let Some(settings) = database.unsafe_flush_settings().await? {
            let observed = format!(
                "database {} can lose commits in a crash: {settings}",
                database.name()
            );
            let report = Report::new(&COMMITS_NOT_FLUSHED, observed);
            self.registry.raise(self.component.clone(), Effect::Told, report);
        } else {
            self.registry.clear(&self.component);
        }
        Ok(())
    }
}

impl Drop for DurabilityWatch<'_> {
    fn drop(&mut self) {
        self.registry.clear(&self.component);
    }
}
