//! Exports how many accounts are blocked because their name was created twice.

use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_node_runtime::Runtime;
use tim_node_runtime::periodic::Periodic;
use tim_telemetry::{gauge, names};

const INTERVAL: Duration = Duration::from_secs(10);

/// Exports the count periodically. Each database is counted by one node.
#[crate::boxed]
pub(crate) async fn run(runtime: &Runtime) {
    Periodic::new(&runtime.health, "duplicate accounts", INTERVAL)
        .run(|| count(runtime))
        .await;
}

/// The last value stays while a database is unavailable.
async fn count(runtime: &Runtime) -> Result<(), Report> {
    let mut total = 0;
    for database in runtime.databases.map().databases() {
        if runtime.owns(Duty::DuplicateCount(database)) {
            total += runtime.databases.duplicate_accounts(database).await?;
        }
    }
    gauge(&names::BORDER_ACCOUNT_DUPLICATES).record(total as f64, &[]);
    Ok(())
}
