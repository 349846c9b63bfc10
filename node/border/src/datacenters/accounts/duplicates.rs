//! Exports how many accounts are blocked because their name was created twice.

use std::time::Duration;
use tim_core::duty::Duty;
use tim_node_runtime::Runtime;
use tim_telemetry::{gauge, names};

const INTERVAL: Duration = Duration::from_secs(10);

/// Exports the count periodically. Each database is counted by one node.
#[crate::boxed]
pub(super) async fn run(runtime: &Runtime) {
    let duplicates = gauge(&names::BORDER_ACCOUNT_DUPLICATES);
    loop {
        let map = runtime.databases.map();
        let mut total = Some(0);
        for database in map.databases() {
            if runtime.owns(Duty::DuplicateCount(database)) {
                let count = runtime.databases.duplicate_accounts(database).await.ok();
                total = total.zip(count).map(|(total, count)| total + count);
            }
        }
        // The last value stays while a database is unavailable.
        if let Some(total) = total {
            duplicates.record(total as f64, &[]);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
