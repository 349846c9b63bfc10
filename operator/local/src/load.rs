//! The counters of a load generator that runs against the local cluster. The supervisor reads them to report
//! how many messages a node's crash has lost.

use crate::directory::ClusterDirectory;
use crate::file::{FileError, Readers, read_optional, remove_file, write_atomically};
use crate::process::ProcessId;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The counters of a running load generator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadRecord {
    /// The load generator's process.
    pub process: ProcessId,
    /// Messages that were acknowledged.
    pub stored: u64,
    /// Acknowledged messages that have not arrived: in flight, or lost.
    pub outstanding: u64,
    /// Messages that arrived twice.
    pub duplicated: u64,
    /// Messages that arrived out of order.
    pub reordered: u64,
}

impl LoadRecord {
    /// Writes the counters.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, directory: &ClusterDirectory) -> Result<(), FileError> {
        write_atomically(
            &path(directory),
            &serde_json::to_vec(self).unwrap_or_default(),
            Readers::Everyone,
        )
    }

    /// Reads the counters, if their process is still running.
    ///
    /// # Errors
    /// The file exists and cannot be read.
    pub fn load(directory: &ClusterDirectory) -> Result<Option<Self>, FileError> {
        let content = read_optional(&path(directory))?;
        let record = content.and_then(|content| serde_json::from_slice::<Self>(&content).ok());
        Ok(record.filter(|record| record.process.is_alive()))
    }

    /// Removes the counters at the end of a run.
    ///
    /// # Errors
    /// The file cannot be removed.
    pub fn remove(directory: &ClusterDirectory) -> Result<(), FileError> {
        remove_file(&path(directory))
    }
}

fn path(directory: &ClusterDirectory) -> PathBuf {
    directory.root().join("load.json")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::LocalDirectory;

    #[test]
    fn counters_of_exited_process_are_ignored() {
        let folder = tempfile::tempdir().unwrap();
        let directory = LocalDirectory::of(folder.path()).cluster("chat");
        assert_eq!(LoadRecord::load(&directory).unwrap(), None);
        let own = ProcessId::own().unwrap();
        let record = LoadRecord {
            process: own,
            stored: 5,
            outstanding: 1,
            duplicated: 0,
            reordered: 0,
        };
        record.save(&directory).unwrap();
        assert_eq!(LoadRecord::load(&directory).unwrap(), Some(record));
        let gone = LoadRecord {
            process: ProcessId {
                start_ticks: 1,
                ..own
            },
            ..record
        };
        gone.save(&directory).unwrap();
        assert_eq!(LoadRecord::load(&directory).unwrap(), None);
    }
}
