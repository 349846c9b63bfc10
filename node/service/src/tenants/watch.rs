//! The background work of tenants. One node counts the suspended relations, and reports them in its log and in a metric.

use super::Tenants;
use crate::error::Error;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::RELATIONS_SUSPENDED;
use tim_core::duty::Duty;
use tim_store::AccountPosition;
use tokio::time::{Instant, sleep};

/// Also the delay after a start, in which the node learns of the others.
const POLL: Duration = Duration::from_secs(30);
/// The pause between two pages, which leaves the databases to clients.
const PAUSE: Duration = Duration::from_millis(100);
/// No crossing can be created, so the count is repeated only while it is not 0.
const RECOUNT_AFTER: Duration = Duration::from_hours(24);

/// The result of the last count, on the node that is responsible for it.
pub type CrossingCount = Arc<Mutex<Option<u64>>>;

/// Follows changes of tenants and counts crossings, until the process ends.
#[crate::boxed]
pub async fn watch(tenants: Arc<Tenants>, count: CrossingCount) {
    tokio::select! {
        () = tenants.runtime.follow_tenant_changes() => {}
        () = report(&tenants, &count) => {}
    }
}

async fn report(tenants: &Tenants, count: &CrossingCount) {
    let mut due = Some(Instant::now());
    loop {
        sleep(POLL).await;
        if !tenants.runtime.owns(Duty::TenantCrossings) {
            *count.lock() = None;
            due = Some(Instant::now());
        } else if due.is_some_and(|due| due <= Instant::now()) {
            // Database errors are reported where they occur.
            let Ok(Some(found)) = count_all(tenants).await else {
                continue;
            };
            *count.lock() = Some(found);
            due = (found > 0).then(|| Instant::now() + RECOUNT_AFTER);
            if found > 0 {
                let cause = &RELATIONS_SUSPENDED;
                let report = Report::new(cause, format!("relations between tenants: {found}"));
                tracing::warn!(code = cause.code, error.type = cause.name, "{report}");
            }
        }
    }
}

/// Returns `None` if another node has become responsible.
async fn count_all(tenants: &Tenants) -> Result<Option<u64>, Error> {
    let (mut after, mut found) = (AccountPosition::default(), 0);
    while tenants.runtime.owns(Duty::TenantCrossings) {
        let (crossings, next) = tenants.crossings(after).await?;
        found += crossings.len() as u64;
        let Some(next) = next else { return Ok(Some(found)) };
        after = next;
        sleep(PAUSE).await;
    }
    Ok(None)
}
