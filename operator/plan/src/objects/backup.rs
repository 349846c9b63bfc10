//! The nodes' backup destination, and the init container that restores a backup.

use serde_json::{Value, json};
use tim_catalogue::{Report, configuration};
use tim_crds::{
    TimCluster,
    cluster::{Restore, S3, SkipDamaged},
};
use toml::Table;

use super::{CONTAINER, RESTORE_CONTAINER, Source, pod::SECRET_MODE};
use crate::{
    attachments::{credential_files, s3_section},
    backup::{restore_id, unfinished_restore},
    restore::capacity_variables,
};

/// A volume with a `[backup]` section and its credentials. A restore has its own, because its bucket may
/// differ.
struct Bucket {
    /// The field of the spec.
    field: &'static str,
    volume: &'static str,
    directory: &'static str,
    /// Key in the configuration Secret, and name of the file.
    file: &'static str,
}

/// The configuration file with the backup destination.
pub(super) const BACKUP_TOML: &str = "backup.toml";

const DESTINATION: Bucket = Bucket {
    field: "spec.backup.s3",
    volume: "tim-backup",
    directory: "/etc/tim/backup",
    file: BACKUP_TOML,
};
const ORIGIN: Bucket = Bucket {
    field: "spec.restore.s3",
    volume: "tim-restore",
    directory: super::paths::RESTORE,
    file: "restore.toml",
};

/// Fields of the node's container that an init container must not have.
const ONLY_FOR_NODE: [&str; 6] = [
    "ports",
    "startupProbe",
    "livenessProbe",
    "readinessProbe",
    "lifecycle",
    "resizePolicy",
];

/// Returns further files of the configuration Secret, as (key, text).
///
/// # Errors
/// A bucket's settings are invalid, or `node_toml` sets one of them too (`TIM-C102`).
pub(super) fn files(cluster: &TimCluster, node_toml: &str) -> Result<Vec<(String, String)>, Report> {
    let destination = cluster
        .spec
        .backup
        .iter()
        .filter_map(|backup| Some((&DESTINATION, backup.s3.as_ref()?)));
    let origin = unfinished_restore(cluster).and_then(|restore| Some((&ORIGIN, restore.s3.as_ref()?)));
    destination
        .chain(origin)
        .map(|(bucket, s3)| Ok((bucket.file.to_owned(), bucket.render(s3, node_toml)?)))
        .collect()
}

/// Completes a pod spec that already has the user's overlay, so that the restore gets the node's variables
/// and mounts.
pub(super) fn add_to_pod(source: &Source<'_>, pod: &mut Value) {
    let cluster = source.cluster;
    let mut containers = pod["containers"].as_array().into_iter().flatten();
    let Some(index) = containers.position(|container| container["name"] == CONTAINER) else {
        return;
    };
    // Once restored, a database that is lost later must be reported, not silently refilled from an old
    // backup.
    if let Some(restore) = unfinished_restore(cluster)
        && let Some(s3) = &restore.s3
    {
        let mut container = restore_container(pod["containers"][index].clone(), restore, s3);
        // A variable, because a node of an earlier release would refuse the flag.
        let id = restore_id(cluster).map(|id| ("TIM_RESTORE_ID", id.to_owned()));
        for (name, value) in id.into_iter().chain(capacity_variables(&cluster.spec)) {
            push(&mut container["env"], json!({"name": name, "value": value}));
        }
        // Last, so that a database proxy in a sidecar is already running.
        push(&mut pod["initContainers"], container);
        push(&mut pod["volumes"], ORIGIN.volume(source, s3));
    }
    if let Some(backup) = &cluster.spec.backup
        && let Some(s3) = &backup.s3
    {
        DESTINATION.mount(&mut pod["containers"][index]);
        push(&mut pod["volumes"], DESTINATION.volume(source, s3));
    }
}

/// One pod restores while the others wait. With `--if-empty`, they accept its result.
fn restore_container(mut container: Value, restore: &Restore, s3: &S3) -> Value {
    if let Some(fields) = container.as_object_mut() {
        fields.retain(|field, _| !ONLY_FOR_NODE.contains(&field.as_str()));
    }
    let prefix = s3.prefix.as_deref().unwrap_or_default().trim_end_matches('/');
    let name = restore.backup_name.as_deref().unwrap_or_default();
    let mut segments = vec![s3.bucket.as_str(), prefix, name];
    segments.retain(|segment| !segment.is_empty());
    let place = format!("s3://{}", segments.join("/"));
    let mut words = vec!["restore", "--if-empty", "--from", place.as_str()];
    if restore.backup_name.is_none() {
        words.push("--newest");
    }
    if let Some(parts) = restore.skip_damaged {
        let flag = match parts {
            SkipDamaged::Attachments => "--skip-damaged=attachments",
            SkipDamaged::All => "--skip-damaged=all",
        };
        let file = container["terminationMessagePath"].as_str();
        words.extend([flag, "--report-to", file.unwrap_or("/dev/termination-log")]);
    }
    let node_arguments = container["args"].as_array().into_iter().flatten();
    let arguments: Value = words
        .into_iter()
        .map(Value::from)
        .chain(node_arguments.skip(1).cloned())
        .collect();
    container["args"] = arguments;
    container["name"] = RESTORE_CONTAINER.into();
    ORIGIN.mount(&mut container);
    container
}

impl Bucket {
    fn render(&self, s3: &S3, node_toml: &str) -> Result<String, Report> {
        let invalid = |observed: String| Report::new(&configuration::INVALID_VALUE, observed);
        let mut section = s3_section(s3);
        for file in s3.credentials_secret_ref.iter().flat_map(credential_files) {
            section.insert(
                file.setting.into(),
                format!("{}/{}", self.directory, file.name).into(),
            );
        }
        let whole: Table = toml::from_str(node_toml).unwrap_or_default();
        let inline = whole.get("backup");
        let is_set = |key: &str| inline.and_then(|inline| inline.get("s3")?.get(key)).is_some();
        if inline.is_some_and(|inline| inline.get("directory").is_some())
            || section.keys().any(|key| is_set(key))
        {
            let report = invalid(format!(
                "spec.config.inline: backup conflicts with {}",
                self.field
            ));
            return Err(report.with_remedy("remove the destination from spec.config.inline"));
        }
        let settings: tim_config::S3 = (section.clone().try_into())
            .map_err(|error: toml::de::Error| invalid(format!("{}: {}", self.field, error.message())))?;
        settings
            .validate(self.field)
            .map_err(|error| error.report().clone())?;
        let within =
            |key: &str, inner: Table| Table::from_iter([(key.to_owned(), toml::Value::Table(inner))]);
        Ok(within("backup", within("s3", section)).to_string())
    }

    fn mount(&self, container: &mut Value) {
        let mount = json!({"name": self.volume, "mountPath": self.directory, "readOnly": true});
        push(&mut container["volumeMounts"], mount);
        push(&mut container["args"], "--config".into());
        push(
            &mut container["args"],
            format!("{}/{}", self.directory, self.file).into(),
        );
    }

    /// The credentials are optional, so that their absence fails backups and keeps no node from starting.
    fn volume(&self, source: &Source<'_>, s3: &S3) -> Value {
        let file = json!({"key": self.file, "path": self.file});
        let mut sources = vec![json!({"secret": {"name": source.config_secret, "items": [file]}})];
        if let Some(reference) = &s3.credentials_secret_ref {
            let items = credential_files(reference).map(|file| json!({"key": file.key, "path": file.name}));
            sources.push(json!({"secret": {"name": reference.name, "items": items, "optional": true}}));
        }
        json!({"name": self.volume, "projected": {"defaultMode": SECRET_MODE, "sources": sources}})
    }
}

fn push(list: &mut Value, item: Value) {
    match list.as_array_mut() {
        Some(items) => items.push(item),
        None => *list = json!([item]),
    }
}
