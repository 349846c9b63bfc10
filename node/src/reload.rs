//! Applies changes to `storage.databases`, `[backup]`, `[data_center]` and `[federation]` while the node
//! runs. Opens added databases and closes removed ones.
//!
//! Everything else is read once, at startup. The same task polls the files of credentials. Keys and
//! certificates are reloaded by `Trust`, and DSNs by each database's connection manager.

mod buckets;

use crate::layers::Layers;
use buckets::BucketKeys;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{
    Report,
    storage::{DATABASE_IN_USE, PROTECTION_OMITTED},
};
use tim_config::NodeConfig;
use tim_core::id::DatabaseName;
use tim_node_runtime::health::Component;
use tim_node_runtime::periodic::Periodic;

/// Longest wait for the bootstrap record to be copied.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);

/// Where the configuration comes from.
#[derive(Debug, Clone)]
pub struct ConfigSource {
    /// The configuration files, each overriding the ones before it.
    pub files: Vec<PathBuf>,
    /// The environment variables, which override the files.
    pub environment: BTreeMap<String, String>,
}

impl ConfigSource {
    /// Reads the files. An unreadable one gives `None`.
    fn texts(&self) -> Vec<Option<Vec<u8>>> {
        self.files.iter().map(|file| std::fs::read(file).ok()).collect()
    }
}

/// Polls the files every `trust.reload_interval_millis` until the process ends. An invalid configuration is
/// reported and the previous one stays in effect.
pub(crate) async fn follow(node: Arc<Layers>, source: ConfigSource) {
    let interval = Duration::from_millis(node.config.trust.reload_interval_millis);
    let mut reloader = Reloader {
        config: Box::new(node.config.clone()),
        seen: Vec::new(),
        invalid: None,
        replicated_to: Vec::new(),
        attachments: BucketKeys::default(),
        backups: BucketKeys::default(),
    };
    reloader.follow_buckets(&node);
    Periodic::new(&node.health, "configuration", interval)
        .delayed()
        .run_with(reloader, |reloader, _| reloader.step(&node, &source))
        .await;
}

struct Reloader {
    config: Box<NodeConfig>,
    /// The files' contents. It starts empty, because they may have changed since startup.
    seen: Vec<Option<Vec<u8>>>,
    invalid: Option<Report>,
    replicated_to: Vec<DatabaseName>,
    attachments: BucketKeys,
    backups: BucketKeys,
}

impl Reloader {
    fn follow_buckets(&mut self, node: &Layers) {
        let health = &node.health;
        self.attachments
            .follow(health, "attachments.s3", &node.config.attachments.s3);
        self.backups.follow(health, "backup.s3", &self.config.backup.s3);
    }

    #[tim_macros::boxed]
    async fn step(&mut self, node: &Layers, source: &ConfigSource) -> Result<(), Report> {
        node.health.poll_inputs();
        let texts = source.texts();
        if texts != self.seen {
            self.seen = texts;
            match tim_config::load(&source.files, &source.environment) {
                Ok(config) => {
                    self.invalid = omission(&node.config, &config);
                    *self.config = config;
                }
                Err(error) => self.invalid = Some(error.report().clone()),
            }
        }
        let config = &self.config;
        node.databases.configure(config);
        node.backups.configure(&config.backup);
        if let Some(border) = &node.border {
            border.configure(&config.data_center);
        }
        let network = node.service.network.as_ref();
        let unusable = network.and_then(|network| network.configure(&config.federation).err());
        // A new database gets its copy at once, long before it can be the only one left.
        let open = node.databases.migrated();
        if open != self.replicated_to
            && node.databases.known_map().is_some()
            && replicate_bootstrap(node).await
        {
            self.replicated_to = open;
        }
        let in_use = close_removed(node, config).await;
        node.databases.clear_stale_errors();
        node.health
            .observe_refusal(Component::Configuration, self.invalid.clone().or(in_use));
        node.health.observe_input("federation", unusable);
        self.follow_buckets(node);
        Ok(())
    }
}

/// Reports the recorded settings whose absence from `changed` would fail the next start.
fn omission(running: &NodeConfig, changed: &NodeConfig) -> Option<Report> {
    let omitted = changed
        .protections(&running.protections(&[].into()).ok()?)
        .err()?;
    let observed =
        format!("the configuration now omits {omitted}; it stays in effect, but a restart would fail");
    Some(Report::new(&PROTECTION_OMITTED, observed))
}

/// Closes the databases that `config` no longer lists. Reports the first one that has to stay open.
async fn close_removed(node: &Layers, config: &NodeConfig) -> Option<Report> {
    let mut removed = node.databases.declared();
    removed.retain(|name| {
        !config
            .storage
            .databases
            .iter()
            .any(|listed| listed == name.as_str())
    });
    let mut refusal = None;
    for name in removed {
        let in_use = match usage(node, &name) {
            None if node.databases.known_map().is_some() && !replicate_bootstrap(node).await => Some(
                "may hold the only copy of the bootstrap record until the other databases are reachable"
                    .into(),
            ),
            usage => usage,
        };
        match in_use {
            Some(reason) => {
                let observed = format!("database {name} is not in storage.databases but {reason}");
                refusal.get_or_insert(Report::new(&DATABASE_IN_USE, observed));
            }
            None => node.databases.close(&name).await,
        }
    }
    refusal
}

/// Describes why the cluster still needs a database.
fn usage(node: &Layers, name: &DatabaseName) -> Option<String> {
    // The control group's state comes first: a repartition that has ended there has published its map.
    let view = node.control.view().borrow().clone();
    let mut plans = view.state.running().into_iter().map(|held| &held.progress.plan);
    if let Some(plan) = plans.find(|plan| plan.uses(name)) {
        return Some(format!("is used by repartition {}", plan.operation.0));
    }
    let own = node.databases.map();
    // Version 0 is the guess from the configuration.
    let mut maps = view
        .state
        .map
        .iter()
        .chain(Some(&*own).filter(|map| map.version() > 0));
    let from = maps.find_map(|map| Some(map.ranges_of(name).next()?.from))?;
    Some(format!("still holds the range from slot {from}"))
}

/// Copies the bootstrap record to the open databases, and returns whether that succeeded.
async fn replicate_bootstrap(node: &Layers) -> bool {
    let read = async { node.databases.bootstrap()?.read().await };
    let result = tokio::time::timeout(REPLICATION_TIMEOUT, Box::pin(read)).await;
    matches!(result, Ok(Ok(Some(_))))
}
