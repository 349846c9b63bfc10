//! The batches that an unfinished import has stored, as a file of their hashes.
//!
//! A changed source has other batches, and a rewound cluster another file. The comparison never uses it.

use super::line::{Kind, Line, hash};
use crate::arguments::{BulkImportArguments, Global};
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::PathBuf;
use tim_import_format::{BatchResult, Outcome};

/// A million batches.
const FILE_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug)]
pub(super) struct Checkpoint {
    path: PathBuf,
    file: File,
    done: HashSet<[u8; 8]>,
}

pub(super) fn path(global: &Global, arguments: &BulkImportArguments, rewind_epoch: u64) -> PathBuf {
    let admin = &arguments.admin;
    let cluster = (
        &global.dir,
        &global.context,
        &global.namespace,
        &admin.url,
        &admin.cluster,
    );
    let source = (
        &arguments.files,
        &arguments.tim_config,
        &arguments.fallback_domain,
    );
    let name = hash((std::env::current_dir().ok(), cluster, source, rewind_epoch));
    crate::chat::data_directory().join(format!("import-{name:016x}.checkpoint"))
}

/// Other records are cheap to repeat, and a read position depends on the messages before it.
fn digest(lines: &[Line]) -> Option<[u8; 8]> {
    let is_costly = matches!(lines.first()?.kind, Kind::Account | Kind::Message);
    is_costly.then(|| hash(Vec::from_iter(lines.iter().map(|line| &line.bytes))).to_be_bytes())
}

impl Checkpoint {
    pub(super) fn open(path: PathBuf) -> io::Result<Self> {
        if let Some(directory) = path.parent() {
            fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(directory)?;
        }
        let file = File::options().read(true).append(true).create(true).open(&path)?;
        let mut bytes = Vec::new();
        (&file).take(FILE_BYTES_MAX).read_to_end(&mut bytes)?;
        let (whole, _torn) = bytes.as_chunks::<8>();
        file.set_len(whole.as_flattened().len() as u64)?;
        let done = whole.iter().copied().collect();
        Ok(Self { path, file, done })
    }

    pub(super) fn has(&self, lines: &[Line]) -> bool {
        !self.done.is_empty() && digest(lines).is_some_and(|digest| self.done.contains(&digest))
    }

    /// Records a batch, unless a repeat would have something to store or to report.
    pub(super) fn add(&self, lines: &[Line], result: &BatchResult) {
        let is_stored =
            |outcome: &Outcome| matches!(outcome, Outcome::Created | Outcome::Updated | Outcome::Unchanged);
        if result.outcomes.iter().all(is_stored)
            && result.without_domain.is_empty()
            && let Some(digest) = digest(lines)
        {
            // Without the entry, a resume merely sends the batch again.
            let _ = (&self.file).write_all(&digest);
        }
    }

    pub(super) fn remove(self) {
        // A concurrent run may have removed it.
        let _ = fs::remove_file(self.path);
    }
}
