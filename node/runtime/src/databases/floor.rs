//! Raises a database of an old release to [`FeatureLevel::FLOOR`] while it is being opened.
//!
//! The node writes only the formats of the floor and above, so it must not use a database that an older node
//! can still open. Nor may it lock out one that is serving clients. `docs/design/mixed-versions.md` has the
//! design.

use super::Databases;
use crate::clock;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::storage::OLDER_NODE_RUNS;
use tim_cluster::membership::OlderNodes;
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::{StoredLevel, Support, Upgrade};
use tim_core::id::DatabaseName;
use tim_store::{Database, StoreError, level};
use tokio::time::Instant;

/// How long a starting node listens for older nodes before it changes old data.
const LISTEN_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(super) struct Floor {
    /// What gossip reports, and since when.
    gossip: OnceLock<(OlderNodes, Instant)>,
    /// The databases that were found below the floor, with their level then.
    old: Mutex<BTreeMap<DatabaseName, FeatureLevel>>,
}

/// Returns the database's levels as last read, if they are below the floor.
fn below_floor(database: &Database) -> Option<StoredLevel> {
    level::stored(database).filter(|stored| stored.active < FeatureLevel::FLOOR)
}

impl Databases {
    /// Makes the opening of databases respect older nodes. Call it before the databases are declared.
    pub fn listen_for(&self, older_nodes: OlderNodes) {
        let _ = self.floor.gossip.set((older_nodes, Instant::now()));
    }

    /// Returns the lowest level among the databases that were found below the floor and are not open yet.
    fn level_of_old_data(&self) -> Option<FeatureLevel> {
        let mut waiting = self.declared();
        waiting.retain(|name| !self.is_open(name));
        let old = self.floor.old.lock();
        waiting.iter().filter_map(|name| old.get(name).copied()).min()
    }

    /// Returns whether old data is being raised and migrated, or another node prevents that.
    pub fn is_raising_level(&self) -> bool {
        self.level_of_old_data().is_some()
    }

    /// Returns the level to show to administrators, which is below the floor until old data is open.
    pub fn reported_level(&self) -> FeatureLevel {
        let active = self.store.features().level();
        self.level_of_old_data().unwrap_or(active)
    }

    /// Lets the node start without a database of old data that has failed for another reason than its level.
    pub(super) fn end_raise_after(&self, name: &DatabaseName, failure: &Report) {
        if *failure.cause() != OLDER_NODE_RUNS {
            self.floor.old.lock().remove(name);
        }
    }

    /// Every open database has reached the floor, so older nodes are locked out of the cluster already.
    fn is_cluster_raised(&self) -> bool {
        !self.opened().borrow().is_empty()
    }

    fn check_no_older_node(&self, database: &Database) -> Result<(), StoreError> {
        let gossip = self.floor.gossip.get();
        match gossip.and_then(|(older_nodes, _)| older_nodes.recent()) {
            Some(address) => Err(StoreError::OlderNodeRuns {
                database: database.name().clone(),
                reason: format!("the node at {address} runs version 0.7.0 or older"),
            }),
            None => Ok(()),
        }
    }

    /// Returns once the node may write to a database whose content has just been read. Safe to interrupt.
    ///
    /// # Errors
    /// [`StoreError::OlderNodeRuns`], which leaves the database at its level.
    #[crate::boxed]
    pub(super) async fn reach_floor(&self, database: &Database) -> Result<(), StoreError> {
        let name = database.name();
        if level::stored(database).is_none() && !self.is_cluster_raised() {
            // An empty database is created at the floor. It would pass for a raised cluster, and an older
            // node could not open it.
            while self.is_raising_level() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            return self.check_no_older_node(database);
        }
        let Some(stored) = below_floor(database) else {
            return Ok(());
        };
        if !self.is_open(name) {
            self.floor.old.lock().insert(name.clone(), stored.active);
            self.store.remove(name);
        }
        self.raise_to_floor(database).await
    }

    async fn raise_to_floor(&self, database: &Database) -> Result<(), StoreError> {
        if let Some((_, since)) = self.floor.gossip.get() {
            tokio::time::sleep_until(*since + LISTEN_TIME).await;
        }
        let support = Some(Support::reported(FeatureLevel::FLOOR, 0));
        let mut upgrade = Upgrade::default();
        loop {
            // The peers are asked before the level is read: one that has just raised the database uses it
            // too.
            let user = self.other_user(database.name()).await;
            level::refresh(database).await?;
            let Some(stored) = below_floor(database) else {
                return Ok(());
            };
            if let Err(error) = self.check_no_older_node(database) {
                // Withdrawing the requirement lets that node open the database again.
                record(database, stored, StoredLevel::at(stored.active)).await?;
                return Err(error);
            }
            let wanted = match user {
                _ if self.is_cluster_raised() => StoredLevel::at(FeatureLevel::FLOOR),
                Some(user) => return Err(user.keeps_level(database, stored.active)),
                None => upgrade.decide(clock::now(), stored.active, &[support], &[Some(stored)]),
            };
            record(database, stored, wanted).await?;
            if below_floor(database).is_none() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Replaces the levels, unless another node has changed them since they were read.
async fn record(database: &Database, stored: StoredLevel, wanted: StoredLevel) -> Result<(), StoreError> {
    if stored != wanted && level::replace(database, stored, wanted).await? {
        let active = wanted.active.0;
        let required = wanted.required.0;
        tracing::info!(database = %database.name(), active, required, "feature level recorded");
    }
    Ok(())
}
