//! Reports a table that a crash would empty and a damaged conversation, and finds filtered tables.

use super::Databases;
use crate::health::{Component, Effect, HealthRegistry};
use std::collections::BTreeSet;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_store::{Database, StoreError, append, table_checks as tables};

/// Dropping it, as when the database is removed, clears its problems.
pub(super) struct TableWatch<'a> {
    registry: &'a HealthRegistry,
    component: Component,
    conversations: Component,
}

impl<'a> TableWatch<'a> {
    pub(super) fn new(registry: &'a HealthRegistry, name: &DatabaseName) -> Self {
        let component = Component::Tables(name.to_string());
        let conversations = Component::Conversations(name.to_string());
        Self {
            registry,
            component,
            conversations,
        }
    }

    pub(super) async fn check(&self, database: &Database) -> Result<(), StoreError> {
        let damage = append::recent_damage(database);
        self.registry
            .observe(self.conversations.clone(), Effect::Told, damage);
        match tables::check_durable(database).await {
            Ok(()) => {
                self.registry.clear(&self.component);
            }
            Err(error @ StoreError::UnsafeTable { .. }) => {
                self.registry
                    .raise(self.component.clone(), Effect::Told, error.report());
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Drop for TableWatch<'_> {
    fn drop(&mut self) {
        self.registry.clear(&self.component);
        self.registry.clear(&self.conversations);
    }
}

impl Databases {
    /// Fails if row-level security can hide rows in a database that serves a range.
    #[crate::boxed]
    pub async fn check_unfiltered(&self) -> Result<(), Report> {
        let map = self.map();
        let names = BTreeSet::from_iter(map.ranges().iter().map(|range| &range.database));
        for name in names {
            tables::check_unfiltered(&self.database(name)?)
                .await
                .map_err(|error| error.report())?;
        }
        Ok(())
    }
}
