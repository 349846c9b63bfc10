//! Keeps slots from a database server that does not flush its commits, and reports one.

use super::Databases;
use crate::health::{Component, Effect, HealthRegistry};
use tim_catalogue::Report;
use tim_catalogue::storage::COMMITS_NOT_FLUSHED;
use tim_core::id::DatabaseName;
use tim_store::{Database, StoreError};

impl Databases {
    /// Returns whether an administrator has accepted that a crash of a database's server loses commits.
    pub fn accepts_commit_loss(&self, name: &DatabaseName) -> bool {
        let dsn_file = self.agreement.dsn_files.lock().get(name).cloned();
        let marker = tim_config::commit_loss_file(name.as_str());
        dsn_file.is_some_and(|file| file.with_file_name(marker).exists())
    }
}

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

    /// It is only a note while the loss is accepted, or the database holds no slots.
    pub(super) async fn check(&self, databases: &Databases, database: &Database) -> Result<(), StoreError> {
        let name = database.name();
        match database.require_flush().await {
            Ok(()) => {
                self.registry.clear(&self.component);
            }
            Err(error @ StoreError::Unflushed { .. }) => {
                let serves = databases.map().databases().contains(&name);
                let report = if serves && !databases.accepts_commit_loss(name) {
                    error.report()
                } else {
                    Report::new(&COMMITS_NOT_FLUSHED, error.to_string())
                };
                self.registry.raise(self.component.clone(), Effect::Told, report);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Drop for DurabilityWatch<'_> {
    fn drop(&mut self) {
        self.registry.clear(&self.component);
    }
}
