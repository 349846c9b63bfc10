//! The verifications that a node runs for the operator, one at a time. Their results are kept only in memory.

use crate::place::Place;
use crate::verify::verify;
use futures::FutureExt as _;
use std::collections::VecDeque;
use tim_catalogue::{Report, command_line, storage};
use tim_store::Store;
use tokio::task::JoinHandle;

const RESULTS_MAX: usize = 64;

/// The state of a verification.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verification {
    /// It runs, or waits for another one.
    Unfinished,
    Finished(Result<(), Report>),
}

/// The backup's name, and the verification's ID.
type Key = (String, String);

#[derive(Default)]
pub(crate) struct Verifications {
    running: Option<(Key, JoinHandle<Result<(), Report>>)>,
    /// Newest first.
    results: VecDeque<(Key, Result<(), Report>)>,
}

impl Verifications {
    /// Starts a verification unless it is known. It replaces a running one of the same backup.
    pub(crate) fn poll(&mut self, key: Key, place: Place, store: &Store) -> Verification {
        if let Some((ended, task)) = &mut self.running
            && let Some(joined) = task.now_or_never()
        {
            let result =
                joined.unwrap_or_else(|error| Err(Report::new(&command_line::UNEXPECTED, error.to_string())));
            self.results.push_front((ended.clone(), result));
            self.results.truncate(RESULTS_MAX);
            self.running = None;
        }
        if let Some((_, result)) = self.results.iter().find(|(ended, _)| *ended == key) {
            return Verification::Finished(result.clone());
        }
        if self.running.as_ref().is_some_and(|(running, _)| *running != key) {
            self.stop(&key.0);
        }
        self.running
            .get_or_insert_with(|| (key, tokio::spawn(run(place, store.clone()))));
        Verification::Unfinished
    }

    pub(crate) fn stop(&mut self, name: &str) {
        if let Some((_, task)) = self.running.take_if(|(key, _)| key.0 == name) {
            task.abort();
        }
    }
}

async fn run(place: Place, store: Store) -> Result<(), Report> {
    let result = match verify(&place, Some(&store)).await {
        // A rotation has retired the backup's key since.
        Err(report) if *report.cause() == storage::BACKUP_KEY_MISSING => verify(&place, None).await,
        other => other,
    };
    match &result {
        Ok(manifest) => tracing::info!(%place, bytes = manifest.bytes, "backup verified"),
        Err(report) => tracing::warn!(code = report.cause().code, "verification failed: {report}"),
    }
    result.map(drop)
}
