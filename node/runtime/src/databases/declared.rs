//! The databases that this node uses: those in its configuration, and those that were removed from it but are
//! not closed yet.

use super::Databases;
use super::manager::{Manager, keep};
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;
use tim_catalogue::Report;
use tim_config::Storage;
use tim_core::id::DatabaseName;
use tim_store::{Database, Limits};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

/// The connections that a node's pools share by default. Each database then has less to do, but a burst of
/// logins would still fill all pools.
const NODE_CONNECTIONS: u32 = 256;
/// As for a cluster with many nodes.
const POOL_SIZE_MIN: u32 = 4;

/// The declared databases and their state.
#[derive(Debug, Default)]
pub(super) struct Declared {
    /// Each database with the task that keeps it open, in the order in which they were declared.
    tasks: RwLock<Vec<(DatabaseName, JoinHandle<()>)>>,
    opened: watch::Sender<BTreeSet<DatabaseName>>,
    /// The size of each pool for the current number of nodes; 0 until that is known.
    connections: AtomicU32,
    /// Whether `storage.connections_max` is set.
    has_configured_pools: AtomicBool,
}

/// Returns the largest default size of a pool on a node with this many databases.
fn pool_share(n_databases: usize) -> u32 {
    (NODE_CONNECTIONS / n_databases.max(1) as u32).max(POOL_SIZE_MIN)
}

impl Databases {
    /// Starts to open every database of `storage` that is new. The others stay open until [`Self::close`].
    pub fn declare(self: &Arc<Self>, storage: &Storage) {
        let is_configured = storage.connections_max != 0;
        self.declared
            .has_configured_pools
            .store(is_configured, Ordering::Relaxed);
        let mut tasks = self.declared.tasks.write();
        for name in &storage.databases {
            // Checked when the configuration was read.
            let Ok(name) = DatabaseName::new(name) else {
                continue;
            };
            if tasks.iter().any(|(known, _)| *known == name) {
                continue;
            }
            self.recall_writer(&name);
            let manager = Manager {
                dsn_file: storage.dsn_directory.file(name.as_str()),
                name: name.clone(),
                retry_interval: Duration::from_millis(storage.retry_interval_millis),
                limits: Limits {
                    connections: storage.connections_per_node(1),
                    connect: Duration::from_millis(storage.connect_timeout_millis),
                    statement: Duration::from_millis(storage.statement_timeout_millis),
                },
                databases: Arc::clone(self),
            };
            tasks.push((name, tokio::spawn(keep(manager))));
        }
        self.registry.set_parts(tasks.len());
    }

    /// Sets the size of every pool. It takes effect with the next probe.
    pub fn limit_connections(&self, most: u32) {
        self.declared.connections.store(most, Ordering::Relaxed);
    }

    pub(super) fn resize_pool(&self, database: &Database) {
        match self.declared.connections.load(Ordering::Relaxed) {
            0 => {}
            most if self.declared.has_configured_pools.load(Ordering::Relaxed) => {
                database.limit_connections(most)
            }
            most => {
                let share = pool_share(self.declared.tasks.read().len());
                database.limit_connections(most.min(share));
            }
        }
    }

    /// Stops using a database and closes its connections. Its content is left as it is.
    #[crate::boxed]
    pub async fn close(&self, name: &DatabaseName) {
        let task = {
            let mut tasks = self.declared.tasks.write();
            let Some(index) = tasks.iter().position(|(known, _)| known == name) else {
                return;
            };
            self.registry.set_parts(tasks.len() - 1);
            tasks.remove(index).1
        };
        task.abort();
        // Until it has ended, the task could add the database again.
        let _ = task.await;
        self.declared
            .opened
            .send_if_modified(|opened| opened.remove(name));
        let database = self.store.database(name);
        self.store.remove(name);
        self.store.note_loss(name, None);
        self.health.retain(|database| database != name);
        self.set_leaving(name, false);
        self.observe_dsn(name, None);
        if let Ok(database) = database {
            // Closing waits for running statements.
            tokio::spawn(async move { database.close().await });
        }
        tracing::info!(database = %name, "database closed; its content is unchanged");
    }

    /// Reports that a database's new DSN is refused and the previous one stays in use, or clears that report.
    pub(super) fn observe_dsn(&self, name: &DatabaseName, refusal: Option<Report>) {
        self.registry
            .observe_input(&format!("storage.databases.{name}"), refusal);
    }

    /// Clears the errors of databases that are neither declared nor in the map. No probe would clear them.
    pub fn clear_stale_errors(&self) {
        let declared = self.declared();
        let map = self.map();
        self.health
            .retain(|name| declared.contains(name) || map.ranges_of(name).next().is_some());
    }

    /// Returns the databases that have been declared and not closed.
    pub fn declared(&self) -> Vec<DatabaseName> {
        let tasks = self.declared.tasks.read();
        tasks.iter().map(|(name, _)| name.clone()).collect()
    }

    /// Watches the declared databases that have been opened and migrated.
    pub fn opened(&self) -> watch::Receiver<BTreeSet<DatabaseName>> {
        self.declared.opened.subscribe()
    }

    /// Spawns the tasks that `start` returns for each database, when it first opens. They keep running after
    /// it is closed, so that they can finish their work. Returns only if one of them ends.
    pub async fn spawn_for_each(&self, start: impl Fn(&DatabaseName) -> Vec<BoxFuture<'static, ()>>) {
        let mut opened = self.opened();
        let mut started = BTreeSet::new();
        let mut tasks = JoinSet::new();
        loop {
            let names = opened.borrow_and_update().clone();
            for task in names.difference(&started).flat_map(&start) {
                tasks.spawn(task);
            }
            started.extend(names);
            tokio::select! {
                _ = opened.changed() => {}
                Some(_) = tasks.join_next() => return,
            }
        }
    }

    /// Returns whether a declared database has been opened and migrated.
    pub fn is_open(&self, name: &DatabaseName) -> bool {
        self.declared.opened.borrow().contains(name)
    }

    /// Returns the databases that background tasks may query. A newly declared one may have no tables yet, or
    /// belong to another cluster.
    pub fn migrated(&self) -> Vec<DatabaseName> {
        let mut names = self.store.databases();
        names.retain(|name| self.is_open(name));
        names
    }

    /// Records that a database is open and migrated.
    pub(super) fn is_open_now(&self, name: &DatabaseName) {
        self.health.answered(name, true);
        self.registry
            .clear(&crate::health::Component::Database(name.as_str().to_owned()));
        let is_new = self
            .declared
            .opened
            .send_if_modified(|opened| opened.insert(name.clone()));
        if is_new {
            // Its fences may replace a guessed part of the map.
            self.need_map.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_pools_of_64_databases_are_no_larger_in_total_than_those_of_16() {
        let size = |n_databases| pool_share(n_databases).min(Storage::default().connections_per_node(1));
        assert_eq!([1, 16, 32, 64, 100].map(size), [16, 16, 8, 4, 4]);
        assert!((1..=64).all(|n_databases| size(n_databases) as usize * n_databases <= 256));
    }
}
