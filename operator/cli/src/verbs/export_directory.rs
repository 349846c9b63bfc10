//! The directory of an export. Its records get their final name only when they are complete.

use crate::admin_api::{Call, Endpoint, with_query};
use crate::failure::{Failure, Outcome};
use crate::terminal::Terminal;
use atomic_write_file::AtomicWriteFile;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use tim_client::file_lock::FileLock;

const RECORDS: &str = "records.jsonl";
const PARTIAL: &str = "records.partial";
const CHECKPOINT: &str = "checkpoint.json";
const FILES: &str = "files";

#[derive(Serialize, Deserialize)]
struct Checkpoint<T> {
    /// The length of the records that `state` accounts for.
    bytes: u64,
    state: T,
}

pub(super) struct ExportDirectory {
    path: PathBuf,
    records: File,
    _lock: FileLock,
}

/// Opens a file that only its owner can read, for appending.
fn open_private(path: &Path) -> io::Result<File> {
    File::options().create(true).append(true).mode(0o600).open(path)
}

impl ExportDirectory {
    /// Also returns the state of the last [`Self::append`] of an interrupted export.
    pub(super) fn open<T: DeserializeOwned>(path: &Path) -> io::Result<(Self, Option<T>)> {
        let mut builder = DirBuilder::new();
        builder.recursive(true).mode(0o700).create(path)?;
        if !path.join(PARTIAL).exists() && fs::read_dir(path)?.next().is_some() {
            return Err(io::Error::other(
                "it holds a complete export or other files; name a new directory",
            ));
        }
        let records = open_private(&path.join(PARTIAL))?;
        let lock = FileLock::try_new(records.try_clone()?)?
            .ok_or_else(|| io::Error::other("another export is writing to it"))?;
        builder.create(path.join(FILES))?;
        let checkpoint: Option<Checkpoint<T>> = match fs::read(path.join(CHECKPOINT)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            read => Some(serde_json::from_slice(&read?)?),
        };
        let bytes = checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.bytes);
        if records.metadata()?.len() < bytes {
            return Err(io::Error::other(
                "its records are shorter than its checkpoint; name a new directory",
            ));
        }
        records.set_len(bytes)?;
        Ok((
            Self {
                path: path.to_owned(),
                records,
                _lock: lock,
            },
            checkpoint.map(|checkpoint| checkpoint.state),
        ))
    }

    /// Creates the file that a record names, in place of an earlier attempt.
    pub(super) fn create_file(&self, path: &str) -> io::Result<File> {
        match path.split_once('/') {
            Some((FILES, name)) if name.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
                let file = open_private(&self.path.join(path))?;
                file.set_len(0)?;
                Ok(file)
            }
            _ => Err(io::Error::other("the node has named a file outside the export")),
        }
    }

    /// Makes lines durable together with the state after them.
    pub(super) fn append(&mut self, lines: &str, state: impl Serialize) -> io::Result<()> {
        File::open(self.path.join(FILES))?.sync_all()?;
        self.records.write_all(lines.as_bytes())?;
        self.records.sync_data()?;
        let bytes = self.records.metadata()?.len();
        let mut file = AtomicWriteFile::open(self.path.join(CHECKPOINT))?;
        file.write_all(&serde_json::to_vec(&Checkpoint { bytes, state })?)?;
        file.commit()
    }

    /// Returns the file to import.
    pub(super) fn finish(self) -> io::Result<PathBuf> {
        fs::rename(self.path.join(PARTIAL), self.path.join(RECORDS))?;
        fs::remove_file(self.path.join(CHECKPOINT))?;
        File::open(&self.path)?.sync_all()?;
        Ok(self.path.join(RECORDS))
    }
}

/// Saves the file of the message that `message` names in the terms of `GET /tenants/export/file`.
pub(super) async fn download(
    terminal: &Terminal,
    endpoint: &Endpoint,
    message: &[(&str, Option<&str>)],
    mut file: File,
    unwritable: impl Fn(io::Error) -> Failure,
) -> Outcome<()> {
    let mut written = 0_usize;
    loop {
        let offset = written.to_string();
        let mut query = message.to_vec();
        query.push(("offset", Some(offset.as_str())));
        let path = with_query("/tenants/export/file", &query);
        let piece = endpoint.waiting_for_bytes(terminal, &Call::get(&path)).await?;
        if piece.is_empty() {
            return file.sync_data().map_err(unwritable);
        }
        file.write_all(&piece).map_err(&unwritable)?;
        written += piece.len();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_export_resumes_at_its_checkpoint() {
        let folder = tempfile::tempdir().unwrap();
        let open = || ExportDirectory::open::<u32>(folder.path());
        let (mut first, state) = open().unwrap();
        assert!(state.is_none() && open().is_err() && first.create_file("files/../x").is_err());
        first.append("one\n", 1).unwrap();
        first.records.write_all(b"tw").unwrap();
        first.records.unlock().unwrap();
        let (mut second, state) = open().unwrap();
        assert_eq!(state, Some(1));
        second.append("two\n", 2).unwrap();
        assert_eq!(
            fs::read_to_string(second.finish().unwrap()).unwrap(),
            "one\ntwo\n"
        );
        assert!(open().is_err(), "a complete export is never overwritten");
    }
}
