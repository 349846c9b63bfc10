//! `tim-node backup`, `list-backups`, `verify-backup` and `restore`. They use the databases directly, and
//! need no running node.

use crate::derived::{account_rules, guessed_map, protections, telemetry_settings};
use crate::withdrawals::import;
use crate::{backup, storage_key};
use anyhow::Context as _;
use clap::Subcommand;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tim_backup::{
    Capacities, Cluster, Listed, Manifest, Place, Progress, Skip, Target, check_nothing_skipped, check_whole,
};
use tim_catalogue::{Report, storage};
use tim_config::{LoadError, NodeConfig};
use tim_core::id::DatabaseName;
use tim_node_network::Identity;
use tim_store::backup::Restore;
use tim_store::{Limits, Store, StoreConfig, migration};
use tokio::signal::unix::{SignalKind, signal};

/// A restore that makes no progress for this long is taken over.
pub(crate) const LEASE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long telemetry may take to send what is queued, and databases to close.
const END_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Back up the cluster, whether or not it is running. Exits with 3 if the backup lacks data.
    Backup {
        /// A new directory, or `s3://BUCKET/PREFIX` with the endpoint and credentials of backup.s3.
        #[arg(long, value_name = "PLACE")]
        to: String,
        /// Copy only the changes since the latest incremental backup beside PLACE, as with
        /// backup.incremental.
        #[arg(long)]
        incremental: bool,
        /// Encrypt the cluster's keys to this public key from tim backup create-key.
        #[arg(long, value_name = "KEY")]
        recovery_key: Option<String>,
    },
    /// List the backups at PLACE and in its direct subdirectories.
    ListBackups {
        /// A directory, or `s3://BUCKET/PREFIX`.
        #[arg(long, value_name = "PLACE")]
        from: String,
    },
    /// Check a backup without restoring it. Exits with 3 if the backup lacks data.
    VerifyBackup {
        /// The backup's directory, or `s3://BUCKET/PREFIX`.
        #[arg(long, value_name = "PLACE")]
        from: String,
        /// Only compare checksums, which needs no storage key.
        #[arg(long)]
        without_key: bool,
    },
    /// Restore a backup into the configured databases, which must be empty. Run it before any node starts.
    Restore {
        /// The backup's directory, or `s3://BUCKET/PREFIX`.
        #[arg(long, value_name = "PLACE")]
        from: String,
        /// Restore the newest whole backup below PLACE. Fails if it has backups of several clusters.
        #[arg(long)]
        newest: bool,
        /// Succeed without reading the backup if an earlier attempt of this restore, with the same PLACE and
        /// --id, has completed it.
        #[arg(long)]
        if_empty: bool,
        /// Tells this restore from others of the same backup. Its retries must have the same ID.
        #[arg(long, value_name = "ID", env = "TIM_RESTORE_ID")]
        id: Option<String>,
        /// The space of a database for its rows and indexes. If the backup does not fit the configured
        /// layout, the slots are divided by its size. Repeatable.
        #[arg(long, value_name = "NAME=BYTES", env = "TIM_RESTORE_CAPACITIES")]
        #[arg(value_delimiter = ',', value_parser = capacity)]
        capacity: Vec<(DatabaseName, u64)>,
        /// A database outside the layout that gets slots if the others are too small. Repeatable.
        #[arg(long, value_name = "NAME", env = "TIM_RESTORE_SPARES")]
        #[arg(value_delimiter = ',', value_parser = database_name)]
        spare: Vec<DatabaseName>,
        /// Leave out damaged attachments, or with =all also damaged rows, and then exit with 3.
        #[arg(long, value_name = "PARTS", num_args = 0..=1, require_equals = true)]
        #[arg(default_missing_value = "attachments", value_parser = ["attachments", "all"])]
        skip_damaged: Option<String>,
        /// Write a summary of the skipped damage to FILE and exit with 0, as an init container must.
        #[arg(long, value_name = "FILE", requires = "skip_damaged")]
        report_to: Option<PathBuf>,
        /// The data directory of a node of the original cluster, whose withdrawal log is copied. Repeatable.
        #[arg(long, value_name = "DIRECTORY")]
        withdrawals_from: Vec<PathBuf>,
    },
}

fn database_name(text: &str) -> Result<DatabaseName, String> {
    DatabaseName::new(text).map_err(|error| error.to_string())
}

fn capacity(text: &str) -> Result<(DatabaseName, u64), String> {
    let (name, bytes) = text.split_once('=').ok_or("must be NAME=BYTES")?;
    let bytes = bytes.parse().map_err(|_| "BYTES must be a whole number")?;
    Ok((database_name(name)?, bytes))
}

/// The result of a command.
pub(crate) struct Output {
    /// A manifest, or a list of backups.
    pub(crate) document: Value,
    /// Present if the backup that was taken or checked lacks data, or if a restore has skipped damage.
    pub(crate) loss: Option<Report>,
}

impl Output {
    fn of(place: &Place, manifest: &Manifest) -> Self {
        Self {
            document: json!(manifest),
            loss: check_whole(place, manifest).err(),
        }
    }

    fn of_restore(place: &Place, manifest: &Manifest, report_to: Option<&Path>) -> Self {
        // The restore has succeeded, and the nodes must start.
        if let Err(report) = check_whole(place, manifest) {
            tracing::warn!(code = report.cause().code, "{}", report.observed());
        }
        let mut loss = check_nothing_skipped(place, manifest).err();
        if let Some(file) = report_to
            && let Some(report) = loss.take()
        {
            tracing::warn!(code = report.cause().code, "{}", report.observed());
            if let Err(error) = std::fs::write(file, report.condition_message()) {
                tracing::warn!(%error, "failed to write {}", file.display());
                loss = Some(report);
            }
        }
        Self {
            document: json!(manifest),
            loss,
        }
    }

    fn of_list(backups: &[Listed]) -> Self {
        let entry = |backup: &Listed| {
            json!({
                "place": backup.place.to_string(),
                "manifest": backup.manifest,
                "bytes": backup.bytes,
                "modifiedUnixMs": backup.modified_unix_ms,
                "problem": backup.problem.as_ref().map(ToString::to_string),
            })
        };
        Self {
            document: backups.iter().map(entry).collect(),
            loss: None,
        }
    }
}

impl BackupCommand {
    /// Points `config.backup` at the command's place, and checks the sections that the command uses.
    pub(crate) fn configure(&self, mut config: NodeConfig) -> Result<NodeConfig, LoadError> {
        let (Self::Backup { to: place, .. }
        | Self::ListBackups { from: place }
        | Self::VerifyBackup { from: place, .. }
        | Self::Restore { from: place, .. }) = self;
        config.backup = config.backup.at(place)?;
        config.backup.incremental |= matches!(
            self,
            Self::Backup {
                incremental: true,
                ..
            }
        );
        if !matches!(self, Self::ListBackups { .. } | Self::VerifyBackup { .. }) {
            config.validate()?;
        }
        Ok(config)
    }

    /// Returns `None` if there was nothing to do.
    pub(crate) fn run(&self, config: &NodeConfig) -> anyhow::Result<Option<Output>> {
        // Fails only if a provider is installed already.
        let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        let runtime = runtime.context("start the runtime")?;
        let outcome = runtime.block_on(async {
            let telemetry = tim_telemetry::start(&telemetry_settings(config)).context("set up telemetry")?;
            let outcome = Box::pin(self.until_signal(config)).await;
            telemetry.shutdown(END_TIMEOUT).await;
            outcome
        });
        runtime.shutdown_timeout(END_TIMEOUT);
        outcome
    }

    /// The first process of a container ignores signals that it does not handle.
    async fn until_signal(&self, config: &NodeConfig) -> anyhow::Result<Option<Output>> {
        let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
        let name = tokio::select! {
            outcome = Box::pin(self.execute(config)) => return outcome,
            _ = terminate.recv() => "SIGTERM",
            _ = interrupt.recv() => "SIGINT",
        };
        Err(Report::new(&storage::BACKUP_INTERRUPTED, format!("interrupted by {name}")).into())
    }

    async fn execute(&self, config: &NodeConfig) -> anyhow::Result<Option<Output>> {
        let place = Place::open(&config.backup)?;
        match self {
            Self::Backup { recovery_key, .. } => {
                let store = Store::new(store_config(config)?);
                for (name, dsn) in dsns(config)? {
                    store
                        .add(name, &dsn, limits(config))
                        .map_err(|error| error.report())?;
                }
                let cluster = Cluster {
                    recovery_key: recovery_key.clone().unwrap_or_default(),
                    ..cluster(config)?
                };
                let progress = Progress::default();
                let manifest = tim_backup::create(&cluster, &store, &place, &progress).await?;
                Ok(Some(Output::of(&place, &manifest)))
            }
            Self::ListBackups { .. } => Ok(Some(Output::of_list(&tim_backup::list(&place).await?))),
            Self::VerifyBackup { without_key, .. } => {
                let keys = (!without_key).then(|| store_config(config)).transpose()?;
                let store = keys.map(Store::new);
                let manifest = tim_backup::verify(&place, store.as_ref()).await?;
                Ok(Some(Output::of(&place, &manifest)))
            }
            Self::Restore {
                newest,
                if_empty,
                id,
                capacity,
                spare,
                skip_damaged,
                report_to,
                withdrawals_from,
                ..
            } => {
                let skip = match skip_damaged.as_deref() {
                    None => Skip::Nothing,
                    Some("all") => Skip::All,
                    Some(_) => Skip::Attachments,
                };
                let capacities = Capacities {
                    bytes: capacity.iter().cloned().collect(),
                    spares: spare.clone(),
                };
                // Before the selection, so that pods which select different backups accept one result.
                let identity = match id {
                    Some(id) => format!("{place}\n{id}"),
                    None => place.to_string(),
                };
                let mut config = Box::new(config.clone());
                let mut place = place;
                if *newest {
                    place = tim_backup::newest(&place).await?;
                    tracing::info!(%place, "selected the newest whole backup");
                    config.backup = config.backup.at(&place.to_string())?;
                }
                let config = &*config;
                let manifest = restore(config, &place, &identity, *if_empty, skip, capacities).await?;
                let store = Store::new(store_config(config)?);
                if manifest.is_some() || !import::is_present(config, &store) {
                    import::run(config, &store, withdrawals_from).await;
                }
                Ok(manifest.map(|manifest| Output::of_restore(&place, &manifest, report_to.as_deref())))
            }
        }
    }
}

async fn restore(
    config: &NodeConfig,
    place: &Place,
    identity: &str,
    if_empty: bool,
    skip: Skip,
    capacities: Capacities,
) -> anyhow::Result<Option<Manifest>> {
    let mut named = capacities.bytes.keys().chain(&capacities.spares);
    if let Some(name) = named.find(|name| !config.storage.databases.contains(&name.to_string())) {
        let observed = format!("--capacity or --spare names {name}, which is not in storage.databases");
        return Err(Report::new(&storage::UNKNOWN_DATABASE, observed).into());
    }
    let store = store_config(config)?;
    let rules = account_rules(config, &store.keys);
    let databases = Restore::new(store, &rules, dsns(config)?, limits(config), identity);
    let target = Target {
        cluster: cluster(config)?,
        databases: databases.map_err(|error| error.report())?,
        map: guessed_map(config)?.as_ref().clone(),
        capacities,
        lease_timeout: LEASE_TIMEOUT,
        skip,
    };
    require_flush(config, &target).await?;
    migration::protect(target.databases.store(), protections(config));
    let restored = tim_backup::restore(&target, place).await;
    let _ = tokio::time::timeout(END_TIMEOUT, target.databases.store().close()).await;
    let restored = restored?;
    if restored.is_none() {
        let observed = format!("the databases have already been restored from {place}");
        anyhow::ensure!(
            if_empty,
            Report::new(&storage::RESTORE_TARGET_NOT_EMPTY, observed)
        );
        tracing::info!("{observed}");
    }
    Ok(restored)
}

/// Fails if a restore would give its first slots to a database whose server does not flush. The restore
/// itself reports any other error.
async fn require_flush(config: &NodeConfig, target: &Target) -> Result<(), Report> {
    for name in target.map.databases() {
        let marker = tim_config::commit_loss_file(name.as_str());
        if !config.storage.dsn_directory.join(marker).exists()
            && let Ok(database) = target.databases.store().database(name)
            && let Err(error @ tim_store::StoreError::Unflushed { .. }) = database.require_flush().await
            && !database.fences().await.is_ok_and(|fences| !fences.is_empty())
        {
            return Err(error.report());
        }
    }
    Ok(())
}

pub(crate) fn store_config(config: &NodeConfig) -> Result<StoreConfig, Report> {
    Ok(StoreConfig {
        cluster: config.node.cluster_id.clone(),
        keys: storage_key::load(&config.trust.storage_key_file, config.trust.retired_storage_keys)?,
    })
}

fn cluster(config: &NodeConfig) -> Result<Cluster, Report> {
    let federation = Some(&config.federation).filter(|federation| federation.is_enabled());
    let identity = federation.map(|federation| Identity::load(&federation.network, &federation.key_file));
    let id = identity.transpose()?.map(|identity| identity.id().to_string());
    Ok(backup::cluster(config, id))
}

pub(crate) fn limits(config: &NodeConfig) -> Limits {
    Limits {
        // A restore's streams, and its lease.
        connections: 5,
        connect: Duration::from_millis(config.storage.connect_timeout_millis),
        statement: Duration::from_millis(config.storage.statement_timeout_millis),
    }
}

pub(crate) fn dsns(config: &NodeConfig) -> anyhow::Result<Vec<(DatabaseName, String)>> {
    let mut dsns = Vec::new();
    for name in &config.storage.databases {
        let file = config.storage.dsn_directory.join(name);
        let dsn = tim_config::text::read(&file).map_err(|error| {
            let observed = format!(
                "database {name}: cannot read the DSN from {}: {error}",
                file.display()
            );
            Report::new(&storage::SECRET_MISSING, observed)
        })?;
        dsns.push((
            DatabaseName::new(name).context("storage.databases")?,
            dsn.trim().to_owned(),
        ));
    }
    Ok(dsns)
}
