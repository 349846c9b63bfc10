//! Derives the components' settings from the node's configuration.

use anyhow::Context;
use sha2::{Digest, Sha256};
use std::sync::Arc;
use std::time::Duration;
use tim_config::{AccountIds, Cursors, NodeConfig};
use tim_core::cursor_sets::CursorSets;
use tim_core::id::{DatabaseName, Epoch, Slot};
use tim_core::map::{HomePlacement, PartitionMap, Range};
use tim_store::StorageKeys;
use tim_telemetry::Settings;
use tim_wire::IdScheme;

/// The number of engine shards. A DSN that cannot be read yet counts as a database server.
pub(crate) fn engine_shards(config: &NodeConfig) -> usize {
    let is_sqlite = |name: &String| {
        let dsn = tim_config::text::read(&config.storage.dsn_directory.join(name));
        dsn.is_ok_and(|dsn| dsn.trim_start().starts_with("sqlite:"))
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    config
        .node
        .engine_shards_for(cores, config.storage.databases.iter().all(is_sqlite))
}

/// Returns the configured initial partition map. It is only a guess until the fences have been read.
pub(crate) fn guessed_map(config: &NodeConfig) -> anyhow::Result<Arc<PartitionMap>> {
    let mut ranges = Vec::new();
    for start in config.partitioning.ranges(&config.storage.databases) {
        ranges.push(Range {
            from: Slot(start.from),
            database: DatabaseName::new(&start.database).context("partitioning.layout")?,
            epoch: Epoch(1),
            homes: HomePlacement::PerConversation,
        });
    }
    let map = PartitionMap::new(ranges, 0).context("partitioning.layout")?;
    Ok(Arc::new(map))
}

/// Returns the rules of [`id_schemes`], among which the store selects.
pub(crate) fn account_rules(config: &NodeConfig, keys: &StorageKeys) -> Vec<Vec<u8>> {
    let schemes = id_schemes(config, keys.login_names());
    schemes.iter().map(IdScheme::rule).collect()
}

/// Returns a scheme for each of [`NodeConfig::id_formats`]. `key` is [`StorageKeys::login_names`].
pub(crate) fn id_schemes(config: &NodeConfig, key: [u8; 16]) -> Vec<IdScheme> {
    let accounts = &config.accounts;
    let scheme = match (accounts.seed, accounts.mask_seed.as_str()) {
        (0, "") => IdScheme::default(),
        (0, text) => IdScheme::with_mask_seed(text),
        (seed, _) => IdScheme::with_seed(seed),
    };
    let mut scheme = scheme.with_salt(accounts.salt.as_bytes());
    if config.federation.is_enabled() {
        scheme = scheme.with_addresses();
    }
    let of_format = |format| match format {
        AccountIds::Auto | AccountIds::Derived => scheme.clone(),
        AccountIds::Keyed => scheme.clone().with_key(key),
        AccountIds::Names => scheme.clone().with_names_as_ids(),
    };
    config.id_formats().into_iter().map(of_format).collect()
}

/// Returns the rule by which the databases record the settings that protect their data.
pub(crate) fn protections(config: &NodeConfig) -> tim_store::store::Protections {
    let config = config.clone();
    Box::new(move |recorded| config.protections(recorded))
}

/// Returns the device classes that share a cursor.
pub(crate) fn cursor_sets(sessions: &tim_config::Sessions) -> CursorSets {
    match sessions.cursors {
        Cursors::PerAccount => CursorSets::one_for_all(),
        Cursors::PerDeviceClass | Cursors::PerDevice => CursorSets::shared(&sessions.shared_cursors),
    }
}

/// Returns a hash that identifies the effective configuration.
pub(crate) fn config_hash(config: &NodeConfig) -> String {
    let text = toml::to_string(config).unwrap_or_default();
    hex::encode(Sha256::digest(text.as_bytes()))
}

/// Returns the telemetry settings of a node with this configuration.
pub fn telemetry_settings(config: &NodeConfig) -> Settings {
    Settings {
        service_namespace: config.node.cluster_id.clone(),
        service_instance_id: config.node.name.clone(),
        otlp_endpoint: config.telemetry.otlp_endpoint.clone(),
        log_filter: log_filter(&config.telemetry.log_filter),
        log_json: config.telemetry.log_json,
        trace_ratio: config.telemetry.trace_ratio,
        slow_request: Duration::from_millis(config.telemetry.slow_request_millis),
        ..Settings::new("tim-node", env!("CARGO_PKG_VERSION"))
    }
}

/// Extends each directive for a module of `tim_node` to the node's other crates, so that
/// `tim_node::accounts=debug` finds its module.
fn log_filter(filter: &str) -> String {
    let mut extended = filter.to_owned();
    for directive in filter
        .split(',')
        .filter_map(|directive| directive.trim().strip_prefix("tim_node::"))
    {
        for layer in ["runtime", "network", "service", "border", "edge", "admin"] {
            let own = directive
                .strip_prefix(layer)
                .filter(|rest| rest.starts_with([':', '=']));
            extended += &format!(
                ",tim_node_{layer}{}",
                own.map_or_else(|| format!("::{directive}"), str::to_owned)
            );
        }
    }
    extended
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn module_filters_reach_the_crate_that_has_the_module() {
        let filter = log_filter("info, tim_node::accounts::jwt=debug,tim_node::admin=trace");
        for expected in ["tim_node_service::accounts::jwt=debug", "tim_node_admin=trace"] {
            assert!(
                filter.split(',').any(|directive| directive == expected),
                "{filter}"
            );
        }
        assert_eq!(log_filter("info,tim_node=debug"), "info,tim_node=debug");
    }
}
