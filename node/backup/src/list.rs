//! Finds the backups in a directory or under a prefix, from their manifests and the sizes of their segments.

use crate::contents::check_object;
use crate::place::Place;
use crate::survey::objects_of;
use futures::future::try_join_all;
use tim_backup_format::{Error, Manifest};
use tim_catalogue::{Report, storage};

const CONCURRENT_PLACES: usize = 8;

/// A backup, or the remains of one.
#[derive(Debug)]
pub struct Listed {
    pub place: Place,
    /// Absent if the backup is unfinished, or the manifest is unusable. It has not been authenticated.
    pub manifest: Option<Manifest>,
    /// The size of the segments that exist.
    pub bytes: u64,
    /// When the last of them was written.
    pub modified_unix_ms: Option<i64>,
    /// Why it cannot be restored, although it was finished.
    pub problem: Option<Report>,
}

/// Returns the backups at `place` and in its direct subdirectories. It reads only the objects that are marked
/// as damaged.
///
/// # Errors
/// The place does not exist or cannot be read.
#[crate::boxed]
pub async fn list(place: &Place) -> Result<Vec<Listed>, Report> {
    let mut places = place.children().await?;
    places.push(place.clone());
    let mut listed = Vec::new();
    for chunk in places.chunks(CONCURRENT_PLACES) {
        let described = try_join_all(chunk.iter().map(describe)).await?;
        listed.extend(described.into_iter().flatten());
    }
    Ok(listed)
}

/// Returns `None` for a place without a backup. A versioned bucket may still list a deleted one as a prefix.
async fn describe(place: &Place) -> Result<Option<Listed>, Report> {
    let (manifest, mut problem) = match place.manifest().await {
        Ok(file) => (file.map(|file| file.manifest), None),
        Err(report) if *report.cause() == storage::BACKUP_STORE => return Err(report),
        Err(report) => (None, Some(report)),
    };
    let (bytes, modified_unix_ms) = if let Some(manifest) = &manifest {
        place.measure_backup(manifest).await?
    } else {
        let own = place.attempts().await?;
        let checkpoints = place.checkpoints().await?;
        if own.is_empty() && checkpoints.is_empty() && problem.is_none() {
            return Ok(None);
        }
        match place.pool(true) {
            Ok(shared) if own.is_empty() => shared.measure_all(checkpoints, None).await?,
            _ => place.measure_all(own, None).await?,
        }
    };
    if manifest.as_ref().is_some_and(|manifest| manifest.bytes != bytes) {
        problem = Some(place.invalid_manifest(Error::Damaged("a segment is missing or has another size")));
    } else if let Some(manifest) = &manifest {
        problem = marked_damage(place, manifest).await?;
    }
    Ok(Some(Listed {
        place: place.clone(),
        manifest,
        bytes,
        modified_unix_ms,
        problem,
    }))
}

/// Returns the first damage that a verification or a later backup has found, and that still exists.
#[crate::boxed]
async fn marked_damage(place: &Place, manifest: &Manifest) -> Result<Option<Report>, Report> {
    let Some(index) = manifest.index.filter(|index| index.shared) else {
        return Ok(None);
    };
    let pool = place.pool(true)?;
    let marked = pool
        .survey(&place.inventory(manifest, index).await?)
        .await?
        .marked;
    for object in objects_of(&marked) {
        if object.name(0) != index.inventory.name(0)
            && let Err(report) = check_object(&pool, object).await
        {
            return Ok(Some(report));
        }
    }
    Ok(None)
}
