//! Makes partners compare their shared addresses after this node's start, and after a rewind of either. A
//! host may have missed or lost a revocation or a whole guest, which would otherwise wait for the hourly
//! sync.

use crate::federation::Federation;
use std::collections::BTreeMap;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::periodic::Periodic;
use tim_store::HOSTED_PAGE;
use tim_store::hosting_task::Work;
use tokio::time::Instant;

const POLL: Duration = Duration::from_secs(1);
/// The pause after a full page, which keeps the syncs at 100 a second.
const PAGE_PAUSE: Duration = Duration::from_millis(10 * HOSTED_PAGE as u64);

/// The shortest time between two passes that partners cause.
const PARTNER_PAUSE: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Passes {
    /// The rewind epoch and [`Self::partner_changes`] at each database's last pass.
    last: BTreeMap<DatabaseName, (u64, u64)>,
    partner_changes: u64,
    /// When that last changed.
    changed: Option<Instant>,
}

/// Never returns.
#[crate::boxed]
pub(in crate::federation) async fn run(federation: &Federation) {
    let runtime = &federation.runtime;
    Periodic::new(&runtime.health, "federation resync", POLL)
        .run_with((federation, Passes::default()), |(federation, passes), _| {
            queue_due(federation, passes)
        })
        .await;
}

#[crate::boxed]
async fn queue_due(federation: &Federation, passes: &mut Passes) -> Result<(), Report> {
    let runtime = &federation.runtime;
    let databases = &runtime.databases;
    let changes = federation.network.partner_changes();
    if changes != passes.partner_changes && passes.changed.is_none_or(|at| at.elapsed() >= PARTNER_PAUSE) {
        passes.partner_changes = changes;
        passes.changed = Some(Instant::now());
    }
    let current = (databases.rewind_epoch(), passes.partner_changes);
    let mut result = Ok(());
    for name in databases.migrated() {
        let is_due = passes.last.get(&name) != Some(&current) && runtime.owns(Duty::Hosting(&name));
        if !is_due || databases.error_at(&name).is_some() {
            continue;
        }
        match queue_all(runtime, &name).await {
            Ok(()) => _ = passes.last.insert(name, current),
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
