//! Trims the change journal of each database on one node.

use crate::layers::Layers;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tim_core::duty::Duty;
use tim_core::id::DatabaseName;
use tim_node_runtime::clock;
use tim_node_runtime::jobs::{self, Job, Kind, Pass, Run, Schedule, Stopped};
use tim_store::{JournalTrimmer, journal};

/// The pause before the first pass, and between two passes.
const FIRST: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_mins(1);

/// Runs until the process ends.
pub(crate) async fn run(node: Arc<Layers>) {
    let job = Trimming {
        node,
        trimmers: Mutex::default(),
    };
    let schedule = Schedule::per_database(INTERVAL).after(FIRST);
    jobs::repeat(&job.node, &job, schedule).await;
}

struct Trimming {
    node: Arc<Layers>,
    trimmers: Mutex<BTreeMap<DatabaseName, JournalTrimmer>>,
}

impl Job for Trimming {
    fn kind(&self) -> Kind {
        Kind::JournalTrimming
    }

    fn may_run(&self, database: &DatabaseName) -> bool {
        self.node.owns(Duty::JournalTrimming(database))
    }

    fn pass<'a>(&'a self, run: &'a mut Run<'_>) -> Pass<'a> {
        self.trim(run)
    }
}

impl Trimming {
    #[tim_macros::boxed]
    async fn trim(&self, run: &Run<'_>) -> Result<(), Stopped> {
        let database = run.store()?;
        let mut trimmer = self.trimmers.lock().remove(database.name()).unwrap_or_default();
        let trimmed = journal::trim(&database, &mut trimmer, clock::now()).await;
        self.trimmers.lock().insert(run.database(), trimmer);
        trimmed.map(drop).map_err(|error| error.report().into())
    }
}
