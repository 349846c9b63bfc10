//! Trims the change journal of each database on one node.

use crate::layers::Layers;
use std::collections::BTreeMap;
use std::sync::Arc;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::clock;
use tim_node_runtime::scans::{POLL, Schedule};
use tim_store::JournalTrimmer;

const INTERVAL_MS: u64 = 60_000;

/// Also tries a failing database, because its disk may be full.
pub(crate) async fn run(node: Arc<Layers>) {
    let mut schedule = Schedule::new(|name| Duty::JournalTrimming(name), INTERVAL_MS);
    let mut trimmers: BTreeMap<DatabaseName, JournalTrimmer> = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL).await;
        for name in schedule.due(&node) {
            let Ok(database) = node.databases.store().database(&name) else {
                continue;
            };
            let trimmer = trimmers.entry(name.clone()).or_default();
            let trimmed = Box::pin(database.trim_journal(trimmer, clock::now())).await;
            if let Err(error) = &trimmed {
                tracing::debug!(database = %name, %error, "failed to trim the change journal; retrying");
            }
            schedule.record(name, trimmed.is_ok());
        }
    }
}
