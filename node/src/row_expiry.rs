//! Deletes expired tokens, blocks, reports and push registrations, and delivered webhook events.

use futures::TryFutureExt as _;
use std::sync::Arc;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::{Runtime, random};
use tim_store::expired_rows::{self, ExpiredRow};

/// The mean pause before the first pass, and between two passes.
const INTERVAL_MS: u64 = 300_000;

struct Expiry<'a>(&'a Runtime);

/// Runs until the process ends.
#[tim_macros::boxed]
pub(crate) async fn run(runtime: Arc<Runtime>) {
    let first = Duration::from_millis(random::jittered_ms(INTERVAL_MS));
    let schedule = Schedule::per_database(Duration::from_millis(INTERVAL_MS)).after(first);
    jobs::repeat(&runtime, &Expiry(&runtime), schedule).await;
}

impl Job for Expiry<'_> {
    fn kind(&self) -> Kind {
        Kind::RowExpiry
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.0.owns(Duty::TokenExpiry(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        expire(self.0, run)
    }
}

#[tim_macros::boxed]
async fn expire(runtime: &Runtime, run: &mut Run<'_>) -> Result<(), Stopped> {
    let database = run.store()?;
    let now_ms = runtime.databases.expiry_ms(database.name()).await?;
    loop {
        let position = run.resume().await?.unwrap_or_default();
        let page = expired_rows::find(&database, &position, now_ms).await?;
        let item = format!("a row of {}", position.table());
        run.batch(&item, &page.rows, ExpiredRow::slot, &|rows| {
            Box::pin(expired_rows::delete(&database, rows).map_err(|error| error.report()))
        })
        .await?;
        let Some(next) = page.next else { return Ok(()) };
        run.advance(&next);
        run.pace().await?;
    }
}
