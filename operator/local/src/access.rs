//! Writes the files through which changes of credentials reach the nodes that have not restarted yet.

use crate::directory::ClusterDirectory;
use crate::file::{FileError, Readers, create_folder, read_optional, remove_file, write_if_changed};
use std::path::{Path, PathBuf};
use tim_plan::access::{FILE_PREFIX, Grants, KeyFile, Ledger};
use tim_plan::intent::{Intent, hash};
use tim_plan::{Observed, node_config};

const LEDGER_FILE: &str = "ledger.json";

/// Writes the files, and completes the observation. `secrets` are the files of `spec.config.secretRefs`.
pub(crate) fn write(
    directory: &ClusterDirectory,
    observed: &mut Observed,
    secrets: &[PathBuf],
) -> Result<(), FileError> {
    let folder = directory.access();
    let stored = read_optional(&folder.join(LEDGER_FILE))?.unwrap_or_default();
    let mut ledger: Ledger = serde_json::from_slice(&stored).unwrap_or_default();
    let nodes = &observed.nodes;
    let revision = Intent::of(observed).revision;
    if ledger.has_only(&revision) && nodes.iter().all(|node| node.revision == revision) {
        return Ok(());
    }
    let mut texts = vec![
        node_config::inline(&observed.cluster)
            .unwrap_or_default()
            .to_string(),
    ];
    for file in secrets {
        texts.push(tim_config::text::read(file).unwrap_or_default());
    }
    let is_valid = observed.config_problem.is_none()
        && observed.config_secrets.values().all(Option::is_some)
        && texts.iter().all(|text| node_config::is_toml(text));
    // Nodes inherit the supervisor's variables.
    let variables =
        std::env::vars_os().filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()));
    let config = tim_config::salvage(&texts, &variables.collect());
    let read = |path: &Path| KeyFile {
        origin: hash(&path),
        content: path
            .is_file()
            .then(|| tim_config::text::read(path).ok())
            .flatten()
            .map(String::into_bytes),
    };

    ledger.follow(nodes, &[]);
    ledger.want(nodes, &revision, Grants::of(&config, None, read), is_valid);
    observed.access.pending = ledger.pending(nodes);

    let files = ledger.files();
    create_folder(&folder)?;
    for (name, content) in &files {
        write_if_changed(&folder.join(name), content, Readers::Owner)?;
    }
    for entry in std::fs::read_dir(&folder)
        .map_err(FileError::at(&folder))?
        .flatten()
    {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(FILE_PREFIX) && !files.contains_key(&name) {
            remove_file(&entry.path())?;
        }
    }
    let stored = serde_json::to_vec(&ledger).unwrap_or_default();
    write_if_changed(&folder.join(LEDGER_FILE), &stored, Readers::Owner).map(drop)
}
