//! Manifests and checkpoints are the *roots* that keep objects from being deleted. There are no locks, and
//! three rules:
//!
//! 1. A run writes its checkpoint before any object, and the checkpoint protects all of the run's objects.
//! 2. A run builds on another root only if that still exists after the run has copied it as its own
//!    checkpoint.
//! 3. A sweep lists the runs before it reads the roots, and reads those until two results agree.

use crate::place::{CHECKPOINT, MANIFEST, Place};
use crate::pool::Pool;
use crate::verify::Opened;
use futures::future::try_join_all;
use std::collections::BTreeSet;
use std::time::Duration;
use tim_backup_format::{
    Catalogue, Encoded as _, Error, Index, Inventory, Manifest, ManifestFile, RunId, sha256,
};
use tim_catalogue::{Report, storage};
use tim_store::Store;

/// A checkpoint that has not been renewed for this long protects nothing, so that an abandoned backup retains
/// no erased data.
const CHECKPOINT_LIFETIME: Duration = Duration::from_secs(3 * 24 * 60 * 60);
/// No run builds on an older checkpoint. The difference allows for the clocks.
const RESUMABLE_AGE: Duration = Duration::from_secs(2 * 24 * 60 * 60);
const CONCURRENT_PLACES: usize = 16;
const ATTEMPTS: usize = 4;

/// The backup or checkpoint that a run builds on. Its objects have not been checked.
type Base = (Manifest, (Pool, Catalogue));

struct Root {
    place: Place,
    name: String,
    /// A manifest file, or nothing in the first checkpoint of a run without a base.
    bytes: Vec<u8>,
    /// The run of a checkpoint, and the checkpoint's age.
    checkpoint: Option<(RunId, Duration)>,
}

/// The roots of a pool, and everything that was seen while they were read.
#[derive(Default)]
struct Roots {
    roots: Vec<Root>,
    seen: BTreeSet<String>,
}

/// The time comes first. A bucket's or a copy's modification time would be another clock's.
fn parse_checkpoint(bytes: &[u8]) -> Option<(Duration, Vec<u8>)> {
    let (seconds, manifest) = std::str::from_utf8(bytes).ok()?.split_once('\n')?;
    let age = tim_environment::clock::unix_time().saturating_sub(Duration::from_secs(seconds.parse().ok()?));
    Some((age, manifest.into()))
}

impl Place {
    /// Writes a run's checkpoint. `manifest` describes the objects that it has so far.
    pub(crate) async fn put_checkpoint(&self, run: RunId, manifest: &[u8]) -> Result<(), Report> {
        let time = format!("{}\n", tim_environment::clock::unix_time().as_secs());
        self.put(
            &format!("{CHECKPOINT}{run}"),
            [time.as_bytes(), manifest].concat().into(),
        )
        .await
    }

    /// Reads a run's checkpoint, or with `None` the manifest.
    async fn root(&self, run: Option<RunId>) -> Result<Option<Root>, Report> {
        let name = run.map_or_else(|| MANIFEST.to_owned(), |run| format!("{CHECKPOINT}{run}"));
        let Some(mut bytes) = self.read(&name, ManifestFile::BYTES_MAX).await? else {
            return Ok(None);
        };
        let mut checkpoint = None;
        if let Some(run) = run {
            let Some((age, manifest)) =
                parse_checkpoint(&bytes).filter(|(age, _)| *age < CHECKPOINT_LIFETIME)
            else {
                return Ok(None);
            };
            checkpoint = Some((run, age));
            bytes = manifest;
        }
        Ok(Some(Root {
            place: self.clone(),
            name,
            bytes,
            checkpoint,
        }))
    }

    #[crate::boxed]
    async fn own_roots(&self) -> Result<Roots, Report> {
        let mut found = Roots::default();
        let mut runs = Vec::from_iter(self.checkpoints().await?.into_iter().map(Some));
        // Last, because a run deletes its checkpoint after it has written the manifest.
        runs.push(None);
        for run in runs {
            let root = self.root(run).await?;
            let digest = root.as_ref().map(|root| sha256(&root.bytes));
            found.seen.insert(format!("{self} {run:?} {digest:?}"));
            found.roots.extend(root);
        }
        Ok(found)
    }

    /// Reads the roots of this place and, if `shared`, of all places beside it.
    #[crate::boxed]
    async fn roots(&self, shared: bool) -> Result<Roots, Report> {
        if !shared {
            return self.own_roots().await;
        }
        let mut all = Roots::default();
        for places in self.parent()?.children().await?.chunks(CONCURRENT_PLACES) {
            let reads = Vec::from_iter(places.iter().map(Self::own_roots));
            for found in try_join_all(reads).await? {
                all.roots.extend(found.roots);
                all.seen.extend(found.seen);
            }
        }
        Ok(all)
    }

    /// Returns all objects of a backup at this place, including the inventory's own.
    #[crate::boxed]
    pub(crate) async fn inventory(&self, manifest: &Manifest, index: Index) -> Result<Inventory, Report> {
        let pool = self.pool(index.shared)?;
        let name = index.inventory.name(0);
        let decoded = match pool.read(&name, Inventory::BYTES_MAX).await? {
            None => Err(Error::Damaged("it is missing")),
            Some(bytes) if sha256(&bytes) == manifest.digest => Inventory::decode(&bytes),
            Some(_) => Err(Error::Damaged("its checksum is wrong")),
        };
        let mut inventory = decoded.map_err(|error| pool.invalid(&name, error))?;
        inventory.add_stored(index.inventory, 1, index.inventory.size);
        Ok(inventory)
    }

    /// Writes a run's first checkpoint. Returns the newest backup or checkpoint of the cluster that the run
    /// can build on.
    #[crate::boxed]
    pub(crate) async fn begin(
        &self,
        run: RunId,
        cluster: &str,
        store: &Store,
    ) -> Result<Option<Base>, Report> {
        self.put_checkpoint(run, &[]).await?;
        let mut candidates = Vec::new();
        for root in self.roots(self.is_incremental).await?.roots {
            if let Ok(file) = ManifestFile::decode(&root.bytes)
                && file.manifest.cluster == cluster
                && file
                    .manifest
                    .index
                    .is_some_and(|index| index.shared == self.is_incremental)
                && root.checkpoint.is_none_or(|(_, age)| age < RESUMABLE_AGE)
            {
                candidates.push((root, file));
            }
        }
        candidates.sort_by_key(|(root, file)| {
            (
                std::cmp::Reverse(file.manifest.finished_unix_ms),
                root.checkpoint.is_some(),
            )
        });
        candidates.dedup_by(|one, other| one.0.bytes == other.0.bytes);
        candidates.truncate(ATTEMPTS);
        for (root, file) in candidates {
            match self.adopt(run, &root, file, store).await {
                Ok(base) => {
                    tracing::info!(base = %root.place, "continuing from an earlier backup");
                    return Ok(base);
                }
                Err(report) if *report.cause() == storage::BACKUP_STORE => return Err(report),
                Err(report) => tracing::warn!(
                    code = report.cause().code,
                    "not building on {}: {}",
                    root.place,
                    report.observed()
                ),
            }
            self.put_checkpoint(run, &[]).await?;
        }
        Ok(None)
    }

    #[crate::boxed]
    async fn adopt(
        &self,
        run: RunId,
        root: &Root,
        file: ManifestFile,
        store: &Store,
    ) -> Result<Option<Base>, Report> {
        let base = Opened::of(&root.place, file, Some(store))?;
        self.put_checkpoint(run, &root.bytes).await?;
        let again = root.place.root(root.checkpoint.map(|(run, _)| run)).await?;
        if again.is_none_or(|again| again.bytes != root.bytes) {
            return Err(root
                .place
                .invalid(&root.name, Error::Damaged("it has just been replaced or deleted")));
        }
        Ok(base.catalogue().await?.map(|found| (base.manifest, found)))
    }

    /// Deletes the objects that no root needs, in this place or, if `shared`, in the pool beside it.
    ///
    /// # Errors
    /// A root is unreadable, so that nothing may be deleted, or the place fails.
    #[crate::boxed]
    pub(crate) async fn sweep(&self, shared: bool) -> Result<(), Report> {
        let pool = self.pool(shared)?;
        let mut runs: BTreeSet<RunId> = pool.attempts().await?.into_iter().collect();
        if runs.is_empty() {
            return Ok(());
        }
        let mut needed = Inventory::default();
        for root in self.stable_roots(shared).await? {
            if let Some((run, _)) = root.checkpoint {
                runs.remove(&run);
                if root.bytes.is_empty() {
                    continue;
                }
            }
            let file = ManifestFile::decode(&root.bytes);
            let manifest = file
                .map_err(|error| root.place.invalid(&root.name, error))?
                .manifest;
            match manifest.index {
                Some(index) if index.shared == shared => {
                    needed.merge(&root.place.inventory(&manifest, index).await?)
                }
                Some(_) => {}
                None => runs.retain(|run| run.to_string() != manifest.id),
            }
        }
        for run in runs {
            pool.delete_segments(run, &needed).await?;
        }
        Ok(())
    }

    async fn stable_roots(&self, shared: bool) -> Result<Vec<Root>, Report> {
        let mut before = self.roots(shared).await?.seen;
        for _ in 0..ATTEMPTS {
            let Roots { roots, seen } = self.roots(shared).await?;
            if seen == before {
                return Ok(roots);
            }
            before = seen;
        }
        Err(Report::new(
            &storage::BACKUP_BUSY,
            format!("the backups beside {self} keep changing"),
        ))
    }
}
