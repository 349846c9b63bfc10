//! Runs the online migrations of every database in the background, once the node serves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{Job, Kind, Pass, Run, Stopped};
use tim_store::figures;
use tim_store::migration::online::{self, Event, Pace, STEPS};
use tim_telemetry::{attribute, counter, gauge, names};
use tokio::task::{AbortHandle, JoinSet};

/// Wait after a failure other than a timeout, such as an outage, a full disk or a missing privilege.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// The size of a database without data, at most.
const EMPTY_BYTES: u64 = 32 << 20;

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
    Run::new(&runtime, &Migration(&runtime), name, &[])
        .finish(RETRY_INTERVAL)
        .await;
}

/// Its lease and its position are in `tim_online_migration`.
struct Migration<'a>(&'a Runtime);

impl Job for Migration<'_> {
    fn kind(&self) -> Kind {
        Kind::OnlineMigration
    }

    fn may_run(&self, _: &DatabaseName) -> bool {
        true
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        migrate(self.0, run)
    }
}

#[tim_macros::boxed]
async fn migrate(runtime: &Runtime, run: &Run<'_>) -> Result<(), Stopped> {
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
    admit(runtime, run).await?;
    // An index is built by one statement, so the reserve is renewed beside it.
    let renewal = async {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            if let Err(stopped) = admit(runtime, run).await {
                return stopped;
            }
        }
    };
    let result = tokio::select! {
        stopped = renewal => return Err(stopped),
        result = online::migrate(&database, STEPS, Pace::default(), &observe) => result,
    };
    let Err(error) = result else {
        return Ok(());
    };
    tracing::warn!(code = error.cause().code, database = %name, "online migration failed and will be retried: {error}");
    // Longer than the runner's wait, because a failed index build begins again.
    tokio::time::sleep(RETRY_INTERVAL).await;
    Err(error.report().into())
}

/// Admits the steps that are due as bulk work. An error of the database is left to the migration.
#[tim_macros::boxed]
async fn admit(runtime: &Runtime, run: &Run<'_>) -> Result<(), Stopped> {
    let database = run.store()?;
    let level = runtime.databases.store().features().level();
    for step in STEPS {
        if step.level <= level && matches!(online::is_migrated(&database, step).await, Ok(false)) {
            let size = figures::size_bytes(&database, RENEWAL_INTERVAL).await;
            return run.admit(size.unwrap_or(0).saturating_sub(EMPTY_BYTES)).await;
        }
    }
    Ok(())
}
