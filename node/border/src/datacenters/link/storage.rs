//! Reads and writes the copies of the record in the databases.

use super::record::Record;
use super::waiting;
use futures::future::join_all;
use std::time::Duration;
use tim_catalogue::Report;
use tim_core::id::DatabaseName;
use tim_core::rewind::Cause;
use tim_node_runtime::Runtime;
use tim_node_runtime::databases::Databases;
use tim_node_runtime::periodic::Periodic;
use tim_store::{Database, RareRows, StoreError, migration, probe};
use tokio::time::timeout;

/// A database that takes longer is skipped.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How often a node without the section checks that its cluster does not replicate.
const UNCONFIGURED_INTERVAL: Duration = Duration::from_secs(10);

/// One database's copy.
struct Replica {
    database: Database,
    bytes: Option<Vec<u8>>,
    record: Option<Record>,
}

/// The copies in the databases that responded.
pub(super) struct Copies {
    replicas: Vec<Replica>,
    /// Whether all databases responded.
    pub(super) is_complete: bool,
}

/// Runs one operation with a time limit. The databases' own probes report outages, so errors are only logged.
pub(super) async fn attempt<T>(operation: impl Future<Output = Result<T, StoreError>>) -> Option<T> {
    let result = timeout(TIMEOUT, Box::pin(operation)).await.ok()?;
    result
        .inspect_err(|error| tracing::debug!(%error, "cannot access the data centre's state"))
        .ok()
}

/// Returns the epoch of the latest rewind, if every database that holds a range was restored then or in the
/// hour before. A restore from before the withdrawal log does not count, so that an upgrade changes no phase.
pub(super) fn restored_epoch(databases: &Databases) -> Option<u64> {
    let summary = databases.store().rewind_summary();
    let epoch_of = |name: &DatabaseName| {
        let (_, rewind) = summary.databases.iter().find(|(other, _)| other == name)?;
        let record = summary.ledger.find(name, rewind.epoch)?;
        (rewind.cause == Cause::Restore && record.replayed.is_some()).then_some(rewind.epoch)
    };
    let epochs: Option<Vec<u64>> = databases.map().databases().into_iter().map(epoch_of).collect();
    epochs?.into_iter().max()
}

/// The databases that are open and migrated.
pub(super) fn open(databases: &Databases) -> Vec<Database> {
    let names = databases.migrated().into_iter();
    names
        .filter_map(|name| databases.store().database(&name).ok())
        .collect()
}

impl Copies {
    /// Fails unless a database that holds a range responds. A new database may not have its copy yet.
    pub(super) async fn read(databases: &Databases) -> Result<Self, Report> {
        let reads = open(databases).into_iter().map(|database| async move {
            let bytes = attempt(migration::data_center_record(&database)).await?;
            let record = bytes.as_deref().map(serde_json::from_slice).transpose();
            let record = record
                .inspect_err(|error| tracing::debug!(%error, "cannot decode tim_data_center"))
                .ok()?;
            Some(Replica {
                database,
                bytes,
                record,
            })
        });
        let replicas: Vec<_> = join_all(reads).await.into_iter().flatten().collect();
        let map = databases.map();
        if !replicas
            .iter()
            .any(|replica| map.ranges_of(replica.database.name()).next().is_some())
        {
            return Err(waiting("cannot read the table tim_data_center in any database"));
        }
        let is_complete = replicas.len() == databases.declared().len();
        Ok(Self {
            replicas,
            is_complete,
        })
    }

    pub(super) fn merged(&self) -> Option<Record> {
        let records = self.replicas.iter().filter_map(|replica| replica.record.clone());
        records.reduce(Record::merge)
    }

    /// Tries once to replace the copies that differ from `wanted`. Returns whether there were any.
    pub(super) async fn replace(&self, wanted: &Record) -> bool {
        // A record has only strings, numbers and maps with numeric keys, so it always encodes.
        let bytes = serde_json::to_vec(wanted).unwrap_or_default();
        let mut writes = Vec::new();
        for replica in self
            .replicas
            .iter()
            .filter(|replica| replica.record.as_ref() != Some(wanted))
        {
            writes.push(attempt(migration::swap_data_center_record(
                &replica.database,
                replica.bytes.as_deref(),
                &bytes,
            )));
        }
        !join_all(writes).await.is_empty()
    }
}

/// Returns whether the cluster has any account or conversation; `None` if a database that does not respond
/// might.
pub(super) async fn holds_data(databases: &Databases) -> Option<bool> {
    let queries = open(databases)
        .into_iter()
        .map(|database| async move { attempt(migration::holds_data(&database)).await });
    let answers: Vec<bool> = join_all(queries).await.into_iter().flatten().collect();
    let found = answers.contains(&true);
    (found || answers.len() == databases.declared().len()).then_some(found)
}

/// For a node without the section `[data_center]`: fails if a database shows that the cluster replicates.
#[crate::boxed]
pub async fn check_unconfigured(runtime: &Runtime) -> Result<(), Report> {
    let mut opened = runtime.databases.opened();
    let _ = timeout(TIMEOUT, opened.wait_for(|open| !open.is_empty())).await;
    let record = Copies::read(&runtime.databases)
        .await
        .ok()
        .and_then(|copies| copies.merged());
    record.map_or(Ok(()), |record| {
        record.check_identity(&runtime.config.data_center)
    })
}

/// Repeats [`check_unconfigured`] until it fails, for a node that started just as the cluster began to
/// replicate.
#[crate::boxed]
pub async fn watch_unconfigured(runtime: &Runtime) {
    Periodic::new(&runtime.health, "data centre check", UNCONFIGURED_INTERVAL)
        .delayed()
        .run_with((), |(), task| stop_if_replicating(runtime, task))
        .await;
}

#[crate::boxed]
async fn stop_if_replicating(runtime: &Runtime, task: &mut Periodic<'_>) -> Result<(), Report> {
    let may_replicate = open(&runtime.databases)
        .iter()
        .any(|database| probe::may_have(database, RareRows::DataCenterRecord));
    if may_replicate && let Err(report) = check_unconfigured(runtime).await {
        tracing::error!(code = report.cause().code, "{report}");
        task.stop();
    }
    Ok(())
}
