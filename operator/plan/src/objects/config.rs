//! The configuration of one revision: an immutable Secret, named by its content, with node.toml and a copy of
//! each of `config.secretRefs`. A node that restarts reads the configuration that its pod was created with.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tim_catalogue::Report;
use tim_crds::{
    TimCluster,
    cluster::{ListenerName, PEER_PORT},
    labels,
};

use super::{CONFIG_COMPONENT, Source, meta::metadata, paths};
use crate::{
    names,
    node_config::{DriverSettings, check_secrets, inline, render},
    secret_files::Provision,
    trust,
};

/// Secret key and file name of the configuration.
pub(crate) const NODE_TOML: &str = "node.toml";

/// Returns the key and file name of the copy of `config.secretRefs[index]`.
pub(super) fn extra_file(index: usize) -> String {
    format!("{index}.toml")
}

/// Returns the files by key, or `None` while one of `config.secretRefs` is missing.
pub(super) fn files(
    cluster: &TimCluster,
    config_secrets: &BTreeMap<String, Option<String>>,
) -> Result<Option<BTreeMap<String, String>>, Report> {
    let node_toml = node_toml(cluster)?;
    let mut secrets = Vec::new();
    for reference in &cluster.spec.config.secret_refs {
        let name = format!("{}/{}", reference.name, reference.key);
        let Some(Some(content)) = config_secrets.get(&name) else {
            return Ok(None);
        };
        secrets.push((name, content.as_str()));
    }
    check_secrets(cluster, &node_toml, &secrets)?;
    let mut files = BTreeMap::from([(NODE_TOML.to_owned(), without_databases(&node_toml))]);
    for (index, (_, content)) in secrets.into_iter().enumerate() {
        files.insert(extra_file(index), content.to_owned());
    }
    files.extend(super::backup::files(cluster, &node_toml)?);
    Ok(Some(files))
}

/// Returns the files of a configuration Secret in the order in which a node reads them.
pub(crate) fn texts(files: &BTreeMap<String, impl AsRef<[u8]>>) -> Vec<String> {
    let extra = (0..files.len()).map_while(|index| files.get(&extra_file(index)));
    let ordered = files
        .get(NODE_TOML)
        .into_iter()
        .chain(extra)
        .chain(files.get(super::backup::BACKUP_TOML));
    ordered
        .map(|text| String::from_utf8_lossy(text.as_ref()).into_owned())
        .collect()
}

/// Returns what the user has written, for a configuration from which no [`files`] can be made.
pub(super) fn unchecked_texts(
    cluster: &TimCluster,
    config_secrets: &BTreeMap<String, Option<String>>,
) -> Vec<String> {
    let references = cluster.spec.config.secret_refs.iter();
    let secrets = references.filter_map(|reference| {
        config_secrets
            .get(&format!("{}/{}", reference.name, reference.key))?
            .clone()
    });
    inline(cluster)
        .into_iter()
        .map(|table| table.to_string())
        .chain(secrets)
        .collect()
}

/// Removes the keys that nodes read from [`crate::databases::LIST_FILE`], which must not change this Secret's
/// name.
fn without_databases(node_toml: &str) -> String {
    let mut table: toml::Table = toml::from_str(node_toml).unwrap_or_default();
    for (section, key) in [("storage", "databases"), ("partitioning", "layout")] {
        if let Some(toml::Value::Table(section)) = table.get_mut(section) {
            section.remove(key);
        }
    }
    table.to_string()
}

pub(super) fn secret(source: &Source<'_>, files: &BTreeMap<String, String>) -> Value {
    let mut metadata = metadata(source, source.config_secret);
    metadata["labels"][labels::LABEL_COMPONENT] = CONFIG_COMPONENT.into();
    let data: Value = files
        .iter()
        .map(|(key, text)| (key.as_str(), STANDARD.encode(text)))
        .collect();
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "immutable": true, "data": data})
}

/// Renders the file shared by all nodes. Each takes its name, address, IP families and zone from its pod.
fn node_toml(cluster: &TimCluster) -> Result<String, Report> {
    let any = |port| SocketAddr::from((Ipv4Addr::UNSPECIFIED, port));
    let namespace = cluster.metadata.namespace.as_deref().unwrap_or("default");
    render(
        &super::data_center::with_service_addresses(cluster),
        &DriverSettings {
            client: any(cluster.spec.listener(ListenerName::Client).port),
            admin: any(cluster.spec.listener(ListenerName::Admin).port),
            border: any(cluster.spec.listener(ListenerName::Border).port),
            directory: any(cluster.spec.listener(ListenerName::Directory).port),
            peer: any(PEER_PORT),
            seeds: vec![format!(
                "{}.{namespace}.svc:{PEER_PORT}",
                names::nodes_service(cluster.metadata.name.as_deref().unwrap_or_default())
            )],
            data_directory: paths::DATA.into(),
            keyring_file: format!("{}/{}", paths::CLUSTER, trust::KEY_RING_FILE).into(),
            storage_key_file: format!("{}/{}", paths::STORAGE, trust::STORAGE_KEY_FILE).into(),
            link_key_file: format!("{}/{}", paths::LINK, trust::LINK_KEY_FILE).into(),
            federation_key_file: format!("{}/{}", paths::FEDERATION, trust::FEDERATION_KEY_FILE).into(),
            administrator_token_file: None,
            tls_directory: paths::TLS.into(),
            dsn_directory: paths::DATABASES.into(),
            secret_files: Provision::Mounted,
            attachments_directory: None,
            certificates: BTreeMap::new(),
            node: None,
        },
    )
}
