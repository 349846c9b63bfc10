//! The data that released versions have written, from `e2e/fixtures`.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// Returns the directory of each release.
pub fn releases() -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures"))? {
        let path = entry?.path();
        if path.join("sqlite.tar.gz").is_file() {
            found.push(path);
        }
    }
    ensure!(!found.is_empty(), "e2e/fixtures has no release");
    Ok(found)
}

/// Extracts a release's archive for one engine into `directory`, and returns its IDs, tokens and storage key by name.
pub fn extract(release: &Path, engine: &str, directory: &Path) -> Result<HashMap<String, String>> {
    let archive = release.join(format!("{engine}.tar.gz"));
    let mut tar = Command::new("tar");
    let status = tar.arg("-xzf").arg(&archive).arg("-C").arg(directory).status();
    ensure!(
        status.context("run tar")?.success(),
        "cannot extract {}",
        archive.display()
    );
    let facts = fs::read_to_string(directory.join("facts.txt"))?;
    let pairs = facts.lines().filter_map(|line| line.split_once(' '));
    Ok(pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect())
}
