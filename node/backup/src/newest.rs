//! Selects the backup for a restore that names only a cluster.

use crate::list::list;
use crate::loss::check_whole;
use crate::place::Place;
use tim_catalogue::{Report, storage};

/// The most clusters that an error names.
const NAMED_MAX: usize = 4;

/// A whole backup.
struct Candidate {
    place: Place,
    point_unix_ms: i64,
}

/// Returns the newest whole backup at `place`, or in the only subdirectory that has any.
///
/// # Errors
/// There is none, or the backups are of several clusters. The newest may then be that of a staging copy, or
/// of an empty cluster that was started by mistake.
#[crate::boxed]
pub async fn newest(place: &Place) -> Result<Place, Report> {
    if let Some(found) = newest_in(place).await? {
        return Ok(found.place);
    }
    let mut origins = Vec::new();
    for child in place.children().await? {
        if let Some(found) = newest_in(&child).await? {
            origins.push((child, found));
        }
    }
    origins.sort_by_key(|(_, found)| std::cmp::Reverse(found.point_unix_ms));
    match origins.as_slice() {
        [] => Err(Report::new(
            &storage::BACKUP_NOT_FOUND,
            format!("{place} has no whole backup"),
        )),
        [(_, only)] => Ok(only.place.clone()),
        several => {
            let mut named = Vec::new();
            for (origin, found) in several.iter().take(NAMED_MAX) {
                named.push(format!("{} (newest: {})", name_of(origin), name_of(&found.place)));
            }
            Err(ambiguous(
                place,
                &format!("has backups under {} IDs: {}", several.len(), named.join(", ")),
            ))
        }
    }
}

#[crate::boxed]
async fn newest_in(place: &Place) -> Result<Option<Candidate>, Report> {
    let mut whole = Vec::new();
    for listed in list(place).await? {
        if let (Some(manifest), None) = (listed.manifest, listed.problem)
            && check_whole(&listed.place, &manifest).is_ok()
        {
            whole.push((listed.place, manifest));
        }
    }
    whole.sort_by_key(|(_, manifest)| manifest.point_unix_ms);
    let Some((found, manifest)) = whole.pop() else {
        return Ok(None);
    };
    if whole
        .iter()
        .any(|(_, other)| other.cluster != manifest.cluster || other.key_check != manifest.key_check)
    {
        return Err(ambiguous(place, "has backups of several clusters"));
    }
    Ok(Some(Candidate {
        place: found,
        point_unix_ms: manifest.point_unix_ms,
    }))
}

fn name_of(place: &Place) -> &str {
    place.objects.prefix.filename().unwrap_or_default()
}

fn ambiguous(place: &Place, finding: &str) -> Report {
    Report::new(&storage::RESTORE_ORIGIN_AMBIGUOUS, format!("{place} {finding}"))
}
