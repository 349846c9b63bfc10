//! Makes partners compare their shared addresses after this node's start and after a rewind. Either host may
//! have missed or lost a revocation, which would otherwise wait for the hourly sync.

use crate::federation::Federation;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_core::feature::FeatureLevel;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::periodic::Periodic;
use tim_store::HOSTED_PAGE;
use tim_store::hosting_task::Work;

const POLL: Duration = Duration::from_secs(1);
/// The pause after a full page, which keeps the syncs at 100 a second.
const PAGE_PAUSE: Duration = Duration::from_millis(10 * HOSTED_PAGE as u64);

/// The rewind epoch and feature level of each database's last pass. A higher level stores more of a sync.
type Passes = BTreeMap<DatabaseName, (u64, FeatureLevel)>;

/// Never returns.
#[crate::boxed]
pub(in crate::federation) async fn run(federation: &Federation) {
    let runtime = &federation.runtime;
    Periodic::new(&runtime.health, "federation resync", POLL)
        .run_with((&**runtime, Passes::new()), |(runtime, passes), _| {
            queue_due(runtime, passes)
        })
        .await;
}

#[crate::boxed]
async fn queue_due(runtime: &Runtime, passes: &mut Passes) -> Result<(), Report> {
    let databases = &runtime.databases;
    let current = (databases.rewind_epoch(), databases.store().features().level());
    let mut result = Ok(());
    for name in databases.migrated() {
        let is_due = passes.get(&name) != Some(&current) && runtime.owns(Duty::Hosting(&name));
        if !is_due || databases.error_at(&name).is_some() {
            continue;
        }
        match queue_all(runtime, &name).await {
            Ok(()) => _ = passes.insert(name, current),
            Err(report) => result = Err(report),
        }
    }
    result
}

#[crate::boxed]
async fn queue_all(runtime: &Runtime, name: &DatabaseName) -> Result<(), Report> {
    let databases = &runtime.databases;
    let mut after = None;
    loop {
        let page = databases.hosted_addresses(name, after).await?;
        let is_last = page.len() < HOSTED_PAGE;
        for row in page {
            after = Some(row.cursor);
            // The directory's scan reports damaged rows.
            if let Ok(host) = row.item
                && (host.guest().is_some() || host.standby().is_some())
            {
                let task = Work::Sync.of(host.record.address);
                databases.queue_hosting_task(&task).await?;
            }
        }
        if is_last {
            return Ok(());
        }
        tokio::time::sleep(PAGE_PAUSE).await;
    }
}
