//! Traces the access that a pod template gives to its Secrets and variables.

use std::collections::BTreeMap;
use std::path::Path;

use serde_json::Value;

use super::{
    CONFIG_MAP_PREFIX,
    inputs::{File, Inputs},
    mounts,
};
use crate::{
    access::{Grants, Hashes, KeyFile},
    intent::hash,
    objects::{SecretData, paths},
    trust::LINK_KEY_FILE,
};

/// The starts of the variables that define credentials.
const VARIABLES: [&str; 6] = [
    "TIM_ADMIN__TOKENS",
    "TIM_ADMIN__USERS",
    "TIM_ADMIN__FIRST_TOKEN_FILE",
    "TIM_ACCOUNTS__JWT",
    "TIM_ACCOUNTS__PROVIDERS",
    "TIM_TENANTS__LIST",
];

type Objects = BTreeMap<String, SecretData>;

pub(super) fn of(inputs: &Inputs, objects: &Objects) -> Grants {
    let template = &inputs.template;
    let read = |path: &Path| match File::at(template, &inputs.mounts, path) {
        Some(file) => KeyFile {
            origin: hash(&file.origin()),
            content: file.read(objects).1.ok().map(<[u8]>::to_vec),
        },
        None => KeyFile {
            origin: hash(&(path, mounts::locate(template, path))),
            content: None,
        },
    };
    let link_key = Path::new(paths::LINK).join(LINK_KEY_FILE);
    let link_key = mounts::locate(template, &link_key).map(|_| link_key.as_path());
    let mut grants = Grants::of(&inputs.config, link_key, read);
    let mut frozen = variables(template, objects);
    for file in inputs
        .files
        .iter()
        .filter(|file| file.is_inbound && has_sub_path(template, &file.path))
    {
        frozen.insert(
            format!("subPath mount {}", file.path.display()),
            hash(&file.read(objects).1.ok()),
        );
    }
    grants.frozen = Some(frozen);
    grants
}

/// The kubelet never updates such a mount.
fn has_sub_path(template: &Value, file: &Path) -> bool {
    mounts::of_node(template, "volumeMounts").any(|mount| {
        mount["subPath"].is_string()
            && mount["mountPath"]
                .as_str()
                .is_some_and(|path| file.starts_with(path))
    })
}

/// Returns the object to which an `envFrom` or a `valueFrom` refers, and the key of the latter.
fn reference(source: &Value) -> Option<(String, &str)> {
    let kinds = [
        ("secretRef", ""),
        ("secretKeyRef", ""),
        ("configMapRef", CONFIG_MAP_PREFIX),
        ("configMapKeyRef", CONFIG_MAP_PREFIX),
    ];
    kinds.into_iter().find_map(|(kind, prefix)| {
        let name = source[kind]["name"].as_str()?;
        Some((
            format!("{prefix}{name}"),
            source[kind]["key"].as_str().unwrap_or_default(),
        ))
    })
}

/// Returns the objects from which the node gets variables.
pub(super) fn variable_sources(template: &Value) -> impl Iterator<Item = String> {
    let single = mounts::of_node(template, "env").map(|variable| &variable["valueFrom"]);
    single
        .chain(mounts::of_node(template, "envFrom"))
        .filter_map(|source| Some(reference(source)?.0))
}

/// Returns the variables that define credentials, and whose values come from other objects.
fn variables(template: &Value, objects: &Objects) -> Hashes {
    let mut all = Hashes::new();
    for source in mounts::of_node(template, "envFrom") {
        let prefix = source["prefix"].as_str().unwrap_or_default();
        let data = reference(source).and_then(|(name, _)| objects.get(&name));
        all.extend(
            data.into_iter()
                .flatten()
                .map(|(key, value)| (format!("{prefix}{key}"), hash(value))),
        );
    }
    for variable in mounts::of_node(template, "env") {
        let [name, text] = ["name", "value"].map(|field| variable[field].as_str().unwrap_or_default());
        let expanded = Vec::from_iter(
            all.iter()
                .filter(|(other, _)| text.contains(&format!("$({other})"))),
        );
        let value = match reference(&variable["valueFrom"]) {
            Some((object, key)) => objects.get(&object).and_then(|data| data.get(key)).map(hash),
            None => (!expanded.is_empty()).then(|| hash(&(text, expanded))),
        };
        all.remove(name);
        all.extend(value.map(|value| (name.to_owned(), value)));
    }
    all.into_iter()
        .map(|(name, value)| (name.to_ascii_uppercase(), value))
        .filter(|(name, _)| VARIABLES.iter().any(|start| name.starts_with(start)))
        .collect()
}
