//! Lets a restored cluster use the node volumes of the cluster that it replaces.
//!
//! Their partition map and their records of each database describe databases that the cluster no longer has.
//! Everything else on a volume stays.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use tim_cluster::control::STATE_FILE;
use tim_config::RESTORE_ID_FILE;
use tim_node_runtime::databases::VOLUME_EXTENSIONS;

/// Discards that state, once for each restore that `dsn_directory` names.
pub(super) fn discard_earlier_state(dsn_directory: &Path, data_directory: &Path) -> io::Result<()> {
    let Some(restore) = read_id(dsn_directory)? else {
        return Ok(());
    };
    if read_id(data_directory)?.as_ref() == Some(&restore) {
        return Ok(());
    }
    fs::create_dir_all(data_directory)?;
    for entry in fs::read_dir(data_directory)? {
        let path = entry?.path();
        let extension = path.extension().and_then(|extension| extension.to_str());
        if path.ends_with(STATE_FILE)
            || extension.is_some_and(|extension| VOLUME_EXTENSIONS.contains(&extension))
        {
            tracing::info!(file = %path.display(), "discarding state from before the restore");
            fs::remove_file(path)?;
        }
    }
    // After a crash, the ID must neither precede the deletions nor be lost once the node has voted.
    let directory = File::open(data_directory)?;
    directory.sync_all()?;
    let mut file = File::create(data_directory.join(RESTORE_ID_FILE))?;
    file.write_all(&restore)?;
    file.sync_all()?;
    directory.sync_all()
}

fn read_id(directory: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(directory.join(RESTORE_ID_FILE)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_restore_discards_the_earlier_state_once() {
        let [dsns, data] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let files = [STATE_FILE, "d0.mark", "d0.receipts", "d0.last-dsn", "sqlite.db"];
        for (restore, kept) in [(None, 5), (Some("a"), 1), (Some("a"), 5), (Some("b"), 1)] {
            for file in files {
                fs::write(data.path().join(file), "state").unwrap();
            }
            if let Some(id) = restore {
                fs::write(dsns.path().join(RESTORE_ID_FILE), id).unwrap();
            }
            discard_earlier_state(dsns.path(), data.path()).unwrap();
            let left = files.into_iter().filter(|file| data.path().join(file).exists());
            assert_eq!(Vec::from_iter(left), files[files.len() - kept..], "{restore:?}");
        }
    }
}
