//! `tim-node repair` and `declare-restore`. They use the databases directly, and need no running node.

use crate::backup_commands::{Output, dsns, limits, store_config};
use crate::derived::telemetry_settings;
use anyhow::Context as _;
use clap::Args;
use serde_json::json;
use std::path::Path;
use std::time::Duration;
use tim_catalogue::Report;
use tim_catalogue::command_line::USAGE;
use tim_catalogue::storage::DAMAGE_FOUND;
use tim_config::NodeConfig;
use tim_core::id::DatabaseName;
use tim_store::repair::{self, Findings, Options};
use tim_store::{Content, Database, StorageKeys, Store, StoreConfig, migration, repartition, rewind};
use zeroize::Zeroizing;

/// How long telemetry may take to send what is queued.
const END_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub(crate) struct RepairArguments {
    /// List the damage, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Also delete damaged rows that are not messages, and rows whose key is unknown.
    #[arg(long)]
    all: bool,
    /// Instead, let a repartition clean up although its target DATABASE has lost rows (TIM-R142).
    #[arg(long, value_name = "DATABASE", conflicts_with_all = ["dry_run", "all"])]
    accept_target: Option<String>,
}

/// Runs `work` on a store, and closes that.
fn with_store<T>(
    config: StoreConfig,
    work: impl AsyncFnOnce(&Store) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    // Fails only if a provider is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let store = Store::new(config);
        let result = work(&store).await;
        store.close().await;
        result
    })
}

pub(crate) fn repair(config: &NodeConfig, arguments: &RepairArguments) -> anyhow::Result<Output> {
    with_store(store_config(config)?, async |store| {
        let telemetry = tim_telemetry::start(&telemetry_settings(config)).context("set up telemetry")?;
        let output = repair_all(config, store, arguments).await;
        telemetry.shutdown(END_TIMEOUT).await;
        output
    })
}

async fn repair_all(
    config: &NodeConfig,
    store: &Store,
    arguments: &RepairArguments,
) -> anyhow::Result<Output> {
    let mut databases = Vec::new();
    for (name, dsn) in dsns(config)? {
        let database = store
            .add(name, &dsn, limits(config))
            .map_err(|error| error.report())?;
        // This also checks the cluster and the storage key, so a wrong key never looks like damage.
        match migration::content(&database)
            .await
            .map_err(|error| error.report())?
        {
            Content::Current => databases.push(database),
            Content::Empty => {}
            Content::Partial(_) | Content::Outdated => {
                let observed = format!("database {} has an incomplete or older schema", database.name());
                let remedy = "start the nodes of this version, and then repeat the command";
                return Err(Report::new(&USAGE, observed).with_remedy(remedy).into());
            }
        }
    }
    if let Some(name) = &arguments.accept_target {
        return accept_target(&databases, name).await;
    }
    let options = Options {
        is_dry_run: arguments.dry_run,
        all: arguments.all,
    };
    let mut findings = Findings::default();
    for database in &databases {
        repair::run(database, options, &mut findings)
            .await
            .map_err(|error| error.report())?;
    }
    let mut remaining = findings.remaining_rows;
    if arguments.dry_run {
        remaining += findings.lost_messages + findings.repaired_rows;
    }
    let observed = format!("{remaining} rows are damaged or missing");
    Ok(Output {
        document: json!(findings),
        loss: (remaining > 0).then(|| Report::new(&DAMAGE_FOUND, observed)),
    })
}

async fn accept_target(databases: &[Database], name: &str) -> anyhow::Result<Output> {
    if let Some(database) = databases.iter().find(|database| database.name().as_str() == name)
        && repartition::accept_target(database)
            .await
            .map_err(|error| error.report())?
    {
        return Ok(Output {
            document: json!({"acceptedTarget": name}),
            loss: None,
        });
    }
    let observed = format!("database {name} is not the target of a repartition");
    Err(Report::new(&USAGE, observed)
        .with_remedy("name the database that TIM-R142 reports")
        .into())
}

/// Needs only the DSN, because the database may belong to no running cluster, or to one with stopped pods.
pub(crate) fn declare_restore(dsn_file: &Path) -> anyhow::Result<Output> {
    let unreadable = |error| Report::new(&USAGE, format!("cannot read {}: {error}", dsn_file.display()));
    let dsn = Zeroizing::new(tim_config::text::read(dsn_file).map_err(unreadable)?);
    // The declaration reads and writes nothing that is encrypted.
    let config = StoreConfig {
        cluster: String::new(),
        keys: StorageKeys::single(Zeroizing::new(std::array::from_fn(|index| index as u8)))?,
    };
    with_store(config, async |store| {
        let name = DatabaseName::new("restored")?;
        let added = store.add(name, dsn.trim(), limits(&NodeConfig::default()));
        let database = added.map_err(|error| error.report())?;
        let place = database.place();
        if rewind::declare_restore(&database)
            .await
            .map_err(|error| error.report())?
        {
            return Ok(Output {
                document: json!({"declared": place}),
                loss: None,
            });
        }
        let observed = format!("{place} has no table tim_timeline, so nothing was changed");
        let remedy = "correct the DSN; for a dump of an early release, see docs/how-to/old-data.md";
        Err(Report::new(&USAGE, observed).with_remedy(remedy).into())
    })
}
