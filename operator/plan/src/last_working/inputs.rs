//! The secret settings of one revision, traced to the keys of Secrets.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::{Value, json};
use tim_config::NodeConfig;
use tim_config::secrets::{COPIES_VARIABLE, REVOCATIONS_VARIABLE, SecretFile, copy_name};
use tim_crds::labels;

use super::mounts::{self, Mount};
use crate::{
    access, names,
    objects::{CONTAINER, SECRET_MODE, SecretData, paths},
};

/// The volume with the Secret `NAME-last-working`.
const VOLUME: &str = "tim-last-working";

/// What the nodes of one revision read from Secrets, and whom they admit.
#[derive(Clone)]
pub(crate) struct Inputs {
    /// As the spec declares them.
    pub(super) mounts: Vec<Mount>,
    /// Without the databases' files, which are not part of a revision.
    pub(super) files: Vec<File>,
    /// The valid part of the configuration.
    pub(super) config: Arc<NodeConfig>,
    pub(super) template: Arc<Value>,
}

/// A file that comes from a Secret.
#[derive(Clone)]
pub(super) struct File {
    pub(super) path: PathBuf,
    /// The settings that read it.
    pub(super) settings: Vec<String>,
    /// Whether it gives others access, and must therefore have no copy.
    pub(super) is_inbound: bool,
    /// The mounts and keys that may provide it, in order of precedence. Never empty.
    pub(super) sources: Vec<(Mount, String)>,
}

impl Inputs {
    /// `texts` are the configuration files in their order. They and the template may have mistakes.
    pub(crate) fn of(template: &Value, texts: &[String]) -> Self {
        let variables = mounts::of_node(template, "env").filter_map(|variable| {
            Some((
                variable["name"].as_str()?.to_owned(),
                variable["value"].as_str()?.to_owned(),
            ))
        });
        let mut config = tim_config::salvage(texts, &variables.collect());
        let mounts = mounts::all(template);
        let mut files = BTreeMap::new();
        for (setting, secret) in config.secret_files() {
            if let Some(file) = File::at(template, &mounts, secret.path()) {
                let file = files.entry(file.path.clone()).or_insert(file);
                file.settings.push(setting);
                file.is_inbound |= matches!(secret, SecretFile::Inbound(_));
            }
        }
        Self {
            config: Arc::new(config),
            template: Arc::new(template.clone()),
            files: files.into_values().collect(),
            mounts,
        }
    }

    /// Gives a valid template's node the copies and its revocations, unless it has them.
    pub(crate) fn add_to_template(&self, template: &mut Value, cluster: &str) {
        if mounts::of_node(template, "volumeMounts").any(|mount| mount["name"] == VOLUME) {
            return;
        }
        // Deleting such a Secret must revoke access. A node cannot run without the key ring, which the
        // operator recreates.
        for file in self
            .files
            .iter()
            .filter(|file| file.is_inbound && !file.is("trust.keyring_file"))
        {
            for (mount, _) in &file.sources {
                mount.make_optional(template);
            }
        }
        let revision = template["metadata"]["labels"][labels::LABEL_REVISION]
            .as_str()
            .unwrap_or_default();
        let revocations = format!("{}/{}", paths::LAST_WORKING, access::file_name(revision));
        let secret = json!({"secretName": names::last_working_secret(cluster), "defaultMode": SECRET_MODE, "optional": true});
        push(
            &mut template["spec"]["volumes"],
            json!({"name": VOLUME, "secret": secret}),
        );
        let mut containers = template["spec"]["containers"]
            .as_array_mut()
            .into_iter()
            .flatten();
        if let Some(node) = containers.find(|container| container["name"] == CONTAINER) {
            push(
                &mut node["volumeMounts"],
                json!({"name": VOLUME, "mountPath": paths::LAST_WORKING, "readOnly": true}),
            );
            push(
                &mut node["env"],
                json!({"name": COPIES_VARIABLE, "value": paths::LAST_WORKING}),
            );
            push(
                &mut node["env"],
                json!({"name": REVOCATIONS_VARIABLE, "value": revocations}),
            );
        }
    }
}

fn push(list: &mut Value, item: Value) {
    if let Some(items) = list.as_array_mut() {
        items.push(item);
    }
}

impl File {
    /// Returns the file at `path`, without settings, if a Secret may provide it.
    pub(super) fn at(template: &Value, mounts: &[Mount], path: &Path) -> Option<Self> {
        let (volume, inner) = mounts::locate(template, path).filter(|(_, inner)| !inner.is_empty())?;
        let sources: Vec<_> = mounts
            .iter()
            .rev()
            .filter(|mount| volume["name"] == mount.volume)
            .filter_map(|mount| Some((mount.clone(), mount.key_of(&inner)?)))
            .collect();
        (!sources.is_empty()).then(|| Self {
            path: path.to_owned(),
            settings: Vec::new(),
            is_inbound: false,
            sources,
        })
    }

    pub(super) fn copy_key(&self) -> String {
        copy_name(&self.path)
    }

    /// Returns the names of the Secrets and keys behind it.
    pub(super) fn origin(&self) -> Vec<(&String, &String)> {
        self.sources
            .iter()
            .map(|(mount, key)| (&mount.secret, key))
            .collect()
    }

    pub(super) fn is(&self, setting: &str) -> bool {
        self.settings.iter().any(|own| own == setting)
    }

    pub(super) fn is_storage_key(&self) -> bool {
        self.is("trust.storage_key_file")
    }

    /// Returns the database whose DSN it holds, or whose DSN refers to it.
    pub(super) fn database(&self) -> Option<&str> {
        self.settings.first()?.strip_prefix("storage.databases.")
    }

    pub(super) fn is_dsn(&self) -> bool {
        self.database().is_some_and(|name| self.path.ends_with(name)) || self.is("accounts.database.dsn_file")
    }

    /// Returns whether a node's report about a key or section concerns this file.
    pub(super) fn is_part_of(&self, reported: &str) -> bool {
        // Nodes report a listener's key under its certificate, and the second webhook's secret under its URL.
        let reported = reported
            .trim_end_matches(".certificate_file")
            .trim_end_matches(".login_states_url");
        let mut rests = self
            .settings
            .iter()
            .filter_map(|setting| setting.strip_prefix(reported));
        rests.any(|rest| rest.is_empty() || rest.starts_with('.'))
    }

    /// Returns the mount that provides it or fails to, with its content or what is missing.
    pub(super) fn read<'a>(
        &self,
        secrets: &'a BTreeMap<String, SecretData>,
    ) -> (&Mount, Result<&'a [u8], String>) {
        for (mount, key) in &self.sources {
            if let Some(value) = secrets.get(&mount.secret).and_then(|data| data.get(key)) {
                return (mount, Ok(value));
            }
        }
        match self
            .sources
            .iter()
            .find(|(mount, _)| !secrets.contains_key(&mount.secret))
        {
            Some((mount, _)) => (mount, Err("does not exist".to_owned())),
            None => (&self.sources[0].0, Err(format!("has no {}", self.sources[0].1))),
        }
    }
}
