//! Takes a backup: it makes a catalogue's [`rows`] equal to one snapshot, and then copies the [`files`] that
//! it lacks.
//!
//! The catalogue starts empty, from a checkpoint, or from an earlier backup. Nothing else distinguishes a
//! full, a resumed and an incremental backup. `docs/design/backups.md` has the reasons.

mod files;
mod reuse;
mod rows;
mod run;

use crate::cluster::Cluster;
use crate::loss::check_whole;
use crate::place::Place;
use run::Run;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tim_backup_format::{Manifest, RunId};
use tim_catalogue::{Report, storage};
use tim_store::Store;
use tim_telemetry::{Kind, Span, attribute, counter, names};
use tokio::time::timeout;

/// Limits the clean-up after the place has failed, which would otherwise be retried for minutes again.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(30);

/// The sizes and intervals of a backup. Tests shrink them.
#[derive(Debug, Clone, Copy)]
pub struct Tuning {
    /// The approximate size of a chunk.
    pub chunk_bytes: u64,
    /// The most work that an interruption repeats.
    pub checkpoint_interval: Duration,
    /// A snapshot is replaced once it is older, and its streams together have copied rows for longer.
    pub copy_time_max: Duration,
    /// A backup holds no row that was deleted or changed this long before its point in time.
    pub removed_age_max: Duration,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            chunk_bytes: 4 << 20,
            checkpoint_interval: Duration::from_secs(30),
            copy_time_max: Duration::from_secs(120),
            removed_age_max: Duration::from_secs(7 * 24 * 60 * 60),
        }
    }
}

/// The progress of a running backup.
#[derive(Debug, Default)]
pub struct Progress {
    /// Copied rows.
    pub rows: AtomicU64,
    /// Copied attachment files.
    pub attachments: AtomicU64,
    /// Bytes of written segments.
    pub bytes: AtomicU64,
    pub snapshots: AtomicU64,
    pub checkpoints: AtomicU64,
}

/// Backs a cluster up while it runs. After an error, or if the future is dropped, the next backup to this
/// place continues it.
///
/// Lost or damaged data does not stop a backup. The manifest counts it; see [`check_whole`].
///
/// # Errors
/// The place is in use or fails, or a database or the attachment store fails.
#[crate::boxed]
pub async fn create(
    cluster: &Cluster,
    store: &Store,
    place: &Place,
    progress: &Progress,
) -> Result<Manifest, Report> {
    let mut span = Span::root_always(&names::BACKUP_CREATE, Kind::Internal);
    let result = attempt(cluster, store, place, progress).await;
    let mut attributes = Vec::new();
    let problem = match &result {
        Ok(manifest) => check_whole(place, manifest).err(),
        Err(report) => Some(report.clone()),
    };
    if let Some(report) = problem {
        span.fail(report.cause().name);
        attributes.push(attribute(&names::ERROR_TYPE, report.cause().name));
    }
    counter(&names::BACKUP_ATTEMPTS).add(1, &attributes);
    result
}

#[crate::boxed]
async fn attempt(
    cluster: &Cluster,
    store: &Store,
    place: &Place,
    progress: &Progress,
) -> Result<Manifest, Report> {
    place.check_unused().await?;
    let id = RunId(rand::random());
    let work = async {
        let files = cluster.attachment_store()?;
        let mut run = Run::begin(id, cluster, store, place, progress).await?;
        let inconsistencies = run.copy_rows().await?;
        let totals = run.copy_files(files.as_ref()).await?;
        run.publish(totals, inconsistencies).await
    };
    let result = work.await;
    let cleaning = clean_up(place, id, progress.checkpoints.load(Ordering::Relaxed) > 0);
    let cleaned = match &result {
        Err(report) if *report.cause() == storage::BACKUP_STORE => {
            timeout(CLEAN_UP_TIMEOUT, cleaning).await.unwrap_or(Ok(()))
        }
        _ => cleaning.await,
    };
    if let (Ok(_), Err(report)) = (&result, cleaned) {
        tracing::warn!(
            code = report.cause().code,
            "failed to delete data that no backup needs: {}",
            report.observed()
        );
    }
    result
}

/// Deletes what neither a backup nor the next attempt needs.
#[crate::boxed]
async fn clean_up(place: &Place, own: RunId, is_resumable: bool) -> Result<(), Report> {
    // A write of the manifest that seemed to fail may have succeeded.
    let is_complete = place.manifest().await?.is_some();
    for run in place.checkpoints().await? {
        if is_complete || (run == own && !is_resumable) {
            place.delete_checkpoint(run).await?;
        }
    }
    place.sweep(false).await?;
    if place.is_incremental {
        place.sweep(true).await?;
    }
    Ok(())
}
