//! Data written by released versions, from `e2e/fixtures`.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// Returns the feature level at which a release wrote its archives.
#[must_use]
pub fn level(release: &Path) -> u8 {
    match release.file_name().and_then(OsStr::to_str) {
        Some("bf082fe") => 1,
        Some("6bf44c7f") => 2,
        Some("554e6cad" | "09be2b86") => 3,
        Some("64fb79d1") => 4,
        Some("8dea106e") => 5,
        Some("ea645fda") => 6,
        _ => 7,
    }
}

/// Returns the directory of each release with at least this feature level.
pub fn releases_from(level_min: u8) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures"))? {
        let path = entry?.path();
        if path.join("sqlite.tar.gz").is_file() && level(&path) >= level_min {
            found.push(path);
        }
    }
    ensure!(
        !found.is_empty(),
        "e2e/fixtures has no release at level {level_min}"
    );
    Ok(found)
}

/// Returns the directory of each release that has this archive.
pub fn releases_with(name: &str) -> Result<Vec<PathBuf>> {
    releases_from_with(1, name)
}

/// Returns the directory of each release that has at least this feature level, and this archive.
pub fn releases_from_with(level_min: u8, name: &str) -> Result<Vec<PathBuf>> {
    let mut found = releases_from(level_min)?;
    found.retain(|release| release.join(format!("{name}.tar.gz")).is_file());
    ensure!(!found.is_empty(), "e2e/fixtures has no archive {name}");
    Ok(found)
}

/// Extracts one of a release's archives into `directory`, and returns its IDs, tokens and storage key by
/// name.
pub fn extract(release: &Path, name: &str, directory: &Path) -> Result<HashMap<String, String>> {
    let archive = release.join(format!("{name}.tar.gz"));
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
