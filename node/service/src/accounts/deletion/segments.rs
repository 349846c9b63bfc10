//! The job that indexes the complete segments of conversations' logs, so that a deletion reads only those
//! that name its account.

use std::sync::Arc;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::job::KeyCursor;
use tim_store::segment;

/// The pause before the first pass, which lets a rolling update end, and between two passes.
const FIRST: Duration = Duration::from_mins(10);
const INTERVAL: Duration = Duration::from_hours(1);
const PAGE_PAUSE: Duration = Duration::from_millis(100);
/// About the size of the rows that index one segment.
const SEGMENT_BYTES: u64 = 1 << 10;

struct Indexing(Arc<Runtime>);

/// Runs until the process ends.
#[crate::boxed]
pub async fn run(runtime: Arc<Runtime>) {
    let schedule = Schedule::per_database(INTERVAL).after(FIRST);
    jobs::repeat(&runtime, &Indexing(Arc::clone(&runtime)), schedule).await;
}

impl Job for Indexing {
    fn kind(&self) -> Kind {
        Kind::SegmentIndex
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.0.owns(Duty::SegmentIndex(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        scan(run)
    }
}

#[crate::boxed]
async fn scan(run: &mut Run<'_>) -> Result<(), Stopped> {
    loop {
        let after = KeyCursor::decode(&run.position().await?);
        let page = segment::unindexed_logs(&run.store()?, after).await;
        let (mut logs, next) = page.map_err(|error| error.report())?;
        while let Some(log) = logs.pop() {
            run.admit(SEGMENT_BYTES).await?;
            match segment::index(&run.store()?, log).await {
                Ok(true) => logs.push(log),
                Ok(false) => {}
                Err(error) => run.skip("a conversation", log.slot(), &error.report()),
            }
            run.pace().await?;
        }
        let Some(next) = next else { return Ok(()) };
        run.next_page(next.slot(), next.encode(), PAGE_PAUSE).await?;
    }
}
