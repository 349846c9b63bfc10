//! Completes the index: in the background on one node, and on any node whose request needs it. Steps may run concurrently.

use super::Directory;
use crate::error::Error;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::administration::INDEX_INCOMPLETE;
use tim_core::duty::Duty;
use tim_core::feature::Feature;
use tokio::time::{Instant, sleep, timeout};

const INTERVAL: Duration = Duration::from_mins(5);
/// The steps that a request runs before it leaves the rest to the background.
const REQUEST_STEPS_MAX: usize = 16;
/// Lets a writer that waits for a SQLite file have its turn.
const PAUSE_MIN: Duration = Duration::from_millis(20);

impl Directory {
    /// Runs until the process ends.
    #[crate::boxed]
    pub async fn run(self: Arc<Self>) {
        loop {
            let is_wanted = timeout(INTERVAL, self.wanted.notified()).await.is_ok();
            while is_wanted || self.runtime.owns(Duty::AccountIndex) {
                let begun = Instant::now();
                // Database errors are reported where they occur.
                let Ok(Some(_)) = self.step(true).await else { break };
                sleep(begun.elapsed().max(PAUSE_MIN)).await;
            }
        }
    }

    /// Fails unless the index has every row, and with `with_rooms` each room under its tenant.
    #[crate::boxed]
    pub(super) async fn require_index(&self, with_rooms: bool) -> Result<(), Error> {
        let mut detail = String::new();
        for _ in 0..REQUEST_STEPS_MAX {
            match self.step(with_rooms).await? {
                Some(remaining) => detail = remaining,
                None => return Ok(()),
            }
        }
        self.wanted.notify_one();
        Err(Error::Unavailable(&INDEX_INCOMPLETE, detail))
    }

    /// Describes the work that remains, if any does.
    async fn step(&self, with_rooms: bool) -> Result<Option<String>, Error> {
        self.access.require_feature(Feature::Directory)?;
        let percent = self.runtime.databases.advance_index().await?;
        if percent < 100 {
            return Ok(Some(format!("{percent} % of the accounts and rooms are indexed")));
        }
        let is_settled = !with_rooms || self.runtime.databases.settle_index().await?;
        Ok((!is_settled).then(|| "the tenants of new rooms are being indexed".to_owned()))
    }
}
