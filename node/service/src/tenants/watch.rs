//! One node counts the suspended relations, and reports them in its log and in a metric.

use super::Tenants;
use super::crossings::PAGE_ACCOUNTS_MAX;
use crate::error::Error;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::node::RELATIONS_SUSPENDED;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::AccountPosition;

/// The delay after a start, in which the node learns of the others.
const FIRST: Duration = Duration::from_secs(30);
/// The pause between two pages, which leaves the databases to clients.
const PAUSE: Duration = Duration::from_millis(100);
/// No crossing can be created, so the count is repeated only while it is not 0.
const RECOUNT_AFTER: Duration = Duration::from_hours(24);

/// The result of the last count, on the node that is responsible for it.
pub type CrossingCount = Arc<Mutex<Option<u64>>>;

struct Counting {
    tenants: Arc<Tenants>,
    count: CrossingCount,
}

/// Runs until the process ends.
#[crate::boxed]
pub async fn count_crossings(tenants: Arc<Tenants>, count: CrossingCount) {
    let job = Counting { tenants, count };
    let schedule = Schedule::per_cluster(RECOUNT_AFTER).after(FIRST);
    jobs::repeat(&job.tenants.runtime, &job, schedule).await;
}

impl Job for Counting {
    fn kind(&self) -> Kind {
        Kind::TenantCrossings
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        self.tenants.runtime.owns(Duty::TenantCrossings)
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.report(run)
    }

    fn handed_over(&self) {
        *self.count.lock() = None;
    }
}

impl Counting {
    #[crate::boxed]
    async fn report(&self, run: &mut Run<'_>) -> Result<(), Stopped> {
        if *self.count.lock() == Some(0) {
            return Ok(());
        }
        let found = self.count_all(run).await?;
        // A skipped account may have crossings.
        *self.count.lock() = (found > 0 || !run.has_skipped()).then_some(found);
        if found > 0 {
            let cause = &RELATIONS_SUSPENDED;
            let report = Report::new(cause, format!("relations between tenants: {found}"));
            tracing::warn!(code = cause.code, error.type = cause.name, "{report}");
        }
        Ok(())
    }

    /// The position includes the count so far.
    async fn count_all(&self, run: &mut Run<'_>) -> Result<u64, Stopped> {
        let databases = &self.tenants.runtime.databases;
        loop {
            let (slot, key, mut found): (_, _, u64) = run.resume().await?.unwrap_or_default();
            let page = databases
                .scan_accounts(AccountPosition { slot, key }, PAGE_ACCOUNTS_MAX)
                .await?;
            for scanned in &page {
                let AccountPosition { slot, key } = scanned.position;
                if let Some(account) = &scanned.id {
                    let count = self.tenants.count_crossings(account).await;
                    found += run
                        .item("an account", slot, count.map_err(Error::into_report))?
                        .unwrap_or(0);
                }
                run.advance(&(slot, key, found));
                run.pace_at(slot).await?;
            }
            let Some(last) = page.get(PAGE_ACCOUNTS_MAX - 1) else {
                return Ok(found);
            };
            run.reached(last.position.slot, PAUSE).await?;
        }
    }
}
