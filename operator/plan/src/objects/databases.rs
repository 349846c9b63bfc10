//! The Secret from which nodes read the list of databases and their DSNs. Pods mount it whole, so it changes
//! without a restart.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tim_config::RESTORE_ID_FILE;
use tim_crds::TimCluster;

use super::{meta::cluster_metadata, paths};
use crate::{
    backup::restore_id,
    databases::{LIST_FILE, Usage, parse_list, render_list},
    names,
    observed::Dsn,
};

/// The keys of a Secret and their values.
pub type SecretData = BTreeMap<String, Vec<u8>>;

/// The Secrets from which the nodes' database Secret is made. Not `Debug`, because they hold passwords.
#[derive(Clone, Default)]
pub struct DatabaseSecrets {
    /// The Secret of each `dsnSecretRef` that exists, by the database's name.
    pub referenced: BTreeMap<String, SecretData>,
    /// The nodes' database Secret as it is now.
    pub current: SecretData,
    /// See [`crate::held_data`].
    pub has_held_data: bool,
}

/// Returns the Secret, and the state of the DSN of each database that the spec lists or that is retained.
pub(super) fn secret(usage: &Usage<'_>, secrets: &DatabaseSecrets) -> (Value, BTreeMap<String, Dsn>) {
    let cluster = usage.cluster;
    let previous = secrets.current.get(LIST_FILE).map(|file| parse_list(file));
    let list = usage.list(&previous.unwrap_or_default());
    let mut data = SecretData::new();
    let mut states = BTreeMap::new();
    for name in &list {
        let (state, files) = files(cluster, name, secrets);
        // Each pod would write to a SQLite file of its own.
        let is_unshared =
            matches!(&state, Dsn::Found { scheme } if scheme == "sqlite") && cluster.spec.replicas > 1;
        data.extend(files.filter(|_| !is_unshared).unwrap_or_else(|| {
            let is_own = |key: &String| key.split('.').next() == Some(name.as_str());
            let current = secrets.current.clone().into_iter();
            current.filter(|(key, _)| is_own(key)).collect()
        }));
        states.insert(name.clone(), state);
    }
    if secrets.has_held_data {
        data.insert(tim_config::HELD_DATA_FILE.to_owned(), b"true".to_vec());
    }
    data.insert(LIST_FILE.to_owned(), render_list(cluster, &list).into_bytes());
    data.extend(latest_restore(usage, secrets).map(|id| (RESTORE_ID_FILE.to_owned(), id)));
    let data: Value = data
        .into_iter()
        .map(|(key, value)| (key, STANDARD.encode(value)))
        .collect();
    let name = names::databases_secret(cluster.metadata.name.as_deref().unwrap_or_default());
    let metadata = cluster_metadata(cluster, &name);
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data});
    (secret, states)
}

/// Returns the identity by which nodes discard older state from their volumes. It stays after the restore,
/// for volumes that have no pod yet.
fn latest_restore(usage: &Usage<'_>, secrets: &DatabaseSecrets) -> Option<Vec<u8>> {
    if let Some(id) = restore_id(usage.cluster) {
        return Some(id.into());
    }
    // These nodes do not record it, so their upgrade would discard state that is newer than the restore.
    let mut reports = usage.nodes.iter().filter_map(|node| node.report.as_ref());
    let is_ignored = reports.any(|report| report.version.starts_with("0.8."));
    secrets
        .current
        .get(RESTORE_ID_FILE)
        .filter(|_| !is_ignored)
        .cloned()
}

/// Returns the state of a database's DSN and its files. Without files, the nodes keep those that they have.
fn files(cluster: &TimCluster, name: &str, secrets: &DatabaseSecrets) -> (Dsn, Option<SecretData>) {
    let declared = &cluster.spec.databases;
    if declared.is_empty() && name == names::ONLY_DATABASE {
        let dsn = format!("sqlite:{}/{name}.db", paths::DATA).into_bytes();
        return (state(Some(&dsn)), Some([(name.to_owned(), dsn)].into()));
    }
    let Some(database) = declared.iter().find(|database| database.name == name) else {
        return (state(secrets.current.get(name)), None);
    };
    let Some(secret) = secrets.referenced.get(name) else {
        return (Dsn::SecretMissing, None);
    };
    let dsn = secret.get(&database.dsn_secret_ref.key);
    let (Some(dsn), found @ Dsn::Found { .. }) = (dsn, state(dsn)) else {
        return (Dsn::KeyMissing, None);
    };
    // Other keys, such as certificates, are copied only if the DSN refers to their files.
    let text = String::from_utf8_lossy(dsn);
    let others = secret
        .iter()
        .map(|(key, value)| (format!("{name}.{key}"), value.clone()));
    let is_used = |file: &str| {
        let path = format!("{}/{file}", paths::DATABASES);
        tim_config::secrets::files_in_dsn(&text).any(|value| value == path)
    };
    let mut files: SecretData = others.filter(|(file, _)| is_used(file)).collect();
    files.insert(name.to_owned(), dsn.clone());
    if database.accept_commit_loss {
        files.insert(tim_config::commit_loss_file(name), b"true".to_vec());
    }
    (found, Some(files))
}

pub(crate) fn state(dsn: Option<&Vec<u8>>) -> Dsn {
    let text = dsn.and_then(|dsn| std::str::from_utf8(dsn).ok());
    match text.map(str::trim).filter(|text| !text.is_empty()) {
        Some(text) => Dsn::Found {
            scheme: text.split(':').next().unwrap_or_default().trim().to_owned(),
        },
        None => Dsn::KeyMissing,
    }
}
