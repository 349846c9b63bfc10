//! Files that keep `tim up` from starting an empty cluster in the place of one that was not restored.
//!
//! A cluster that exists has its own marker. If a restore fails before that, `tim up` may pick any manifest,
//! so a marker in `.tim` stops it from creating any cluster.

use crate::exit::Exit;
use crate::failure::{Failure, Outcome};
use crate::target::shown_path;
use std::path::PathBuf;
use tim_catalogue::storage;
use tim_crds::TimCluster;
use tim_local::directory::{ClusterDirectory, LocalDirectory};
use tim_local::file::{FileError, Readers, read_optional, remove_file, write_if_changed};
use tim_local::objects::ObjectStore;

const PENDING: &str = "restore.pending";

/// Exists from the start of a cluster's restore until it is known to be complete or refused.
pub(super) fn unfinished(folder: &ClusterDirectory) -> PathBuf {
    folder.root().join("restoring")
}

/// Creates the [`unfinished`] marker, or keeps that of an earlier attempt. Returns the restore's identity,
/// which the marker holds. A marker of version 0.8.0 or earlier has none.
pub(super) fn identify(folder: &ClusterDirectory) -> Result<Option<String>, FileError> {
    let marker = unfinished(folder);
    let id = match read_optional(&marker)? {
        Some(id) => String::from_utf8_lossy(&id).into_owned(),
        None => format!("{:032x}", rand::random::<u128>()),
    };
    write_if_changed(&marker, id.as_bytes(), Readers::Everyone)?;
    Ok(Some(id).filter(|id| !id.is_empty()))
}

/// Exists from the start of `tim restore` until the cluster does. It has no name until the manifests have
/// been read.
fn pending(directory: &LocalDirectory, name: Option<&str>) -> PathBuf {
    let prefix = name.map_or_else(String::new, |name| format!("{name}."));
    directory.root().join(prefix + PENDING)
}

fn all_pending(directory: &LocalDirectory) -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir(directory.root())
        .into_iter()
        .flatten()
        .flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| path.is_file() && path.to_string_lossy().ends_with(PENDING))
}

fn exists(directory: &LocalDirectory, name: &str) -> Outcome<bool> {
    let found = ObjectStore::new(directory.objects()).get::<TimCluster>(name);
    Ok(found.map_err(|error| Failure::unexpected(&error))?.is_some())
}

/// Records that a restore has begun. A call with the cluster's name supersedes the one without.
pub(super) fn begin(directory: &LocalDirectory, name: Option<&str>) -> Outcome<()> {
    write_if_changed(&pending(directory, name), b"", Readers::Everyone)
        .map_err(|error| Failure::unexpected(&error))?;
    if name.is_some() {
        remove_file(&pending(directory, None)).map_err(|error| Failure::unexpected(&error))?;
    }
    Ok(())
}

/// Records that a restore has ended, whatever its result.
pub(super) fn end(directory: &LocalDirectory, name: &str) -> Outcome<()> {
    if exists(directory, name)? {
        remove_file(&pending(directory, Some(name))).map_err(|error| Failure::unexpected(&error))?;
    }
    Ok(())
}

/// Gives up the restores that have created no cluster.
pub(in crate::verbs) fn abandon_restores(directory: &LocalDirectory) -> Outcome<()> {
    for marker in all_pending(directory) {
        remove_file(&marker).map_err(|error| Failure::unexpected(&error))?;
    }
    Ok(())
}

/// Refuses a cluster whose restore is unfinished, and a new cluster after a failed restore.
pub(in crate::verbs) fn check_restore_finished(directory: &LocalDirectory, name: &str) -> Outcome<()> {
    let refused = |observed: String, remedy: String| {
        let failure = Failure::new(&storage::RESTORE_UNFINISHED, observed);
        Err(failure.remedy(remedy).exit(Exit::Refused))
    };
    if unfinished(&directory.cluster(name)).exists() {
        return refused(
            format!("the restore of {name} has not finished"),
            "wait for tim restore, or run it again; to abandon it, use tim up --fresh".to_owned(),
        );
    }
    match all_pending(directory).next() {
        Some(marker) if !exists(directory, name)? => refused(
            format!(
                "a restore into {} has not succeeded, so {name} would start empty",
                shown_path(directory.root())
            ),
            format!(
                "run tim restore again; to start without the backup, delete {}",
                shown_path(&marker)
            ),
        ),
        _ => Ok(()),
    }
}
