//! Keeps each database's list of writers current; see [`tim_core::rewind::continuity`].
//!
//! The node's volume holds the high-water mark of its own row. After all nodes have stopped, that tells their
//! last dump from an earlier one. A node that cannot close its row leaves its receipts there and with its
//! peers.

use super::Databases;
use crate::periodic::Periodic;
use futures::future::join_all;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_core::rewind::HighWaterMark;
use tim_core::rewind::continuity::{Writer, WriterState};
use tim_store::connection::within;
use tim_store::{Database, StoreError, rewind};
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
/// How long a node that has closed its row tries to tell its peers the high-water mark.
const NOTICE_TIMEOUT: Duration = Duration::from_millis(250);

/// The suspected writers, each with the time at which this node first read that row.
type Suspects = Vec<(Writer, Instant)>;

impl Databases {
    /// Makes the node refuse a database that lacks the row or the last commits of its previous process.
    pub(super) fn recall_writer(&self, name: &DatabaseName) {
        let Some(volume) = self.agreement.volume.get() else {
            return;
        };
        if let Some(mark) = volume.high_water_mark(name) {
            rewind::expect_writer(&self.store, name, mark);
        }
        if let Some(stopped) = volume.stopped_writers(name) {
            rewind::adopt_stopped_writers(&self.store, name, &stopped);
            self.agreement.stopped_in_outage.store(true, Ordering::Relaxed);
        }
    }

    async fn save_stopped_writers(&self, name: &DatabaseName) {
        if let Some(volume) = self.agreement.volume.get() {
            volume
                .save_stopped_writers(name, &rewind::stopped_writers(&self.store, name))
                .await;
        }
    }

    async fn save_writer(&self, name: &DatabaseName, mark: Option<HighWaterMark>) {
        if let (Some(volume), Some(mark)) = (self.agreement.volume.get(), mark) {
            volume.save_high_water_mark(name, mark).await;
        }
    }

    /// Registers this process, looks up the receipts that no commit covers, and closes the rows of stopped
    /// and dead nodes. Never returns.
    #[crate::boxed]
    pub(super) async fn keep_writers(&self, name: &DatabaseName) {
        Periodic::new(&self.registry, "writers", TICK)
            .subject(name)
            .run_with((Suspects::new(), None), |(suspects, reviewed), _| {
                self.check_writers(name, suspects, reviewed)
            })
            .await;
    }

    /// `reviewed` has the epoch and the time of the last review.
    #[crate::boxed]
    async fn check_writers(
        &self,
        name: &DatabaseName,
        suspects: &mut Suspects,
        reviewed: &mut Option<(u64, Instant)>,
    ) -> Result<(), Report> {
        if let Ok(database) = self.store.database(name)
            && database.keeps_receipts()
            && self.error_at(name).is_none()
        {
            // A rewind may have lost this node's row.
            let epoch = database.high_water_mark().epoch();
            let mut result = self.check_receipts(&database).await;
            if result.is_ok()
                && reviewed.is_none_or(|(then, at)| then != epoch || at.elapsed() >= REVIEW_INTERVAL)
            {
                result = self.review_writers(&database, suspects).await;
                *reviewed = result.is_ok().then(|| (epoch, Instant::now()));
            }
            if let Err(error) = result {
                if matches!(error, StoreError::ServerChanged { .. }) {
                    self.probe_now();
                }
                suspects.clear();
                return Err(error.report());
            }
        } else {
            // The suspects may be unable to write too.
            suspects.clear();
        }
        Ok(())
    }

    #[crate::boxed]
    async fn check_receipts(&self, database: &Database) -> Result<(), StoreError> {
        rewind::check_earlier_receipts(database).await?;
        if !rewind::stopped_writers(&self.store, database.name())
            .writers()
            .is_empty()
        {
            rewind::close_stopped_writers(database).await?;
            self.save_stopped_writers(database.name()).await;
        }
        Ok(())
    }

    #[crate::boxed]
    async fn review_writers(&self, database: &Database, suspects: &mut Suspects) -> Result<(), StoreError> {
        let mut writers = rewind::writers(database).await?;
        if let mark @ Some(_) = rewind::register_writer(database, &writers).await? {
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
                Some(_) => rewind::set_writer_state(database, &writer, WriterState::Closed).await?,
                None => {
                    rewind::set_writer_state(database, &writer, WriterState::Suspected).await?;
                    writer.state = WriterState::Suspected;
                    suspects.push((writer, Instant::now()));
                }
            }
        }
        Ok(())
    }

    /// Records for each database that this process has stopped writing. A later proof then does not need it.
    #[crate::boxed]
    pub async fn close_writers(&self) {
        let mut closing = Vec::new();
        for name in self.declared() {
            closing.push(self.close_writer(name));
        }
        join_all(closing).await;
    }

    #[crate::boxed]
    async fn close_writer(&self, name: DatabaseName) {
        if !self.is_open(&name) || within(CLOSE_TIMEOUT, self.close_row(&name)).await != Some(true) {
            rewind::stop_writing(&self.store, &name);
        }
        self.save_stopped_writers(&name).await;
        let stopped = rewind::stopped_writers(&self.store, &name);
        if stopped.writers().is_empty() {
            within(NOTICE_TIMEOUT, self.hand_over(&name, &stopped)).await;
        } else {
            tracing::info!(database = %name, "leaving the commit receipts on the volume and with the peers");
            self.hand_over(&name, &stopped).await;
        }
    }

    /// Returns whether the database has recorded the stop.
    #[crate::boxed]
    async fn close_row(&self, name: &DatabaseName) -> bool {
        while let Ok(database) = self.store.database(name) {
            match rewind::close_writer(&database).await {
                Ok(mark) => {
                    self.save_writer(name, mark).await;
                    return true;
                }
                Err(StoreError::Contention { .. }) => sleep(CLOSE_INTERVAL).await,
                Err(error) => {
                    tracing::info!(database = %name, %error, "the database cannot record that this node has stopped");
                    break;
                }
            }
        }
        false
    }
}
