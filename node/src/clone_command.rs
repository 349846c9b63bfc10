//! `tim-node clone`, which binds copies of another cluster's databases to the configured cluster.

use crate::backup_commands::{dsns, limits, store_config};
use tim_catalogue::{Report, command_line::USAGE};
use tim_config::NodeConfig;
use tim_store::{Content, Database, Store, StoreConfig, StoreError, migration, rewind};

/// Changes nothing unless every database is a copy. Returns how many it has bound. Safe to repeat.
pub(crate) fn run(config: &NodeConfig, original: &str) -> anyhow::Result<usize> {
    if original == config.node.cluster_id {
        let report = Report::new(
            &USAGE,
            format!("the clone has the original's cluster ID, {original}"),
        );
        return Err(report
            .with_remedy("give the clone another node.cluster_id")
            .into());
    }
    // Fails only if a provider is installed already.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let store = Store::new(StoreConfig {
            cluster: original.to_owned(),
            ..store_config(config)?
        });
        let bound = bind_all(config, &store).await;
        store.close().await;
        bound
    })
}

async fn bind_all(config: &NodeConfig, store: &Store) -> anyhow::Result<usize> {
    let cluster = &config.node.cluster_id;
    let mut copies = Vec::new();
    for (name, dsn) in dsns(config)? {
        let database = store
            .add(name, &dsn, limits(config))
            .map_err(|error| error.report())?;
        if needs_binding(&database, cluster).await? {
            copies.push(database);
        }
    }
    for database in &copies {
        rewind::bind_clone(database, cluster)
            .await
            .map_err(|error| error.report())?;
    }
    Ok(copies.len())
}

async fn needs_binding(database: &Database, cluster: &str) -> Result<bool, Report> {
    match migration::content(database).await {
        Err(StoreError::ForeignCluster { bound_to, .. }) if bound_to == cluster => return Ok(false),
        Err(error) => return Err(error.report()),
        Ok(Content::Empty | Content::Partial(_)) => {
            return Err(migration::empty(database, "holds no complete copy").report());
        }
        Ok(Content::Outdated | Content::Current) => {}
    }
    if rewind::is_copy(database).await.map_err(|error| error.report())? {
        return Ok(true);
    }
    let observed = format!(
        "database {} ({}) may be the original, so nothing was changed",
        database.name(),
        database.place()
    );
    Err(Report::new(&USAGE, observed).with_remedy(
        "correct the DSN; if it does lead to a copy, first run tim declare-restore with that DSN",
    ))
}
