//! Runs the refill of a lost database in the background, for the admin API.
//!
//! Only its outcome is kept here. Its progress is in the database, so any node can continue it.

use crate::backup_commands::{LEASE_TIMEOUT, limits, store_config};
use crate::derived::{account_rules, protections};
use crate::layers::Layers;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tim_backup::{Capacities, Refill, Skip, Source, Target};
use tim_catalogue::{Report, storage};
use tim_core::id::DatabaseName;
use tim_core::map::PartitionMap;
use tim_node_admin::refill::{RefillFailure, RefillProgress, RefillRequest, RefillState};
use tim_store::backup::Restore;
use tim_store::{StoreError, migration};
use tokio::time::{sleep, timeout};

/// How long the refill's connections may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long, and how often, the end of a refill waits for this node to open the database.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
const OPEN_INTERVAL: Duration = Duration::from_millis(100);
/// How long a request waits for the partition map. It is below the admin API's default timeout.
const MAP_TIMEOUT: Duration = Duration::from_secs(10);
const MAP_INTERVAL: Duration = Duration::from_millis(100);

/// This node's running or last refill.
#[derive(Debug, Default)]
pub(crate) struct Refills(Mutex<RefillProgress>);

impl Refills {
    pub(crate) fn progress(&self) -> RefillProgress {
        self.0.lock().clone()
    }

    /// Starts a refill, unless it is running.
    #[tim_macros::boxed]
    pub(crate) async fn start(
        self: &Arc<Self>,
        node: &Arc<Layers>,
        request: RefillRequest,
    ) -> Result<RefillProgress, Report> {
        let name = DatabaseName::new(&request.database).map_err(|error| {
            Report::new(&storage::REFILL_REFUSED, error.to_string())
                .with_remedy("name a database that tim status lists")
        })?;
        let mut progress = RefillProgress {
            state: RefillState::NotLost,
            database: request.database,
            ..RefillProgress::default()
        };
        await_map(node, &name).await?;
        let Some((dsn, map)) = node.databases.prepare_refill(&name).await? else {
            return Ok(progress);
        };
        let refill = prepare(node, name, dsn, map)?;
        progress.state = RefillState::Planned;
        progress.slots = refill.slot_count();
        if progress.slots > 0 {
            require_flush(node, &refill).await?;
        }
        let mut source = None;
        if progress.slots > 0 && !request.accept_loss {
            let chosen = refill
                .choose(&node.backups.locate(request.from.as_deref())?)
                .await?;
            progress.backup = Some(chosen.place.to_string());
            progress.point_unix_millis = Some(chosen.point_unix_ms);
            source = Some(chosen);
        }
        if request.dry_run {
            return Ok(progress);
        }
        progress.state = RefillState::Running;
        if self.begin(&progress)? {
            tokio::spawn(run(Arc::clone(self), Arc::clone(node), refill, source));
        }
        Ok(progress)
    }

    /// Returns `false` if the same refill is running.
    fn begin(&self, wanted: &RefillProgress) -> Result<bool, Report> {
        let mut held = self.0.lock();
        if held.state != RefillState::Running {
            held.clone_from(wanted);
            return Ok(true);
        }
        if held.database == wanted.database && held.backup == wanted.backup {
            return Ok(false);
        }
        let from = held.backup.as_deref().unwrap_or("no backup");
        let observed = format!("this node is refilling {} from {from}", held.database);
        Err(Report::new(&storage::REFILL_REFUSED, observed).with_remedy("wait until that refill has ended"))
    }

    fn end(&self, result: Result<u64, Report>) {
        let mut held = self.0.lock();
        match result {
            Ok(rows) => {
                tracing::info!(database = %held.database, rows, "refill complete");
                held.state = RefillState::Done;
                held.rows = rows;
            }
            Err(report) => {
                tracing::warn!(code = report.cause().code, database = %held.database, "refill failed: {report}");
                held.state = RefillState::Failed;
                held.failure = Some(RefillFailure {
                    code: report.cause().code.to_owned(),
                    detail: report.observed().to_owned(),
                    remedy: report.remedy().to_owned(),
                });
            }
        }
    }
}

/// Waits for the ranges of a lost database. A node that has started since the loss gets them only from the
/// control group.
#[tim_macros::boxed]
async fn await_map(node: &Layers, name: &DatabaseName) -> Result<(), Report> {
    let databases = &node.databases;
    let learning = async {
        while databases.store().loss_of(name).is_some() && databases.known_map().is_none() {
            sleep(MAP_INTERVAL).await;
        }
    };
    if timeout(MAP_TIMEOUT, learning).await.is_ok() {
        return Ok(());
    }
    let status = Arc::clone(&node.control.status().borrow());
    let seconds = MAP_TIMEOUT.as_secs();
    if status.group != 0 && status.leader.is_none() {
        let observed = format!(
            "the control group, which has the ranges of database {name}, has elected no leader within {seconds} s"
        );
        return Err(Report::new(&storage::REFILL_REFUSED, observed).with_remedy(
            "start the absent nodes, then run the command again; if their volumes are lost, restore the whole backup",
        ));
    }
    let observed = format!("no node has reported the ranges of database {name} within {seconds} s");
    Err(Report::new(&storage::REFILL_RANGES_UNKNOWN, observed))
}

/// Fails if the new server does not flush, unless that is accepted. The refill reports any other error.
#[tim_macros::boxed]
async fn require_flush(node: &Layers, refill: &Refill) -> Result<(), Report> {
    if !node.databases.accepts_commit_loss(&refill.database)
        && let Ok(database) = refill.target.databases.store().database(&refill.database)
        && let Err(error @ StoreError::Unflushed { .. }) = database.require_flush().await
    {
        return Err(error.report());
    }
    Ok(())
}

/// Connects to nothing.
fn prepare(node: &Layers, name: DatabaseName, dsn: String, map: PartitionMap) -> Result<Refill, Report> {
    let config = &node.config;
    let store = store_config(config)?;
    let rules = account_rules(config, &store.keys);
    let databases = Restore::refill(store, &rules, (name.clone(), dsn), limits(config));
    let databases = databases.map_err(|error| error.report())?;
    migration::protect(databases.store(), protections(config));
    Ok(Refill {
        target: Target {
            cluster: node.backups.cluster().clone(),
            databases,
            map,
            capacities: Capacities::default(),
            lease_timeout: LEASE_TIMEOUT,
            skip: Skip::Nothing,
        },
        database: name,
        running: node.databases.store().clone(),
    })
}

#[tim_macros::boxed]
async fn run(refills: Arc<Refills>, node: Arc<Layers>, refill: Refill, source: Option<Source>) {
    let name = &refill.database;
    let backup = source.as_ref().map(|source| source.place.to_string());
    tracing::info!(database = %name, backup, "refill started");
    let result = refill.run(source.as_ref()).await;
    let _ = timeout(CLOSE_TIMEOUT, refill.target.databases.store().close()).await;
    let opening = async {
        while result.is_ok() && node.databases.error_at(name).is_some() {
            sleep(OPEN_INTERVAL).await;
        }
    };
    let _ = timeout(OPEN_TIMEOUT, opening).await;
    let loss = node.databases.store().loss_of(name);
    refills.end(result.and_then(|rows| loss.map_or(Ok(rows), |loss| Err(loss.report()))));
}
