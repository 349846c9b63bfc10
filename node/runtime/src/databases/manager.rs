//! One task per database: reads its DSN, opens and migrates it until that works, and then probes its health.

use super::health::Evidence;
use super::{Databases, stats};
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, storage as causes};
use tim_core::id::DatabaseName;
use tim_store::connection::within;
use tim_store::{Database, Dsn, Limits, Retry, StoreError};

/// How often the DSN file is read and a healthy database is probed. With it, `tim status` reports an outage of an idle
/// database within five seconds.
const HEALTHY_INTERVAL: Duration = Duration::from_secs(2);

/// A database that responds to neither the probe nor any request for this long is reported as timed out.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// Why a database cannot be used, and how certain that is.
type Finding = (Report, Evidence);

/// The connection manager of one database.
#[derive(Debug)]
pub(super) struct Manager {
    pub(super) name: DatabaseName,
    pub(super) dsn_file: PathBuf,
    pub(super) retry_interval: Duration,
    pub(super) limits: Limits,
    pub(super) databases: Arc<Databases>,
}

impl Manager {
    fn read_dsn(&self) -> Result<String, Report> {
        let text = std::fs::read_to_string(&self.dsn_file).map_err(|error| {
            let observed = format!(
                "database {}: cannot read the DSN from {}: {error}",
                self.name,
                self.dsn_file.display()
            );
            Report::new(&causes::SECRET_MISSING, observed)
        })?;
        if text.trim().is_empty() {
            let observed = format!("database {}: {} is empty", self.name, self.dsn_file.display());
            return Err(Report::new(&causes::SECRET_MISSING, observed));
        }
        Ok(text.trim().to_owned())
    }

    /// Opens the database once. `used` is the DSN that the store has. A database that `was_refused` stays hidden from
    /// requests until it has passed the checks.
    async fn open(&self, used: &mut Option<String>, was_refused: bool) -> Result<Database, Finding> {
        let dsn = self.read_dsn().map_err(|report| (report, Evidence::Certain))?;
        let store = self.databases.store();
        let database = if used.as_ref() == Some(&dsn) {
            store.database(&self.name)
        } else {
            store.detached(self.name.clone(), &dsn, self.limits)
        };
        let database = database.map_err(|error| (error.report(), Evidence::Certain))?;
        if !was_refused {
            store.insert(database.clone());
            *used = Some(dsn.clone());
        }
        let Err(error) = self.prepare(&database).await else {
            store.insert(database.clone());
            *used = Some(dsn);
            return Ok(database);
        };
        self.remove_if_foreign(&error, used);
        let evidence = match Evidence::of(&error) {
            Some(Evidence::Transient) => Evidence::Transient,
            _ => Evidence::Certain,
        };
        Err((error.report(), evidence))
    }

    async fn prepare(&self, database: &Database) -> Result<(), StoreError> {
        database.prepare().await?;
        match database.current_fences().await {
            Err(StoreError::ServerChanged { .. }) => self.databases.settle(database).await,
            read => read.map(drop),
        }
    }

    /// No statement may reach a database of another cluster, key or schema.
    fn remove_if_foreign(&self, error: &StoreError, used: &mut Option<String>) {
        if error.retry() == Retry::AfterRemedy {
            self.databases.store().remove(&self.name);
            *used = None;
        }
    }

    async fn open_until_ready(&self, used: &mut Option<String>, mut was_refused: bool) -> Database {
        loop {
            match Box::pin(self.open(used, was_refused)).await {
                Ok(database) => return database,
                Err((report, evidence)) => self.databases.record_failure(&self.name, report, evidence),
            }
            was_refused = used.is_none();
            tokio::time::sleep(self.retry_interval).await;
        }
    }

    /// Probes the database until it must be reopened: its DSN has changed, or leads to another database.
    async fn monitor(&self, database: &Database, used: &mut Option<String>) {
        let mut seen = used.clone();
        loop {
            self.databases.resize_pool(database);
            let requested = self.databases.need_probe.notified();
            if let Err(error) = Box::pin(self.probe(database)).await {
                self.remove_if_foreign(&error, used);
            }
            let is_failing = self.databases.error_at(&self.name).is_some();
            let interval = if is_failing {
                self.retry_interval
            } else {
                HEALTHY_INTERVAL
            };
            let _ = tokio::time::timeout(interval, requested).await;
            if used.is_none() {
                return;
            }
            let Some(dsn) = self.read_dsn().ok().filter(|dsn| seen.as_ref() != Some(dsn)) else {
                continue;
            };
            match dsn.parse::<Dsn>() {
                Ok(_) => return,
                Err(source) => {
                    let database = self.name.clone();
                    let report = StoreError::BadDsn { database, source }.report();
                    tracing::error!(code = report.cause().code, "keeping the previous DSN: {report}");
                    seen = Some(dsn);
                }
            }
        }
    }

    /// Runs one probe to its end, so that the pool sees its timeout, but reports silence earlier.
    async fn probe(&self, database: &Database) -> Result<(), StoreError> {
        let health = &self.databases.health;
        let before = health.answers(&self.name);
        let mut probe = pin!(self.databases.probe_and_settle(database));
        let result = match within(SILENCE_MAX, probe.as_mut()).await {
            Some(result) => result,
            None => {
                if health.answers(&self.name) == before && health.at(&self.name).is_none() {
                    let (name, place, seconds) = (&self.name, database.place(), SILENCE_MAX.as_secs());
                    let observed = format!("database {name} ({place}) has not responded for {seconds} s");
                    health.record_failure(name, Report::new(&causes::TIMEOUT, observed), Evidence::Transient);
                }
                probe.await
            }
        };
        health.probed(&self.name, &result, before, crate::clock::now());
        result
    }
}

/// Opens a database and keeps it open until the task is aborted.
pub(super) async fn keep(manager: Manager) {
    let mut used = None;
    let mut database = manager.open_until_ready(&mut used, false).await;
    // Before the database counts as open, so that the status of an open database always has its schema version.
    stats::learn_schema(&manager.databases, &manager.name).await;
    manager.databases.is_open_now(&manager.name);
    let stats = stats::follow(Arc::clone(&manager.databases), manager.name.clone());
    let monitoring = async {
        loop {
            manager.monitor(&database, &mut used).await;
            let was_refused = used.is_none();
            database = manager.open_until_ready(&mut used, was_refused).await;
            tracing::info!(database = %manager.name, "database reopened");
        }
    };
    tokio::select! {
        () = Box::pin(stats) => {}
        () = Box::pin(stats::analyze_outgrown(&manager.databases, &manager.name)) => {}
        () = Box::pin(monitoring) => {}
        () = Box::pin(manager.databases.advance_marks(&manager.name)) => {}
    }
}
