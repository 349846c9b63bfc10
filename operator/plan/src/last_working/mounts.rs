//! The Secrets that a pod template mounts, and how a pod mounts their copies instead.

use serde_json::{Value, json};

use crate::{action::SecretKind, fields, intent::hash, names, objects::SecretData};

/// A Secret in a volume, or one database's part of the nodes' database Secret.
#[derive(Debug, Clone)]
pub(super) struct Mount {
    /// `VOLUME`, `VOLUME.INDEX` in a projected volume, or `VOLUME.DATABASE`.
    pub(super) id: String,
    pub(super) volume: String,
    pub(super) secret: String,
    pub(super) database: Option<String>,
    pub(super) optional: bool,
    /// The mounted keys; empty for all.
    pub(super) keys: Vec<String>,
    /// Index of the volume, and of the source in a projected one.
    place: (usize, Option<usize>),
}

/// Returns every Secret in the template's volumes.
pub(super) fn all(template: &Value) -> Vec<Mount> {
    let mut mounts = Vec::new();
    for (index, volume) in items(&template["spec"]["volumes"]).enumerate() {
        let name = volume["name"].as_str().unwrap_or_default();
        let projected = items(&volume["projected"]["sources"]).enumerate();
        let projected = projected.map(|(position, source)| (Some(position), &source["secret"]));
        for (position, source) in projected.chain([(None, &volume["secret"])]) {
            let Some(secret) = source[name_field(position)].as_str() else {
                continue;
            };
            let keys = items(&source["items"]).filter_map(|item| item["key"].as_str());
            mounts.push(Mount {
                id: position.map_or_else(|| name.to_owned(), |position| format!("{name}.{position}")),
                volume: name.to_owned(),
                secret: secret.to_owned(),
                database: None,
                optional: source["optional"] == true,
                keys: keys.map(str::to_owned).collect(),
                place: (index, position),
            });
        }
    }
    mounts
}

/// Returns the mounts that are worth a copy, with one for each of `databases`.
pub(super) fn guarded(template: &Value, cluster: &str, databases: &[&String]) -> Vec<Mount> {
    let regenerated = [
        names::secret(cluster, SecretKind::NodeTls),
        names::secret(cluster, SecretKind::Administrator),
        names::federation_settings_secret(cluster),
    ];
    let mut guarded = Vec::new();
    for mount in all(template) {
        let is_dispensable = regenerated.contains(&mount.secret)
            || names::is_config_secret(cluster, &mount.secret)
            || mount.optional && mount.field() == fields::OVERLAY;
        if mount.secret == names::databases_secret(cluster) {
            guarded.extend(databases.iter().map(|database| Mount {
                id: format!("{}.{database}", mount.volume),
                database: Some((*database).clone()),
                ..mount.clone()
            }));
        } else if !is_dispensable {
            guarded.push(mount);
        }
    }
    guarded
}

impl Mount {
    pub(super) fn field(&self) -> &'static str {
        fields::of_volume(&self.volume)
    }

    pub(super) fn is_storage_key(&self) -> bool {
        self.id == "storage"
    }

    /// Identifies the mount together with the origin of its value.
    pub(super) fn origin(&self) -> String {
        hash(&(&self.id, &self.secret, &self.keys))
    }

    /// Returns whether a node may read that setting from this mount.
    pub(super) fn provides(&self, setting: &str) -> bool {
        match &self.database {
            Some(database) => setting.strip_prefix("storage.databases.") == Some(database.as_str()),
            None => fields::of_setting(setting).unwrap_or(fields::OVERLAY) == self.field(),
        }
    }

    /// Returns the mounted part of its Secret, or what is missing.
    pub(super) fn value(&self, secret: Option<&SecretData>) -> Result<SecretData, String> {
        let mut data = secret.ok_or("does not exist")?.clone();
        let mut needed = self.keys.iter().chain(&self.database);
        if let Some(key) = needed.find(|key| !data.contains_key(*key)) {
            return Err(format!("has no {key}"));
        }
        data.retain(|key, _| match &self.database {
            Some(database) => key.split('.').next() == Some(database.as_str()),
            None => self.keys.is_empty() || self.keys.contains(key),
        });
        Ok(data)
    }

    /// Returns the name of a key's copy. No ID contains an underscore.
    pub(super) fn copy_key(&self, key: &str) -> String {
        format!("{}_{key}", self.id)
    }

    /// Makes the template mount `copy` from the Secret `store`, at the same paths.
    pub(super) fn redirect(&self, template: &mut Value, store: &str, copy: &SecretData) {
        let whole: Value = copy
            .keys()
            .map(|key| json!({"key": self.copy_key(key), "path": key}))
            .collect();
        let (index, position) = self.place;
        let volume = &mut template["spec"]["volumes"][index];
        if self.database.is_some() {
            // A later source overrides the files of an earlier one, so the other databases stay current.
            if let Some(sources) = volume
                .pointer_mut("/projected/sources")
                .and_then(Value::as_array_mut)
            {
                sources.push(json!({"secret": {"name": store, "items": whole}}));
            }
            return;
        }
        let source = match position {
            Some(position) => &mut volume["projected"]["sources"][position]["secret"],
            None => &mut volume["secret"],
        };
        source[name_field(position)] = store.into();
        if self.keys.is_empty() {
            source["items"] = whole;
        }
        for (index, key) in self.keys.iter().enumerate() {
            source["items"][index]["key"] = self.copy_key(key).into();
        }
    }
}

fn name_field(position: Option<usize>) -> &'static str {
    position.map_or("secretName", |_| "name")
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
