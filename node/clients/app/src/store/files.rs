//! Queued and cached attachments, in a directory beside the store.
//!
//! Each is encrypted as for an encrypted conversation, and one row has its key. A file without a row is
//! deleted.

use std::cmp::Reverse;
use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tim_client::encryption::e2ee::{self, FileDecryptor, FileEncryptor};
use tim_client::messenger::shorten_name;
use tokio::io::{AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::task::spawn_blocking;

use super::{Kind, Scope, Store, parse, private_file};
use crate::{Attachment, Error, Item, Result};

pub(crate) const BUFFER_BYTES: usize = 256 << 10;
const CACHED_FILES_MAX: usize = 1000;
const PARTIAL: &str = "part";
/// A partial file that is unchanged for this long belongs to a process that has ended.
const PARTIAL_IDLE_MAX: Duration = Duration::from_secs(3600);

pub(crate) fn directory(store: &Path) -> PathBuf {
    store.with_added_extension("files")
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct LocalFile {
    /// Its random name in the directory, whose own path changes when iOS updates an app.
    name: String,
    pub(crate) key: e2ee::Attachment,
}

impl LocalFile {
    pub(crate) fn attachment(&self) -> Attachment {
        Attachment {
            name: self.key.name.clone(),
            media_type: self.key.media_type.clone(),
            size: self.key.size,
        }
    }

    pub(crate) async fn ciphertext(&self, directory: &Path) -> Result<tokio::fs::File> {
        Ok(tokio::fs::File::open(directory.join(&self.name)).await?)
    }

    pub(crate) async fn decrypt(&self, directory: &Path, mut output: impl AsyncWrite + Unpin) -> Result<()> {
        let mut file = self.ciphertext(directory).await?;
        let mut decryptor = FileDecryptor::new(&self.key);
        let damaged = |_| std::io::Error::other("the copy of an attachment is damaged");
        let mut buffer = vec![0; BUFFER_BYTES];
        while let length @ 1.. = file.read(&mut buffer).await? {
            output
                .write_all(&decryptor.push(&buffer[..length]).map_err(damaged)?)
                .await?;
        }
        output.write_all(&decryptor.finish().map_err(damaged)?).await?;
        Ok(output.flush().await?)
    }
}

/// The path of a file that is being written. Dropping it deletes the file, unless that has been renamed.
pub(crate) struct Partial(pub(crate) PathBuf);

impl Partial {
    pub(crate) fn beside(path: &Path) -> Self {
        Self(path.with_added_extension(PARTIAL))
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

/// A copy that no row refers to yet.
pub(crate) struct NewFile {
    pub(crate) file: LocalFile,
    partial: Partial,
}

impl NewFile {
    pub(crate) async fn copy(source: PathBuf, media_type: String, directory: PathBuf) -> Result<Self> {
        let copy = move || {
            let is_file = fs::metadata(&source)?.is_file();
            let title = source.file_name().filter(|_| is_file);
            let title = title.ok_or_else(|| Error::invalid("only a regular file can be sent"))?;
            let name = format!("{:032x}", rand::random::<u128>());
            fs::create_dir_all(&directory)?;
            let partial = Partial::beside(&directory.join(&name));
            let mut input = File::open(&source)?;
            let mut output = private_file(&partial.0)?;
            let mut encryptor = FileEncryptor::new();
            let mut buffer = vec![0; BUFFER_BYTES];
            while let length @ 1.. = input.read(&mut buffer)? {
                output.write_all(&encryptor.push(&buffer[..length]))?;
            }
            let (rest, key) = encryptor.finish(&shorten_name(&title.to_string_lossy()), &media_type);
            output.write_all(&rest)?;
            output.sync_all()?;
            let file = LocalFile { name, key };
            Ok(Self { file, partial })
        };
        spawn_blocking(copy).await?
    }
}

#[derive(Serialize, Deserialize)]
struct Cached {
    file: LocalFile,
    /// The message's ID and latest edit, because an encrypted edit can replace the file.
    version: (i64, Option<i64>),
    used_at: i64,
}

impl Store {
    pub(crate) fn files_directory(&self) -> PathBuf {
        directory(&self.path)
    }

    /// Completes a copy, in the transaction that writes its row.
    pub(crate) fn keep(&self, new: NewFile) -> Result<LocalFile> {
        self.has_orphans.set(true);
        fs::rename(&new.partial.0, self.files_directory().join(&new.file.name))?;
        #[cfg(unix)]
        File::open(self.files_directory())?.sync_all()?;
        Ok(new.file)
    }

    /// Returns the cached file of a stored message.
    pub(crate) fn cached(&self, scope: Scope, mid: i64, item: &Item) -> Result<Option<LocalFile>> {
        let row = self
            .select::<Cached>(Kind::Media, "AND scope = ? AND number = ?", (scope.0, mid))?
            .pop();
        Ok(row
            .filter(|row| row.version == (item.id, item.edited_at))
            .map(|row| row.file))
    }

    /// Caches the file of a stored message, or marks it as used.
    pub(crate) fn cache(&self, scope: Scope, mid: i64, item: &Item, file: LocalFile) -> Result<()> {
        let version = (item.id, item.edited_at);
        let used_at = crate::timeline::now();
        self.put(
            Kind::Media,
            scope,
            mid,
            &Cached {
                file,
                version,
                used_at,
            },
        )
    }

    /// Evicts the least recently used files beyond the limits.
    pub(crate) fn trim_cache(&self, bytes_max: u64) -> Result<()> {
        let mut rows: Vec<(Scope, i64, Cached)> = self.scan(Kind::Media, "", [], |row, value| {
            Ok((Scope(row.get(1)?), row.get(2)?, parse(&value)?))
        })?;
        rows.sort_by_key(|(.., cached)| Reverse(cached.used_at));
        let mut bytes = 0;
        for (index, (scope, mid, cached)) in rows.into_iter().enumerate() {
            bytes += cached.file.key.size;
            if bytes > bytes_max || index >= CACHED_FILES_MAX {
                self.uncache(scope, mid..=mid)?;
            }
        }
        Ok(())
    }

    pub(super) fn uncache(&self, scope: Scope, mids: RangeInclusive<i64>) -> Result<()> {
        self.remove(Kind::Media, scope, mids)?;
        self.has_orphans.update(|had| had || self.database.changes() > 0);
        Ok(())
    }

    /// Deletes the files that are neither cached nor queued. It needs the lock, and no open transaction.
    pub(crate) fn delete_orphans<'a>(&self, queued: impl Iterator<Item = &'a LocalFile>) -> Result<()> {
        if !self.has_orphans.take() || !self.files_directory().exists() {
            return Ok(());
        }
        let cached = self
            .all::<Cached>(Kind::Media)?
            .into_iter()
            .map(|row| row.file.name);
        let used: HashSet<String> = cached.chain(queued.map(|file| file.name.clone())).collect();
        for entry in fs::read_dir(self.files_directory())? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let is_in_progress = name.ends_with(PARTIAL)
                && entry.metadata()?.modified()?.elapsed().unwrap_or_default() < PARTIAL_IDLE_MAX;
            if !is_in_progress && !used.contains(&name) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }
}
