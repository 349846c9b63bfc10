//! Renders `node.toml` from the driver's settings and the spec, with the user's overrides on top.

mod callback;
mod errors;

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use serde_json::Value as Json;
use tim_catalogue::{Report, configuration};
use tim_config::NodeConfig;
use tim_crds::{
    TimCluster,
    cluster::{DataCenter, ListenerName},
};
use toml::{Table, Value, value::Array};

use crate::{
    attachments, exposure, federation, names, restrictions,
    secret_files::{Provision, secret_files},
    trust,
};

/// The addresses and paths that the driver chooses.
#[derive(Debug, Clone)]
pub struct DriverSettings {
    /// Address of the client listener. The port comes from the spec on Kubernetes, and is a free one in a
    /// local cluster.
    pub client: SocketAddr,
    /// Address of the admin listener.
    pub admin: SocketAddr,
    /// Address of the border listener. Unused without `spec.dataCenter` or `spec.federation`.
    pub border: SocketAddr,
    /// Address of the directory listener. Unused without `spec.federation`.
    pub directory: SocketAddr,
    /// Address of the peer listener.
    pub peer: SocketAddr,
    /// Gossip seeds, as `host:port`.
    pub seeds: Vec<String>,
    /// Directory of the control group's state.
    pub data_directory: PathBuf,
    pub keyring_file: PathBuf,
    pub storage_key_file: PathBuf,
    /// The link key. Unused without `spec.dataCenter`.
    pub link_key_file: PathBuf,
    /// The federation key. Unused without `spec.federation`.
    pub federation_key_file: PathBuf,
    /// The first administrator's token; `None` for the node's default location.
    pub administrator_token_file: Option<PathBuf>,
    /// Directory of the CA and node certificates.
    pub tls_directory: PathBuf,
    /// Directory with one DSN file per database.
    pub dsn_directory: PathBuf,
    /// Where the files of [`secret_files`] are.
    pub secret_files: Provision,
    /// A directory that all nodes share, for attachments if no bucket is configured.
    pub attachments_directory: Option<PathBuf>,
    /// Directory of each listener's externally issued certificate. Empty if the node's environment provides
    /// them.
    pub certificates: BTreeMap<ListenerName, PathBuf>,
    /// Set if each node has its own file. If `None`, name and host come from the environment.
    pub node: Option<NodeIdentity>,
}

/// The identity of a node that has its own configuration file.
#[derive(Debug, Clone)]
pub struct NodeIdentity {
    pub name: String,
    /// Host at which peers reach the node.
    pub advertise_host: String,
}

/// Keys that the driver or other spec fields set. `config.inline` cannot override them.
const RESERVED: [&str; 33] = [
    "node.name",
    "node.cluster_id",
    "node.data_directory",
    "listeners.client",
    "listeners.admin",
    "listeners.peer",
    "listeners.advertise_host",
    "listeners.advertise_port",
    "trust.keyring_file",
    "trust.storage_key_file",
    "trust.tls_directory",
    "admin.first_token_file",
    "storage.databases",
    "storage.dsn_directory",
    "partitioning.layout",
    "presence.redis.url_file",
    "calls.turn_urls",
    "calls.turn_secret_file",
    "listeners.border",
    "data_center.name",
    "data_center.resync",
    "data_center.link_key_file",
    "data_center.members",
    "listeners.directory",
    "federation.network",
    "federation.key_file",
    "federation.directory_node",
    "federation.bootstrap",
    "federation.allow",
    "federation.deny",
    "federation.private_networks",
    "federation.advertise",
    "federation.partners",
];

/// Returns the names of a cluster's databases, in spec order.
pub fn databases(cluster: &TimCluster) -> Vec<String> {
    if cluster.spec.databases.is_empty() {
        return vec![names::ONLY_DATABASE.to_owned()];
    }
    cluster
        .spec
        .databases
        .iter()
        .map(|database| database.name.clone())
        .collect()
}

/// Renders `node.toml`. The caller first fills in the members' addresses with
/// [`crate::data_centers::with_endpoints`].
///
/// # Errors
/// `config.inline` has an unknown key (`TIM-C101`), or an invalid value or reserved key (`TIM-C102`), or a
/// restriction has no value (`TIM-C124`). The error lasts until the spec is fixed.
pub fn render(cluster: &TimCluster, surroundings: &DriverSettings) -> Result<String, Report> {
    restrictions::check(cluster)?;
    let mut table = own(cluster, surroundings);
    if let Some(turn) = &cluster.spec.calls.turn {
        merge(&mut table, placed("calls.turn_urls", turn.urls.clone().into()));
    }
    // Defaults are left to the node.
    if let Some(rebalance) = &cluster.spec.rebalance {
        merge(&mut table, placed("rebalance.enabled", rebalance.enabled.into()));
        if let Some(percent) = rebalance.percent_per_minute {
            merge(&mut table, placed("rebalance.percent_per_minute", percent.into()));
        }
    }
    if let Some(data_center) = &cluster.spec.data_center {
        merge(&mut table, data_center_sections(data_center, surroundings));
    }
    if let Some(spec) = &cluster.spec.federation {
        federation::check(cluster)?;
        // The other keys are in `federation::SETTINGS_FILE`.
        for (key, value) in [
            ("federation.network", spec.network.clone()),
            (
                "federation.key_file",
                surroundings.federation_key_file.display().to_string(),
            ),
            ("listeners.border", surroundings.border.to_string()),
            ("listeners.directory", surroundings.directory.to_string()),
        ] {
            merge(&mut table, placed(key, value.into()));
        }
    }
    let inline = inline(cluster)?;
    if let Some(key) = RESERVED.iter().find(|key| holds(&inline, key)) {
        let observed = format!("spec.config.inline: {key} is derived from the spec and cannot be overridden");
        return Err(Report::new(&configuration::INVALID_VALUE, observed)
            .with_remedy("remove the key from spec.config.inline"));
    }
    merge(&mut table, attachment_storage(cluster, surroundings, &inline)?);
    merge(&mut table, secret_paths(cluster, surroundings, &inline)?);
    merge(&mut table, inline);
    trust_proxies(cluster, &mut table)?;
    let text = toml::to_string(&table).map_err(|error| invalid(&error.to_string()))?;
    let config = read(&text)?;
    // If Secrets or environment variables add keys, only the node can validate the complete configuration.
    if cluster.spec.config.secret_refs.is_empty() && !environment_sets_keys(cluster) {
        check(with_profile(config, table)).map_err(|report| {
            if let Some(problem) = report.observed().strip_prefix("calls.turn_urls: ") {
                return Report::new(report.cause(), format!("spec.calls.turn.urls: {problem}"));
            }
            let is_of_spec =
                cluster.spec.attachments.s3.is_some() && report.observed().starts_with("attachments.s3");
            let prefix = if is_of_spec {
                "spec."
            } else {
                "spec.config.inline: "
            };
            Report::new(report.cause(), format!("{prefix}{}", report.observed()))
        })?;
    }
    Ok(text)
}

/// Adds the spec's `tlsProxy` fields to `listeners.trusted_proxies`.
fn trust_proxies(cluster: &TimCluster, table: &mut Table) -> Result<(), Report> {
    exposure::check_proxies(cluster, holds(table, "listeners.forwarded_header"))?;
    let proxies = exposure::proxies(cluster);
    // A value of another type is refused when the text is read.
    if let Some(Value::Table(listeners)) = table.get_mut("listeners")
        && !proxies.is_empty()
        && let Value::Array(trusted) = listeners
            .entry("trusted_proxies")
            .or_insert(Value::Array(Array::new()))
    {
        trusted.extend(proxies.into_iter().map(Value::from));
    }
    Ok(())
}

/// Returns the settings that name the files of [`secret_files`].
fn secret_paths(
    cluster: &TimCluster,
    surroundings: &DriverSettings,
    inline: &Table,
) -> Result<Table, Report> {
    let mut table = Table::new();
    for secret in secret_files(&cluster.spec) {
        for file in &secret.files {
            if holds(inline, &file.setting) {
                return Err(overridden(&file.setting, secret.volume.field));
            }
            let path = secret.path(file, &surroundings.secret_files);
            merge(
                &mut table,
                placed(&file.setting, path.display().to_string().into()),
            );
        }
    }
    Ok(table)
}

fn overridden(key: &str, field: &str) -> Report {
    invalid(&format!("{key} is derived from {field} and cannot be overridden"))
}

/// Selects the spec's bucket, or else the shared directory unless `config.inline` names a bucket.
fn attachment_storage(
    cluster: &TimCluster,
    surroundings: &DriverSettings,
    inline: &Table,
) -> Result<Table, Report> {
    let Some(s3) = &cluster.spec.attachments.s3 else {
        let directory = surroundings.attachments_directory.as_ref();
        let directory = directory.filter(|_| !holds(inline, "attachments.s3"));
        let section =
            directory.map(|path| placed("attachments.directory", path.display().to_string().into()));
        return Ok(section.unwrap_or_default());
    };
    let section = attachments::s3_section(s3);
    let mut keys = section.keys().map(|key| format!("attachments.s3.{key}"));
    match keys.find(|key| holds(inline, key)) {
        Some(key) => Err(overridden(&key, "spec.attachments.s3")),
        None => Ok(placed("attachments.s3", section.into())),
    }
}

/// Validates the content of `config.secretRefs`, given as (`NAME/KEY`, text), on top of the rendered
/// `node.toml`.
///
/// # Errors
/// A file is not TOML (`TIM-C103`), or has an unknown key (`TIM-C101`) or an invalid value (`TIM-C102`). The
/// report names the key or line but never a value. Missing keys are left to the node, whose environment may
/// supply them.
pub fn check_secrets(
    cluster: &TimCluster,
    node_toml: &str,
    secrets: &[(String, &str)],
) -> Result<(), Report> {
    let mut whole: Table = toml::from_str(node_toml).unwrap_or_default();
    for (name, text) in secrets {
        let report = |cause, error: &toml::de::Error, reason: &str| {
            let before = error
                .span()
                .and_then(|span| text.get(..span.start))
                .unwrap_or_default();
            let line = before.matches('\n').count() + 1;
            Report::new(cause, format!("Secret {name}, line {line}: {reason}"))
        };
        let table: Table = toml::from_str(text)
            .map_err(|error| report(&configuration::UNREADABLE_FILE, &error, "not valid TOML"))?;
        if let Err(error) = toml::from_str::<NodeConfig>(text) {
            let reason = first_line(error.message());
            if let Some(key) = errors::unknown_key(&error) {
                return Err(report(&configuration::UNKNOWN_FIELD, &error, &key));
            }
            if !reason.starts_with("missing field") {
                return Err(report(&configuration::INVALID_VALUE, &error, "invalid value"));
            }
        }
        restrictions::check_secret(name, text)?;
        merge(&mut whole, table);
    }
    callback::check(cluster, &whole)?;
    if secrets.is_empty() || environment_sets_keys(cluster) {
        return Ok(());
    }
    // This fails if a key is missing.
    let Ok(config) = whole.clone().try_into::<NodeConfig>() else {
        return Ok(());
    };
    match check(with_profile(config, whole)) {
        Err(report) if report.cause() == &configuration::INVALID_VALUE => {
            let key = report.observed().split([':', ' ']).next().unwrap_or_default();
            let hint = match report.observed().rsplit_once("; valid: ") {
                Some((_, valid)) => format!("valid: {valid}"),
                None => "see the configuration reference".to_owned(),
            };
            let observed = format!("spec.config: {key} has an invalid value; {hint}");
            Err(Report::new(report.cause(), observed))
        }
        _ => Ok(()),
    }
}

/// Parses the text as the node will, so that a mistake is reported before any node restarts.
fn read(text: &str) -> Result<NodeConfig, Report> {
    toml::from_str(text).map_err(|error| {
        let path = errors::path(&error);
        let reason = first_line(error.message());
        match errors::unknown_key(&error) {
            Some(key) => Report::new(
                &configuration::UNKNOWN_FIELD,
                format!("spec.config.inline: {key}"),
            ),
            None if path.is_empty() => invalid(reason),
            None => invalid(&format!("{path}: {reason}")),
        }
    })
}

/// Applies the profile as the node will. `config` was read from `explicit`.
fn with_profile(config: NodeConfig, explicit: Table) -> NodeConfig {
    let mut whole = config.security.profile.defaults();
    merge(&mut whole, explicit);
    whole.try_into::<NodeConfig>().unwrap_or(config)
}

/// Validates the values as the node will.
fn check(mut config: NodeConfig) -> Result<(), Report> {
    // On Kubernetes, these come from each pod's environment.
    for told in [&mut config.node.name, &mut config.listeners.advertise_host] {
        if told.is_empty() {
            "node-0".clone_into(told);
        }
    }
    config.validate().map_err(|error| error.report().clone())
}

/// Returns whether `pod.overlay` sets configuration keys through environment variables.
fn environment_sets_keys(cluster: &TimCluster) -> bool {
    let overlay = &cluster.spec.pod.overlay;
    let containers = overlay.get("spec").and_then(|spec| spec["containers"].as_array());
    containers.into_iter().flatten().any(|container| {
        let variables = container["env"].as_array().into_iter().flatten();
        let mut names = variables.filter_map(|variable| variable["name"].as_str());
        container["envFrom"].is_array()
            || names.any(|name| name.starts_with(tim_config::environment_prefix()))
    })
}

/// Returns whether a node can parse the text.
pub fn is_toml(text: &str) -> bool {
    text.parse::<Table>().is_ok()
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}

fn invalid(reason: &str) -> Report {
    Report::new(
        &configuration::INVALID_VALUE,
        format!("spec.config.inline: {reason}"),
    )
}

/// Returns the settings from the spec and the driver. Only values that differ from the node's defaults belong
/// here, so that an operator release does not freeze those defaults.
fn own(cluster: &TimCluster, surroundings: &DriverSettings) -> Table {
    let spec = &cluster.spec;
    let path = |path: &PathBuf| Value::from(path.display().to_string());
    let mut node = table([
        ("cluster_id", cluster.cluster_id().into()),
        ("data_directory", path(&surroundings.data_directory)),
    ]);
    let mut listeners = table([
        ("client", listener(cluster, surroundings, ListenerName::Client)),
        ("admin", listener(cluster, surroundings, ListenerName::Admin)),
        ("peer", surroundings.peer.to_string().into()),
    ]);
    if let Some(place) = &surroundings.node {
        node.insert("name".into(), place.name.clone().into());
        listeners.insert("advertise_host".into(), place.advertise_host.clone().into());
    }
    let trust = table([
        ("keyring_file", path(&surroundings.keyring_file)),
        ("storage_key_file", path(&surroundings.storage_key_file)),
        ("tls_directory", path(&surroundings.tls_directory)),
    ]);
    let storage = table([
        ("databases", texts(databases(cluster))),
        ("dsn_directory", path(&surroundings.dsn_directory)),
    ]);
    let drain = table([
        ("timeout_seconds", spec.drain.timeout_seconds.into()),
        ("settle_seconds", spec.drain.settle_seconds.into()),
        ("connections_per_second", spec.drain.connections_per_second.into()),
    ]);
    let layout: Array = crate::layout::initial(spec)
        .iter()
        .map(|range| {
            table([
                ("from", i64::from(range.from).into()),
                ("database", range.database.clone().into()),
            ])
            .into()
        })
        .collect();
    let mut whole = table([
        ("node", node.into()),
        ("listeners", listeners.into()),
        ("trust", trust.into()),
        (
            "membership",
            table([("seeds", texts(surroundings.seeds.clone()))]).into(),
        ),
        ("storage", storage.into()),
        ("partitioning", table([("layout", Value::Array(layout))]).into()),
        ("drain", drain.into()),
    ]);
    if let Some(endpoint) = &spec.telemetry.otlp_endpoint {
        whole.insert(
            "telemetry".into(),
            table([("otlp_endpoint", endpoint.clone().into())]).into(),
        );
    }
    if let Some(file) = &surroundings.administrator_token_file {
        whole.insert("admin".into(), table([("first_token_file", path(file))]).into());
    }
    whole
}

fn data_center_sections(data_center: &DataCenter, surroundings: &DriverSettings) -> Table {
    let members = data_center.members.iter().map(|member| {
        let mut entry = table([
            ("name", member.name.clone().into()),
            ("number", i64::from(member.number).into()),
            ("retired", member.retired.into()),
        ]);
        for (key, value) in [("address", &member.address), ("client_url", &member.client_url)] {
            entry.extend(value.clone().map(|value| (key.to_owned(), value.into())));
        }
        Value::Table(entry)
    });
    let link_key_file = surroundings.link_key_file.display().to_string();
    let section = table([
        ("name", data_center.name.clone().into()),
        ("resync", i64::from(data_center.resync).into()),
        ("link_key_file", link_key_file.into()),
        ("members", Value::Array(members.collect())),
    ]);
    let mut sections = placed("listeners.border", surroundings.border.to_string().into());
    sections.insert("data_center".into(), section.into());
    sections
}

fn listener(cluster: &TimCluster, surroundings: &DriverSettings, name: ListenerName) -> Value {
    let address = match name {
        ListenerName::Client => surroundings.client,
        ListenerName::Admin => surroundings.admin,
        ListenerName::Border => surroundings.border,
        ListenerName::Directory => surroundings.directory,
    };
    let mut listener = table([
        ("address", address.to_string().into()),
        ("tls", cluster.spec.listener(name).tls.into()),
    ]);
    if let Some(folder) = surroundings.certificates.get(&name) {
        for (key, file) in [
            ("certificate_file", trust::LISTENER_CERTIFICATE_FILE),
            ("key_file", trust::LISTENER_KEY_FILE),
        ] {
            listener.insert(key.into(), folder.join(file).display().to_string().into());
        }
    }
    listener.into()
}

fn texts(texts: Vec<String>) -> Value {
    Value::Array(texts.into_iter().map(Value::from).collect())
}

fn table<const N: usize>(entries: [(&str, Value); N]) -> Table {
    entries
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value))
        .collect()
}

/// Returns `config.inline` as TOML.
///
/// # Errors
/// A number is too large.
pub fn inline(cluster: &TimCluster) -> Result<Table, Report> {
    let mut table = Table::new();
    for (key, value) in &cluster.spec.config.inline {
        if let Some(value) = to_toml(value).map_err(|reason| invalid(&format!("{key}: {reason}")))? {
            merge(&mut table, placed(key, value));
        }
    }
    Ok(table)
}

/// Expands a dotted key into nested tables: `sessions.commands_off` becomes `commands_off` in `sessions`.
fn placed(key: &str, value: Value) -> Table {
    /// Deeper than any section. The remainder of a longer key is rejected as unknown.
    const PARTS_MAX: usize = 8;
    let mut sections: Vec<&str> = key.splitn(PARTS_MAX, '.').collect();
    let name = sections.pop().unwrap_or_default();
    let innermost = table([(name, value)]);
    sections
        .into_iter()
        .rfold(innermost, |inner, section| table([(section, inner.into())]))
}

/// TOML has no null: a null key counts as absent, unless [`restrictions::check`] refuses it.
fn to_toml(value: &Json) -> Result<Option<Value>, &'static str> {
    Ok(Some(match value {
        Json::Null => return Ok(None),
        Json::Bool(value) => Value::Boolean(*value),
        Json::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(integer), _) => Value::Integer(integer),
            (None, Some(float)) => Value::Float(float),
            (None, None) => return Err("the number is too large"),
        },
        Json::String(text) => Value::String(text.clone()),
        Json::Array(items) => {
            let items: Result<Vec<Option<Value>>, _> = items.iter().map(to_toml).collect();
            Value::Array(items?.into_iter().flatten().collect())
        }
        Json::Object(fields) => {
            let mut table = Table::new();
            for (key, field) in fields {
                if let Some(field) = to_toml(field)? {
                    table.insert(key.clone(), field);
                }
            }
            Value::Table(table)
        }
    }))
}

fn holds(table: &Table, dotted: &str) -> bool {
    match dotted.split_once('.') {
        Some((section, rest)) => {
            matches!(table.get(section), Some(Value::Table(inner)) if holds(inner, rest))
        }
        None => table.contains_key(dotted),
    }
}

fn merge(below: &mut Table, above: Table) {
    for (key, value) in above {
        match (below.get_mut(&key), value) {
            (Some(Value::Table(inner)), Value::Table(value)) => merge(inner, value),
            (_, value) => {
                below.insert(key, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tim_crds::TimClusterSpec;

    use super::*;

    fn surroundings() -> DriverSettings {
        let any = |port| SocketAddr::from(([127, 0, 0, 1], port));
        DriverSettings {
            client: any(5080),
            admin: any(5082),
            border: any(5084),
            directory: any(5085),
            peer: any(5083),
            seeds: vec!["chat-nodes:5083".into()],
            data_directory: "/data".into(),
            keyring_file: "/k/keyring.toml".into(),
            storage_key_file: "/s/storage.key".into(),
            link_key_file: "/l/link.key".into(),
            federation_key_file: "/f/cluster.key".into(),
            administrator_token_file: Some("/a/token".into()),
            tls_directory: "/tls".into(),
            dsn_directory: "/dsn".into(),
            secret_files: Provision::Copied("/keys".into()),
            attachments_directory: Some("/files".into()),
            certificates: BTreeMap::new(),
            node: Some(NodeIdentity {
                name: "chat-0".into(),
                advertise_host: "127.0.0.1".into(),
            }),
        }
    }

    fn cluster(spec: Json) -> anyhow::Result<TimCluster> {
        let spec: TimClusterSpec = serde_json::from_value(spec)?;
        let mut cluster = TimCluster::new("chat", spec);
        cluster.metadata.namespace = Some("eu".into());
        Ok(cluster)
    }

    #[test]
    fn attachments_use_the_shared_directory_unless_a_bucket_is_set() -> anyhow::Result<()> {
        let rendered = |spec| -> anyhow::Result<tim_config::Attachments> {
            let config: NodeConfig = toml::from_str(&render(&cluster(spec)?, &surroundings())?)?;
            Ok(config.attachments)
        };
        let s3 = |bucket: &str| json!({"s3": {"bucket": bucket, "credentialsSecretRef": {"name": "keys"}}});
        assert_eq!(rendered(json!({}))?.directory, PathBuf::from("/files"));
        assert_eq!(
            rendered(json!({"attachments": s3("b")}))?.directory,
            PathBuf::new()
        );
        let inline = json!({"inline": {"attachments.s3.bucket": "other"}});
        for (spec, expected) in [
            (json!({"attachments": s3("s3://b")}), "spec.attachments.s3.bucket"),
            (
                json!({"attachments": s3("b"), "config": inline}),
                "cannot be overridden",
            ),
            (
                json!({"attachments": s3("b"), "config": {"inline": {"attachments.s3.access_key_id_file": "/id"}}}),
                "access_key_id_file is derived from spec.attachments.s3",
            ),
        ] {
            let error = rendered(spec).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
        Ok(())
    }

    #[test]
    fn rebalancing_is_rendered_only_if_it_is_set() -> anyhow::Result<()> {
        assert!(!render(&cluster(json!({}))?, &surroundings())?.contains("rebalance"));
        let off = cluster(json!({"rebalance": {"enabled": false}}))?;
        assert!(
            !toml::from_str::<NodeConfig>(&render(&off, &surroundings())?)?
                .rebalance
                .enabled
        );
        let cluster = cluster(json!({"rebalance": {"percentPerMinute": 10}}))?;
        let config: NodeConfig = toml::from_str(&render(&cluster, &surroundings())?)?;
        assert_eq!(
            (config.rebalance.enabled, config.rebalance.percent_per_minute),
            (true, 10)
        );
        Ok(())
    }

    #[test]
    fn node_accepts_rendered_configuration() -> anyhow::Result<()> {
        let cluster = cluster(json!({
            "databases": [{"name": "d0", "dsnSecretRef": {"name": "s"}}],
            "partitioning": {"layout": [{"from": 0, "database": "d0"}]},
            "telemetry": {"otlpEndpoint": "http://c:4317"},
            "config": {"inline": {"storage": {"connections_max": 4}, "telemetry": {"log_filter": "debug"}}}
        }))?;
        let config: NodeConfig = toml::from_str(&render(&cluster, &surroundings())?)?;
        config.validate()?;
        assert_eq!(config.node.cluster_id, "eu.chat");
        assert_eq!(config.storage.databases, ["d0"]);
        assert_eq!(config.storage.connections_max, 4);
        assert_eq!(config.telemetry.otlp_endpoint, "http://c:4317");
        assert_eq!(config.telemetry.log_filter, "debug");
        assert_eq!(config.drain.timeout_seconds, 300);
        Ok(())
    }

    #[test]
    fn dotted_keys_are_accepted() -> anyhow::Result<()> {
        let cluster = cluster(json!({"config": {"inline": {
            "accounts.passwords.workers": 2,
            "sessions": {"per_account_max": 3},
            "sessions.commands_off": [14]
        }}}))?;
        let config: NodeConfig = toml::from_str(&render(&cluster, &surroundings())?)?;
        assert_eq!(config.accounts.passwords.workers, 2);
        assert_eq!(config.sessions.per_account_max, 3);
        assert_eq!(config.sessions.commands_off, [14]);
        Ok(())
    }

    #[test]
    fn renamed_key_is_refused_with_its_new_name() -> anyhow::Result<()> {
        let cluster = cluster(json!({"config": {"inline": {"accounts": {"strangers_may_write": true}}}}))?;
        let error = render(&cluster, &surroundings()).unwrap_err().to_string();
        assert!(error.contains("accounts.allow_non_friend_messages"), "{error}");
        Ok(())
    }

    #[test]
    fn listener_uses_its_certificate_directory() -> anyhow::Result<()> {
        let cluster = cluster(json!({"listeners": [{"name": "client", "port": 5080, "tls": true}]}))?;
        let mut surroundings = surroundings();
        surroundings
            .certificates
            .insert(ListenerName::Client, "/c/client".into());
        let config: NodeConfig = toml::from_str(&render(&cluster, &surroundings)?)?;
        let listeners = config.listeners;
        assert_eq!(
            listeners.client.certificate_file,
            PathBuf::from("/c/client/tls.crt")
        );
        assert_eq!(listeners.client.key_file, PathBuf::from("/c/client/tls.key"));
        assert!(listeners.admin.certificate().is_none());
        Ok(())
    }

    #[test]
    fn no_databases_means_one_sqlite_file() -> anyhow::Result<()> {
        let config: NodeConfig = toml::from_str(&render(&cluster(json!({}))?, &surroundings())?)?;
        assert_eq!(config.storage.databases, ["sqlite"]);
        Ok(())
    }

    #[test]
    fn validation_is_left_to_node_if_environment_sets_keys() -> anyhow::Result<()> {
        let of = |name: &str| {
            cluster(json!({
                "config": {"inline": {"webhooks": {"url": "https://hooks.example.org/"}}},
                "pod": {"overlay": {"spec": {"containers": [
                    {"name": "node", "env": [{"name": name, "value": "/hooks/secret"}]}
                ]}}}
            }))
        };
        assert!(render(&of("TIM_WEBHOOKS__SECRET_FILE")?, &surroundings()).is_ok());
        assert!(render(&of("TZ")?, &surroundings()).is_err());
        Ok(())
    }

    #[test]
    fn invalid_overrides_are_reported_when_rendering() -> anyhow::Result<()> {
        for (inline, code, part) in [
            (
                json!({"storage": {"connection_max": 4}}),
                "TIM-C101",
                "`connection_max`; did you mean storage.connections_max?",
            ),
            (json!({"sesions": {}}), "TIM-C101", "did you mean sessions?"),
            (
                json!({"sessions": {"per_account_max": -1}}),
                "TIM-C102",
                "sessions.per_account_max: invalid value",
            ),
            (
                json!({"storage": {"connections_max": "four"}}),
                "TIM-C102",
                "four",
            ),
            (
                json!({"node": {"cluster_id": "other"}}),
                "TIM-C102",
                "node.cluster_id",
            ),
            (json!({"node.cluster_id": "other"}), "TIM-C102", "node.cluster_id"),
            (
                json!({"telemetry": {"trace_ratio": 7}}),
                "TIM-C102",
                "telemetry.trace_ratio",
            ),
            (
                json!({"webhooks": {"url": "https://hooks.example.org/"}}),
                "TIM-C105",
                "webhooks.secret_file",
            ),
            (
                json!({"security.profile": "public", "accounts": {"users": "anyone", "ids": "names"}}),
                "TIM-C102",
                "accounts.registration",
            ),
            (
                json!({"partitioning": {"layout": []}}),
                "TIM-C102",
                "partitioning.layout",
            ),
        ] {
            let cluster = cluster(json!({"config": {"inline": inline}}))?;
            let report = render(&cluster, &surroundings()).expect_err("refused");
            assert_eq!(report.cause().code, code, "{report}");
            assert!(report.observed().contains(part), "{report}");
        }
        Ok(())
    }
}
