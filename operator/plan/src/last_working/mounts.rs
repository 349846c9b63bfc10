//! The Secrets that a pod template mounts, and the keys behind a path in the node's container.

use std::path::Path;

use serde_json::Value;

use crate::{
    fields,
    objects::{CONTAINER, SecretData},
};

/// A Secret in a volume.
#[derive(Debug, Clone)]
pub(super) struct Mount {
    /// `VOLUME`, or `VOLUME.INDEX` in a projected volume.
    pub(super) id: String,
    pub(super) volume: String,
    pub(super) secret: String,
    pub(super) optional: bool,
    /// The mounted keys with their paths; empty for all.
    items: Vec<(String, String)>,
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
            let Some(secret) = source[position.map_or("secretName", |_| "name")].as_str() else {
                continue;
            };
            let keys =
                items(&source["items"]).filter_map(|item| item["key"].as_str().zip(item["path"].as_str()));
            mounts.push(Mount {
                id: position.map_or_else(|| name.to_owned(), |position| format!("{name}.{position}")),
                volume: name.to_owned(),
                secret: secret.to_owned(),
                optional: source["optional"] == true,
                items: keys
                    .map(|(key, path)| (key.to_owned(), path.to_owned()))
                    .collect(),
                place: (index, position),
            });
        }
    }
    mounts
}

/// Returns a list of the node's container.
pub(super) fn of_node<'a>(template: &'a Value, list: &'a str) -> impl Iterator<Item = &'a Value> {
    items(&template["spec"]["containers"])
        .filter(|container| container["name"] == CONTAINER)
        .flat_map(move |container| items(&container[list]))
}

/// Returns the volume behind a path of the node's container, and the path within that volume.
pub(super) fn locate<'a>(template: &'a Value, path: &Path) -> Option<(&'a Value, String)> {
    let (mount, rest) = of_node(template, "volumeMounts")
        .filter_map(|mount| {
            Some((
                mount,
                path.strip_prefix(mount["mountPath"].as_str()?).ok()?.to_str()?,
            ))
        })
        .min_by_key(|(_, rest)| rest.len())?;
    let volume = items(&template["spec"]["volumes"]).find(|volume| volume["name"] == mount["name"])?;
    let inner = format!("{}/{rest}", mount["subPath"].as_str().unwrap_or_default());
    Some((volume, inner.trim_matches('/').to_owned()))
}

impl Mount {
    pub(super) fn field(&self) -> &'static str {
        fields::of_volume(&self.volume)
    }

    /// Returns the key that would provide a path within the volume.
    pub(super) fn key_of(&self, path: &str) -> Option<String> {
        if self.items.is_empty() {
            return Some(path.to_owned());
        }
        self.items
            .iter()
            .find(|item| item.1 == path)
            .map(|item| item.0.clone())
    }

    /// Returns what its Secret lacks, to follow the Secret's name.
    pub(super) fn missing(&self, secret: Option<&SecretData>) -> Option<String> {
        let Some(data) = secret else {
            return Some("does not exist".to_owned());
        };
        let (key, _) = self.items.iter().find(|(key, _)| !data.contains_key(key))?;
        Some(format!("has no {key}"))
    }

    /// Lets pods start without the Secret. The kubelet then also removes a deleted Secret's files from
    /// running pods.
    pub(super) fn make_optional(&self, template: &mut Value) {
        let (index, position) = self.place;
        let volume = &mut template["spec"]["volumes"][index];
        let source = match position {
            Some(position) => &mut volume["projected"]["sources"][position],
            None => volume,
        };
        source["secret"]["optional"] = true.into();
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
