//! The job that gives each complete segment of a conversation its search filter.

use std::sync::Arc;
use std::time::Duration;
use tim_core::conversation::Entry;
use tim_core::duty::Duty;
use tim_core::feature::FeatureLevel;
use tim_core::id::{DatabaseName, Seq};
use tim_node_runtime::Runtime;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_node_runtime::session::Envelope;
use tim_store::job::KeyCursor;
use tim_store::{StoreError, search_filter};
use tim_wire::extension::Needle;

const INTERVAL: Duration = Duration::from_hours(1);
const PAGE_PAUSE: Duration = Duration::from_millis(50);
/// About the size of a filter.
const FILTER_BYTES: u64 = 4 << 10;

struct Filtering(Arc<Runtime>);

/// Runs until the process ends.
#[crate::boxed]
pub(crate) async fn run(runtime: Arc<Runtime>) {
    let schedule = Schedule::per_database(INTERVAL);
    jobs::repeat(&runtime, &Filtering(Arc::clone(&runtime)), schedule).await;
}

/// Returns the texts of a stored message or edit as a search compares them. History omits an unreadable one.
#[must_use]
pub fn folded_text(entry: &Entry) -> String {
    let message = Envelope::open(&entry.body)
        .ok()
        .and_then(|envelope| envelope.message().ok());
    message.map_or_else(String::new, |message| {
        Needle::texts(&message).map(Needle::fold).join(" ")
    })
}

impl Filtering {
    fn level(&self) -> FeatureLevel {
        self.0.databases.store().features().level()
    }
}

impl Job for Filtering {
    fn kind(&self) -> Kind {
        Kind::SearchFilters
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.level() >= search_filter::LEVEL && self.0.owns(Duty::SegmentIndex(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        scan(run)
    }
}

#[crate::boxed]
async fn scan(run: &mut Run<'_>) -> Result<(), Stopped> {
    loop {
        let after = KeyCursor::decode(&run.position().await?);
        let (logs, next) = search_filter::unfiltered_logs(&run.store()?, after).await?;
        for log in logs {
            build_filters(run, log).await?;
        }
        let Some(next) = next else { return Ok(()) };
        run.next_page(next.slot(), next.encode(), PAGE_PAUSE).await?;
    }
}

/// The position only rises, so that repeated edits cannot keep the job in one conversation.
#[crate::boxed]
async fn build_filters(run: &mut Run<'_>, log: KeyCursor) -> Result<(), Stopped> {
    let mut next = Some(Seq(0));
    while let Some(after) = next {
        run.admit(FILTER_BYTES).await?;
        next = match search_filter::build_next(&run.store()?, log, after, folded_text).await {
            Ok(built) => built,
            Err(error @ StoreError::DiskFull { .. }) => return Err(error.into()),
            Err(error) => {
                run.skip("a conversation", log.slot(), &error.report());
                None
            }
        };
        run.pace().await?;
    }
    Ok(())
}
