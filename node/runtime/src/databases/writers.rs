//! Keeps each database's list of writers current; see [`tim_core::rewind::continuity`].
//!
//! The node's volume holds the high-water mark of its own row. After all nodes have stopped, that tells their last dump from an earlier one.

use super::Databases;
use futures::future::join_all;
use std::time::Duration;
use tim_core::id::DatabaseName;
use tim_core::rewind::HighWaterMark;
use tim_core::rewind::continuity::{Writer, WriterState};
use tim_store::connection::within;
use tim_store::{Database, StoreError};
use tokio::time::{Instant, sleep};

/// How often a node looks for work. That needs no query.
const TICK: Duration = Duration::from_millis(500);
/// How often the list is read.
const REVIEW_INTERVAL: Duration = Duration::from_secs(30);
/// A suspected writer that still runs has read the list twice within this time.
const SUSPICION: Duration = Duration::from_secs(75);
/// How long a stopping node tries to close its rows, and the pause between attempts.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const CLOSE_INTERVAL: Duration = Duration::from_millis(20);

/// The suspected writers, each with the time at which this node first read that row.
type Suspects = Vec<(Writer, Instant)>;

impl Databases {
    /// Makes the node refuse a database that lacks the row of its previous process.
    pub(super) fn recall_writer(&self, name: &DatabaseName) {
        if let Some(mark) = self
            .agreement
            .volume
            .get()
            .and_then(|volume| volume.high_water_mark(name))
        {
            self.store.expect_writer(name, mark);
        }
    }

    async fn save_writer(&self, name: &DatabaseName, mark: Option<HighWaterMark>) {
        if let (Some(volume), Some(mark)) = (self.agreement.volume.get(), mark) {
            volume.save_high_water_mark(name, mark).await;
        }
    }

    /// Registers this process, checks its receipts after a change of server, and closes the rows of dead nodes. Never returns.
    #[crate::boxed]
    pub(super) async fn keep_writers(&self, name: &DatabaseName) {
        let mut suspects = Suspects::new();
        let mut reviewed: Option<(u64, Instant)> = None;
        loop {
            if let Ok(database) = self.store.database(name)
                && database.keeps_receipts()
                && self.error_at(name).is_none()
            {
                // A rewind may have lost this node's row.
                let epoch = database.high_water_mark().epoch();
                let mut result = database.check_earlier_receipts().await;
                if result.is_ok()
                    && reviewed.is_none_or(|(then, at)| then != epoch || at.elapsed() >= REVIEW_INTERVAL)
                {
                    result = self.review_writers(&database, &mut suspects).await;
                    reviewed = result.is_ok().then(|| (epoch, Instant::now()));
                }
                if let Err(error) = result {
                    suspects.clear();
                    tracing::debug!(database = %name, %error, "its writers cannot be checked yet");
                }
            } else {
                // The suspects may be unable to write too.
                suspects.clear();
            }
            sleep(TICK).await;
        }
    }

    #[crate::boxed]
    async fn review_writers(&self, database: &Database, suspects: &mut Suspects) -> Result<(), StoreError> {
        let mut writers = database.writers().await?;
        if let mark @ Some(_) = database.register_writer(&writers).await? {
            self.save_writer(database.name(), mark).await;
            // A node that has just started does not know its peers yet.
            return Ok(());
        }
        writers.retain(|writer| writer.state != WriterState::Closed && !self.is_live_node(&writer.node));
        suspects.retain(|(suspect, _)| writers.contains(suspect));
        for mut writer in writers {
            let since = suspects
                .iter()
                .find(|(suspect, _)| *suspect == writer)
                .map(|(_, since)| *since);
            match since {
                Some(since) if since.elapsed() < SUSPICION => {}
                Some(_) => database.set_writer_state(&writer, WriterState::Closed).await?,
                None => {
                    database.set_writer_state(&writer, WriterState::Suspected).await?;
                    writer.state = WriterState::Suspected;
                    suspects.push((writer, Instant::now()));
                }
            }
        }
        Ok(())
    }

    /// Records in each database that this process has stopped writing. A later proof then does not need it.
    #[crate::boxed]
    pub async fn close_writers(&self) {
        let mut closing = Vec::new();
        for name in self.migrated() {
            closing.push(within(CLOSE_TIMEOUT, self.close_writer(name)));
        }
        join_all(closing).await;
    }

    #[crate::boxed]
    async fn close_writer(&self, name: DatabaseName) {
        while let Ok(database) = self.store.database(&name) {
            match database.close_writer().await {
                Ok(mark) => return self.save_writer(&name, mark).await,
                Err(StoreError::Contention { .. }) => sleep(CLOSE_INTERVAL).await,
                Err(error) => {
                    tracing::info!(database = %name, %error, "the database cannot record that this node has stopped");
                    return;
                }
            }
        }
    }
}
