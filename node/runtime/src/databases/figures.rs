//! Database statistics for `tim status`, polled in the background.

use super::Databases;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_store::StoreError;

/// Timeout of one statistic. A server that has to sum thousands of files leaves it unknown.
const FIGURE_LIMIT: Duration = Duration::from_secs(1);

const SIZE_INTERVAL: Duration = Duration::from_secs(60);

/// Statistics of a database. A field is `None` until its query has succeeded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Figures {
    pub size_bytes: Option<u64>,
    /// The schema version.
    pub schema: Option<u64>,
    /// The number of messages when this node opened the database.
    pub messages: Option<u64>,
}

/// Statistics by database.
#[derive(Debug, Default)]
pub(super) struct KnownFigures(RwLock<HashMap<DatabaseName, Figures>>);

impl KnownFigures {
    fn of(&self, name: &DatabaseName) -> Figures {
        self.0.read().get(name).copied().unwrap_or_default()
    }

    fn change(&self, name: &DatabaseName, change: impl FnOnce(&mut Figures)) {
        change(self.0.write().entry(name.clone()).or_default());
    }
}

impl Databases {
    /// Returns the latest statistics of a database.
    pub fn figures(&self, name: &DatabaseName) -> Figures {
        self.figures.of(name)
    }
}

/// Logs a failed query. It does not affect the database's health, which the probe reports.
fn told<T>(name: &DatabaseName, answer: Result<T, StoreError>) -> Option<T> {
    answer
        .inspect_err(|error| tracing::debug!(database = %name, %error, "a figure stays unknown"))
        .ok()
}

/// Reads the schema version of a migrated database.
pub(super) async fn learn_schema(databases: &Databases, name: &DatabaseName) {
    if let Ok(database) = databases.store.database(name) {
        let schema = told(name, database.schema_number(FIGURE_LIMIT).await);
        databases.figures.change(name, |figures| figures.schema = schema);
    }
}

/// Polls the statistics of an open database until it is closed.
pub(super) async fn follow(databases: Arc<Databases>, name: DatabaseName) {
    let known = &databases.figures;
    if let Ok(database) = databases.store.database(&name) {
        let messages = told(&name, database.message_count(FIGURE_LIMIT).await).flatten();
        known.change(&name, |figures| figures.messages = messages);
    }
    loop {
        let size_bytes = size(&databases, &name).await;
        known.change(&name, |figures| figures.size_bytes = size_bytes);
        tokio::time::sleep(SIZE_INTERVAL).await;
    }
}

async fn size(databases: &Databases, name: &DatabaseName) -> Option<u64> {
    if databases.trouble_at(name).is_some() {
        // Adds no load to an unhealthy database.
        return None;
    }
    let database = databases.store.database(name).ok()?;
    told(name, database.size_bytes(FIGURE_LIMIT).await)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statistics_start_unknown_and_change_independently() {
        let known = KnownFigures::default();
        let name = DatabaseName::new("d0").unwrap();
        assert_eq!(known.of(&name), Figures::default());
        known.change(&name, |figures| figures.schema = Some(1));
        known.change(&name, |figures| figures.size_bytes = Some(4_096));
        let expected = Figures {
            size_bytes: Some(4_096),
            schema: Some(1),
            messages: None,
        };
        assert_eq!(known.of(&name), expected);
    }
}
