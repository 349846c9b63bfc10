//! Lines that wait for their recipient, kept on this machine between runs.

use crate::failure::{Failure, Outcome};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use tim_local::file::{FileError, Readers, read_optional, remove_file, write_atomically};

const LINES_MAX: usize = 100;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct KeptLine {
    /// The message's ID, so that a line that is sent twice is stored once.
    pub(super) id: i64,
    pub(super) recipient: String,
    pub(super) text: String,
    pub(super) must_encrypt: bool,
}

/// A directory with one file per line, so that concurrent chats need no lock.
pub(super) struct KeptLines(pub(super) PathBuf);

impl KeptLines {
    /// Returns the lines, oldest first.
    pub(super) fn all(&self) -> Outcome<Vec<KeptLine>> {
        let entries = match std::fs::read_dir(&self.0) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
            entries => entries.map_err(FileError::at(&self.0)).map_err(failure)?,
        };
        let mut lines: Vec<KeptLine> = Vec::new();
        for path in entries.flatten().map(|entry| entry.path()) {
            if path.extension().is_some_and(|extension| extension == "json")
                && let Some(bytes) = read_optional(&path).map_err(failure)?
            {
                let line = serde_json::from_slice(&bytes).map_err(std::io::Error::from);
                lines.push(line.map_err(FileError::at(&path)).map_err(failure)?);
            }
        }
        lines.sort_by_key(|line| line.id);
        Ok(lines)
    }

    pub(super) fn add(&self, line: &KeptLine) -> Outcome<()> {
        let full = || {
            std::io::Error::other(format!(
                "{LINES_MAX} lines are waiting; /decline ACCOUNT discards some"
            ))
        };
        if self.all()?.len() >= LINES_MAX {
            return Err(failure(FileError::at(&self.0)(full())));
        }
        let json = serde_json::to_vec(line).map_err(|error| Failure::unexpected(&error))?;
        write_atomically(&self.path(line.id), &json, Readers::Owner).map_err(failure)
    }

    pub(super) fn remove(&self, id: i64) -> Outcome<()> {
        remove_file(&self.path(id)).map_err(failure)
    }

    fn path(&self, id: i64) -> PathBuf {
        self.0.join(format!("{id}.json"))
    }
}

fn failure(error: FileError) -> Failure {
    Failure::unexpected(&error)
}
