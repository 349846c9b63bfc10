//! The state that a cluster starts from: the bootstrap record, the account rule and the initial partition
//! map.

use super::Databases;
use super::held_data::HeldData;
use super::map::founding_map;
use super::volume::Volume;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_config::{NodeConfig, Partitioning};
use tim_core::feature::FeatureLevel;
use tim_core::feature::upgrade::Support;
use tim_core::id::DatabaseName;
use tim_core::map::PartitionMap;
use tim_store::{BootstrapReplica, BootstrapReplicas, StoreError, level, migration};

const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// Longest delay of a start or a probe by [`Databases::settle_account_rule`].
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The configured databases and layout. They can change until the cluster has been founded.
#[derive(Debug, Default)]
pub(super) struct InitialLayout {
    databases: Vec<DatabaseName>,
    partitioning: Partitioning,
    hold_feature_level: u32,
    /// The index of a new cluster's account rule.
    account_rule: usize,
}

impl Databases {
    /// Declares the databases of `config`, and takes its layout for a cluster that has not been founded.
    pub fn configure(self: &Arc<Self>, config: &NodeConfig) {
        let names = config.storage.databases.iter();
        let formats = config.id_formats();
        let preferred = config.new_id_format();
        *self.initial_layout.write() = InitialLayout {
            databases: names.filter_map(|name| DatabaseName::new(name).ok()).collect(),
            partitioning: config.partitioning.clone(),
            hold_feature_level: config.upgrade.hold_feature_level,
            account_rule: formats
                .iter()
                .position(|format| *format == preferred)
                .unwrap_or(0),
        };
        self.agreement.volume.get_or_init(|| Volume::new(config));
        self.held_data.get_or_init(|| HeldData::new(config));
        self.health
            .ready_when_read_only
            .store(config.storage.ready_when_read_only, Ordering::Relaxed);
        self.declare(&config.storage);
    }

    /// Returns the map that the fences record. In a new cluster it creates them first.
    ///
    /// # Errors
    /// A database that may hold a range does not respond, or the fences leave slots out.
    #[crate::boxed]
    pub async fn founding_map(&self) -> Result<PartitionMap, StoreError> {
        let (names, partitioning, hold) = {
            let layout = self.initial_layout.read();
            (
                layout.databases.clone(),
                layout.partitioning.clone(),
                layout.hold_feature_level,
            )
        };
        let level = Support::reported(FeatureLevel::SUPPORTED, hold).limit();
        let mut may_lose_commits = names.clone();
        may_lose_commits.retain(|name| self.accepts_commit_loss(name));
        founding_map(
            &self.store,
            &partitioning,
            &names,
            level,
            &may_lose_commits,
            self.has_held_data(),
        )
        .await
    }

    /// Returns whether the record of [`Self::record_held_data`] exists.
    pub(super) fn has_held_data(&self) -> bool {
        self.held_data.get().is_some_and(HeldData::exists)
    }

    /// Records that the cluster exists, so that it never takes empty databases for new ones.
    #[crate::boxed]
    pub async fn record_held_data(&self) {
        if let Some(held_data) = self.held_data.get() {
            held_data.save().await;
        }
    }

    /// Decides the account rule if no stored IDs have, and records it. If that fails, the next probe of a
    /// database does it, and reports the outage.
    #[crate::boxed]
    pub async fn settle_account_rule(&self) {
        let (names, preferred) = {
            let layout = self.initial_layout.read();
            (layout.databases.clone(), layout.account_rule)
        };
        let settled = migration::settle_account_rule(&self.store, &names, preferred);
        let _ = tokio::time::timeout(SETTLE_TIMEOUT, settled).await;
    }

    /// Adopts the feature level of a cluster that another node has founded since this one opened the
    /// databases. If that fails, their next probe does it.
    #[crate::boxed]
    pub async fn refresh_level(&self) {
        let open = self.declared().into_iter().filter(|name| self.is_open(name));
        let mut databases = open.filter_map(|name| self.store.database(&name).ok());
        if self.store.features().level() < FeatureLevel::SUPPORTED
            && let Some(database) = databases.next()
        {
            let _ = tokio::time::timeout(REFRESH_TIMEOUT, level::refresh(&database)).await;
        }
    }

    /// Returns whether the cluster was founded empty by a release that records that, or `None` if no database
    /// responds.
    #[crate::boxed]
    pub async fn has_founding_record(&self) -> Option<bool> {
        let mut found = None;
        for name in self.migrated() {
            if found != Some(true)
                && self.error_at(&name).is_none()
                && let Ok(database) = self.store.database(&name)
            {
                found = migration::has_founding_record(&database).await.ok().or(found);
            }
        }
        found
    }

    /// Returns the map in use, unless all or part of it is still a guess from the configuration.
    pub fn known_map(&self) -> Option<Arc<PartitionMap>> {
        Some(self.map()).filter(|map| map.version() > 0 && map.ranges().iter().all(|range| range.epoch.0 > 0))
    }

    /// Returns the copies of the bootstrap record. The databases that hold a range are required; all are
    /// while the map is unknown.
    ///
    /// # Errors
    /// A required database is not open.
    pub fn bootstrap(&self) -> Result<BootstrapReplicas, StoreError> {
        self.bootstrap_replicas(false)
    }

    /// As [`Self::bootstrap`], with every database required. Only then is a record that is not found known to
    /// be absent.
    ///
    /// # Errors
    /// A database is not open.
    pub fn complete_bootstrap(&self) -> Result<BootstrapReplicas, StoreError> {
        self.bootstrap_replicas(true)
    }

    fn bootstrap_replicas(&self, all_required: bool) -> Result<BootstrapReplicas, StoreError> {
        let map = self.known_map();
        let declared = self.declared();
        let required = match map.as_ref().filter(|_| !all_required) {
            Some(map) => map.databases(),
            None => declared.iter().collect(),
        };
        if let Some(name) = required.iter().find(|name| !self.is_open(name)) {
            let database = (*name).clone();
            return Err(StoreError::UnknownDatabase { database });
        }
        let mut replicas = Vec::new();
        for name in &declared {
            let required = required.contains(&name);
            if required || self.is_open(name) && self.error_at(name).is_none() {
                let database = self.store.database(name)?;
                replicas.push(BootstrapReplica { database, required });
            }
        }
        Ok(BootstrapReplicas {
            replicas,
            founded: map.is_some(),
        })
    }
}
