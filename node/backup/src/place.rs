//! The files of one backup: `manifest.jsonl`, the checkpoints, and the segments in `segments-ID/`. Those of
//! an incremental backup are in the *shared pool*, `.shared` beside it.
//!
//! Every attempt has its own ID, and writes the manifest last. So a place with a manifest holds a complete
//! backup, whatever other attempts have left there.

use crate::objects::{Objects, if_found};
use futures::TryStreamExt as _;
use object_store::{ObjectStoreExt as _, PutMode, PutPayload};
use std::fmt;
use std::io::ErrorKind;
use tim_backup_format::{Cipher, Error, Inventory, Manifest, ManifestFile, Object, RunId, segment};
use tim_blobs::Retries;
use tim_catalogue::{Report, storage};
use tim_store::repartition::leaves_reserve;

pub(crate) const CHECKPOINT: &str = ".checkpoint-";
const SHARED: &str = ".shared";
pub(crate) const MANIFEST: &str = "manifest.jsonl";
pub(crate) const SEGMENTS: &str = "segments-";
const SHARED_REMEDY: &str = "other backups may share this file; once tim backup verify has found it, the next backup copies its data again; \
    without the cluster, replace it from a copy of .shared, or restore the rest with --skip-damaged";

/// Where one backup is stored.
#[derive(Debug, Clone)]
pub struct Place {
    pub(crate) objects: Objects,
    /// Whether a new backup here uses the shared pool.
    pub(crate) is_incremental: bool,
    pub(crate) reuse_days_max: u32,
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.objects.shown)
    }
}

pub(crate) fn segment_name(id: &str, index: u64) -> String {
    format!("{SEGMENTS}{id}/{index:08}")
}

/// Returns the ID in the name of a directory of segments.
fn id_of(name: &str) -> Option<RunId> {
    RunId::parse(name.strip_prefix(SEGMENTS)?)
}

fn is_listed(inventory: &Inventory, run: RunId, file_name: Option<&str>) -> bool {
    file_name
        .and_then(Object::number_in)
        .is_some_and(|number| inventory.contains(run, number))
}

/// Whether a file or directory is neither a backup nor in the way of one.
fn is_harmless(name: &str) -> bool {
    id_of(name).is_some() || name.starts_with('.') || name == "lost+found"
}

impl Place {
    /// Opens the directory or prefix of `config`, which holds the backup itself. It neither connects nor
    /// creates anything. Requests to a bucket are retried for minutes.
    ///
    /// # Errors
    /// The path or the S3 settings are unusable.
    pub fn open(config: &tim_config::Backup) -> Result<Self, Report> {
        Self::with_retries(config, Retries::Persistent)
    }

    pub(crate) fn with_retries(config: &tim_config::Backup, retries: Retries) -> Result<Self, Report> {
        Ok(Self {
            objects: Objects::open(&config.directory, &config.s3, retries, &storage::BACKUP_STORE)?,
            is_incremental: config.incremental,
            reuse_days_max: config.reuse_days_max,
        })
    }

    fn at(&self, objects: Objects) -> Self {
        Self { objects, ..*self }
    }

    /// Returns the place that has this one among its [children](Self::children).
    pub(crate) fn parent(&self) -> Result<Self, Report> {
        let is_child = self
            .objects
            .prefix
            .filename()
            .is_some_and(|name| !is_harmless(name));
        let parent = self.objects.parent().filter(|_| is_child).ok_or_else(|| {
            Report::new(
                &storage::BACKUP_REQUEST_INVALID,
                format!("{self} cannot hold an incremental backup"),
            )
            .with_remedy("use a subdirectory whose name does not start with a dot, such as backups/monday")
        })?;
        Ok(self.at(parent))
    }

    /// Returns the place of a backup's segments.
    pub(crate) fn pool(&self, shared: bool) -> Result<Self, Report> {
        if !shared {
            return Ok(self.clone());
        }
        let parent = self.parent()?.objects;
        Ok(self.at(parent.child(&parent.path(SHARED))))
    }

    /// Describes what is wrong with the file `name`.
    pub(crate) fn invalid(&self, name: &str, error: Error) -> Report {
        match error {
            Error::Damaged(_) if self.objects.prefix.filename() == Some(SHARED) => {
                Report::new(&storage::BACKUP_DAMAGED, format!("{self}/{name}: {error}"))
                    .with_remedy(SHARED_REMEDY)
            }
            Error::Damaged(_) => Report::new(&storage::BACKUP_DAMAGED, format!("{self}/{name}: {error}")),
            Error::Format(_) => Report::new(&storage::BACKUP_INCOMPATIBLE, format!("{self}: {error}")),
        }
    }

    pub(crate) fn invalid_manifest(&self, error: Error) -> Report {
        self.invalid(MANIFEST, error)
    }

    pub(crate) fn in_use(&self, content: &str) -> Report {
        Report::new(
            &storage::BACKUP_PLACE_IN_USE,
            format!("{self} already holds {content}"),
        )
    }

    pub(crate) async fn read(&self, name: &str, bytes_max: u64) -> Result<Option<Vec<u8>>, Report> {
        let Some(object) = self.objects.get(name).await? else {
            return Ok(None);
        };
        if object.meta.size > bytes_max {
            return Err(self.invalid(name, Error::Damaged("it is too large")));
        }
        let bytes = object.bytes().await.map_err(|error| self.objects.failed(error))?;
        Ok(Some(bytes.into()))
    }

    /// Returns the manifest, if the backup is complete.
    pub(crate) async fn manifest(&self) -> Result<Option<ManifestFile>, Report> {
        let bytes = self.read(MANIFEST, ManifestFile::BYTES_MAX).await?;
        let file = bytes.as_deref().map(ManifestFile::decode).transpose();
        file.map_err(|error| self.invalid_manifest(error))
    }

    pub(crate) async fn segment(&self, name: &str) -> Result<Vec<u8>, Report> {
        let bytes = self.read(name, segment::BYTES_MAX).await?;
        bytes.ok_or_else(|| self.invalid(name, Error::Damaged("it is missing")))
    }

    /// Fails if a segment would take the last space of a directory's disk, which may serve chat.
    #[crate::boxed]
    pub(crate) async fn admit(&self, bytes: u64) -> Result<(), Report> {
        if let Some(directory) = &self.objects.directory
            && !leaves_reserve(directory, bytes).await
        {
            let report = self
                .objects
                .failed("the disk is nearly full, and its last 64 MiB are left to chat");
            return Err(report.with_remedy("free space on that disk, or back up to another one; then retry"));
        }
        Ok(())
    }

    pub(crate) async fn put(&self, name: &str, payload: PutPayload) -> Result<(), Report> {
        let written = self.objects.store.put(&self.objects.path(name), payload).await;
        written.map(drop).map_err(|error| self.objects.failed(error))
    }

    /// Returns the names of the files and directories at the top.
    async fn entries(&self) -> Result<Vec<String>, Report> {
        let listed = self
            .objects
            .store
            .list_with_delimiter(Some(&self.objects.prefix))
            .await;
        let listed = listed.map_err(|error| self.objects.failed(error))?;
        let mut paths = listed.common_prefixes;
        paths.extend(listed.objects.into_iter().map(|object| object.location));
        // Some tools mark an empty directory in a bucket with an object of the same name.
        paths.retain(|path| *path != self.objects.prefix);
        Ok(paths
            .iter()
            .filter_map(|path| path.filename().map(str::to_owned))
            .collect())
    }

    /// Fails unless the place holds at most the remains of incomplete attempts.
    pub(crate) async fn check_unused(&self) -> Result<(), Report> {
        let entries = self.entries().await?;
        if entries.iter().any(|name| name == MANIFEST) {
            return Err(self.in_use("a backup"));
        }
        match entries.iter().find(|name| !is_harmless(name)) {
            Some(name) => Err(self.in_use(&format!("{name}, which is not part of a backup"))),
            None => Ok(()),
        }
    }

    /// Returns the subdirectories that may hold backups.
    pub(crate) async fn children(&self) -> Result<Vec<Self>, Report> {
        if self
            .objects
            .directory
            .as_ref()
            .is_some_and(|directory| !directory.is_dir())
        {
            return Err(self.objects.failed("no such directory"));
        }
        let listed = self
            .objects
            .store
            .list_with_delimiter(Some(&self.objects.prefix))
            .await;
        let mut prefixes = listed
            .map_err(|error| self.objects.failed(error))?
            .common_prefixes;
        prefixes.retain(|prefix| {
            *prefix != self.objects.prefix && prefix.filename().is_some_and(|name| !is_harmless(name))
        });
        Ok(prefixes
            .iter()
            .map(|prefix| self.at(self.objects.child(prefix)))
            .collect())
    }

    /// Returns the size of an attempt's segments, or `only` of some, and when the last was written, in Unix
    /// milliseconds.
    pub(crate) async fn measure(
        &self,
        id: RunId,
        only: Option<&Inventory>,
    ) -> Result<(u64, Option<i64>), Report> {
        let directory = self.objects.path(&format!("{SEGMENTS}{id}"));
        let mut objects = self.objects.store.list(Some(&directory));
        let mut bytes = 0;
        let mut modified = None;
        while let Some(object) = objects
            .try_next()
            .await
            .map_err(|error| self.objects.failed(error))?
        {
            if only.is_some_and(|only| !is_listed(only, id, object.location.filename())) {
                continue;
            }
            bytes += object.size;
            modified = Some(object.last_modified.timestamp_millis()).max(modified);
        }
        Ok((bytes, modified))
    }

    /// [`Self::measure`] for the existing segments that a backup needs.
    #[crate::boxed]
    pub(crate) async fn measure_backup(&self, manifest: &Manifest) -> Result<(u64, Option<i64>), Report> {
        let Some(index) = manifest.index else {
            return self
                .measure_all(Vec::from_iter(RunId::parse(&manifest.id)), None)
                .await;
        };
        let inventory = match self.inventory(manifest, index).await {
            Err(report) if *report.cause() == storage::BACKUP_DAMAGED => Inventory::default(),
            other => other?,
        };
        self.pool(index.shared)?
            .measure_all(inventory.runs(), Some(&inventory))
            .await
    }

    pub(crate) async fn measure_all(
        &self,
        runs: Vec<RunId>,
        only: Option<&Inventory>,
    ) -> Result<(u64, Option<i64>), Report> {
        let mut total = (0, None);
        for run in runs {
            let (bytes, modified) = self.measure(run, only).await?;
            total = (total.0 + bytes, modified.max(total.1));
        }
        Ok(total)
    }

    /// Completes the backup, unless another attempt has been faster.
    pub(crate) async fn publish(&self, manifest: &Manifest, cipher: &Cipher) -> Result<(), Report> {
        let (bytes, _) = self.measure_backup(manifest).await?;
        if bytes != manifest.bytes {
            return Err(self
                .objects
                .failed("segments were deleted while the backup was running"));
        }
        let encoded = manifest
            .encode(cipher)
            .map_err(|error| self.invalid_manifest(error))?;
        let payload = PutPayload::from(encoded);
        if self.manifest().await?.is_none() {
            let path = self.objects.path(MANIFEST);
            let created = self
                .objects
                .store
                .put_opts(&path, payload.clone(), PutMode::Create.into())
                .await;
            // Some servers lack conditional writes, and some file systems lack hard links.
            let is_refused =
                created.is_err_and(|error| !matches!(error, object_store::Error::AlreadyExists { .. }));
            if is_refused && self.manifest().await?.is_none() {
                self.put(MANIFEST, payload).await?;
            }
        }
        match self.manifest().await? {
            Some(file) if file.manifest.id == manifest.id => Ok(()),
            _ => Err(self.in_use("a backup")),
        }
    }

    /// Returns the IDs of all attempts that have segments here.
    pub(crate) async fn attempts(&self) -> Result<Vec<RunId>, Report> {
        let mut ids = Vec::new();
        for name in self.entries().await? {
            let Some(id) = id_of(&name) else { continue };
            // SeaweedFS keeps listing a prefix after its last object has been deleted.
            let first = self
                .objects
                .store
                .list(Some(&self.objects.path(&name)))
                .try_next()
                .await;
            if self.objects.directory.is_some()
                || first.map_err(|error| self.objects.failed(error))?.is_some()
            {
                ids.push(id);
            }
        }
        Ok(ids)
    }

    /// Returns the attempts that have a checkpoint here.
    pub(crate) async fn checkpoints(&self) -> Result<Vec<RunId>, Report> {
        let entries = self.entries().await?;
        Ok(entries
            .iter()
            .filter_map(|name| RunId::parse(name.strip_prefix(CHECKPOINT)?))
            .collect())
    }

    /// Deletes an attempt's segments, except the `needed` ones.
    #[crate::boxed]
    pub(crate) async fn delete_segments(&self, id: RunId, needed: &Inventory) -> Result<(), Report> {
        let name = format!("{SEGMENTS}{id}");
        if let Some(directory) = &self.objects.directory {
            return match delete_files(&directory.join(name), id, needed).await {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(self.objects.failed(error)),
                _ => Ok(()),
            };
        }
        let mut objects = self.objects.store.list(Some(&self.objects.path(&name)));
        while let Some(object) = objects
            .try_next()
            .await
            .map_err(|error| self.objects.failed(error))?
        {
            if !is_listed(needed, id, object.location.filename()) {
                if_found(self.objects.store.delete(&object.location).await)
                    .map_err(|error| self.objects.failed(error))?;
            }
        }
        Ok(())
    }

    async fn delete(&self, name: &str) -> Result<(), Report> {
        let deleted = if_found(self.objects.store.delete(&self.objects.path(name)).await);
        deleted.map(drop).map_err(|error| self.objects.failed(error))
    }

    /// Makes the backup incomplete.
    pub(crate) async fn delete_manifest(&self) -> Result<(), Report> {
        self.delete(MANIFEST).await
    }

    pub(crate) async fn delete_checkpoint(&self, id: RunId) -> Result<(), Report> {
        self.delete(&format!("{CHECKPOINT}{id}")).await
    }

    /// Deletes all that remains of a backup without a manifest, and the directory if that leaves it empty.
    pub(crate) async fn delete_remains(&self) -> Result<(), Report> {
        for id in self.checkpoints().await? {
            self.delete_checkpoint(id).await?;
        }
        self.sweep(false).await?;
        if let Some(directory) = &self.objects.directory {
            let _ = tokio::fs::remove_dir(directory).await;
        }
        self.sweep(true).await
    }
}

/// `object_store` would leave the directory, and the temporary file of an interrupted write.
async fn delete_files(directory: &std::path::Path, id: RunId, needed: &Inventory) -> std::io::Result<()> {
    let mut entries = tokio::fs::read_dir(directory).await?;
    while let Some(entry) = entries.next_entry().await? {
        if !is_listed(needed, id, entry.file_name().to_str())
            && let Err(error) = tokio::fs::remove_file(entry.path()).await
            && error.kind() != ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    // Fails while it has needed files.
    let _ = tokio::fs::remove_dir(directory).await;
    Ok(())
}
