//! Runs the online migrations of every database in the background, once the node serves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{Job, Kind, Pass, Run, Stopped};
use tim_store::migration::online::{self, Event, Pace, STEPS};
use tim_telemetry::{attribute, counter, gauge, names};
use tokio::task::{AbortHandle, JoinSet};

/// Wait after a failure other than a timeout, such as an outage, a full disk or a missing privilege.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// Runs until the process ends.
pub(crate) async fn run(runtime: Arc<Runtime>) {
    let mut members = runtime.members.clone();
    let _ = members
        .wait_for(|members| members.view().contains(&runtime.name))
        .await;
    let mut opened = runtime.databases.opened();
    let mut begun = BTreeMap::<DatabaseName, AbortHandle>::new();
    let mut tasks = JoinSet::new();
    loop {
        let open = opened.borrow_and_update().clone();
        for (_, task) in begun.extract_if(.., |name, _| !open.contains(name)) {
            task.abort();
        }
        while tasks.try_join_next().is_some() {}
        for name in open {
            begun
                .entry(name.clone())
                .or_insert_with(|| tasks.spawn(complete(Arc::clone(&runtime), name)));
        }
        if opened.changed().await.is_err() {
            return;
        }
    }
}

async fn complete(runtime: Arc<Runtime>, name: DatabaseName) {
    Run::new(&runtime, &Migration, name, &[])
        .finish(RETRY_INTERVAL)
        .await;
}

/// Its lease and its position are in `tim_online_migration`.
struct Migration;

impl Job for Migration {
    fn kind(&self) -> Kind {
        Kind::OnlineMigration
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        true
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        migrate(run)
    }
}

#[tim_macros::boxed]
async fn migrate(run: &Run<'_>) -> Result<(), Stopped> {
    let name = run.database();
    let database = run.store()?;
    let pending = gauge(&names::MIGRATION_PENDING);
    let rows = counter(&names::MIGRATION_ROWS);
    let labels = [attribute(&names::DATABASE_NAME, name.as_str().to_owned())];
    let observe = |event| match event {
        Event::Pending(steps) => pending.record(steps as f64, &labels),
        Event::Updated(updated) => rows.add(updated, &labels),
        Event::Retrying => {}
    };
    // The series starts at 0, so that the first batch shows as an increase.
    observe(Event::Updated(0));
    observe(Event::Pending(STEPS.len()));
    let Err(error) = online::migrate(&database, STEPS, Pace::default(), &observe).await else {
        return Ok(());
    };
    tracing::warn!(code = error.cause().code, database = %name, "online migration failed and will be retried: {error}");
    // Longer than the runner's wait, because a failed index build begins again.
    tokio::time::sleep(RETRY_INTERVAL).await;
    Err(error.report().into())
}
