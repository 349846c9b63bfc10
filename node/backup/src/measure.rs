//! Estimates how a backup's rows are spread over the slots. Every attempt of a restore gets the same result.

use crate::contents::Contents;
use crate::damage::is_damage;
use crate::fit::Sizes;
use crate::segments::{Gaps, to_batch};
use crate::verify::{Opened, check_schema};
use tim_backup_format::{Chunk, Record};
use tim_catalogue::Report;

/// The most chunks that are read.
const CHUNKS_MAX: usize = 512;

/// Leaves damage out, because the check of the backup reports it.
#[crate::boxed]
pub(crate) async fn measure(backup: &Opened<'_>, contents: Option<&Contents<'_>>) -> Result<Sizes, Report> {
    let mut sizes = Sizes::default();
    let Some(contents) = contents else {
        return add_format_1(backup, &mut sizes).await.map(|()| sizes);
    };
    for (chunk, factor) in sample(contents.catalogue.chunks.values().collect()) {
        match add_chunk(contents, chunk, factor, &mut sizes).await {
            Err(report) if is_damage(&report) => {}
            other => other?,
        }
    }
    Ok(sizes)
}

/// Picks chunks at equal distances in the stored bytes. Returns each with the number that it stands for.
fn sample(chunks: Vec<&Chunk>) -> Vec<(&Chunk, f64)> {
    if chunks.len() <= CHUNKS_MAX {
        return chunks.into_iter().map(|chunk| (chunk, 1.0)).collect();
    }
    let stored = |chunk: &Chunk| {
        let objects = chunk.layers.iter().filter_map(|layer| layer.rows);
        objects.map(|object| object.size).sum::<u64>() as f64
    };
    let distance = chunks.iter().map(|chunk| stored(chunk)).sum::<f64>() / CHUNKS_MAX as f64;
    let mut position = distance / 2.0;
    let mut picked = Vec::new();
    for chunk in chunks {
        let before = (position / distance).floor();
        position += stored(chunk);
        let hits = (position / distance).floor() - before;
        if hits > 0.0 {
            picked.push((chunk, hits * distance / stored(chunk)));
        }
    }
    picked
}

#[crate::boxed]
async fn add_chunk(
    contents: &Contents<'_>,
    chunk: &Chunk,
    factor: f64,
    sizes: &mut Sizes,
) -> Result<(), Report> {
    let mut rows = contents.pool.rows_of(&chunk.layers).await?;
    while let Some(batch) = rows.read().await? {
        check_schema(contents.place, &batch)?;
        for (slot, bytes) in batch.sizes() {
            sizes.add(slot, factor * bytes as f64);
        }
    }
    Ok(())
}

/// Reads all of it, because it has no catalogue.
#[crate::boxed]
async fn add_format_1(backup: &Opened<'_>, sizes: &mut Sizes) -> Result<(), Report> {
    let mut reader = backup.reader();
    reader.gaps = Some(Gaps::default());
    while let Some(record) = reader.read().await? {
        if let Record::Rows { table, rows } = record {
            let batch = to_batch(table, rows);
            check_schema(backup.place, &batch)?;
            for (slot, bytes) in batch.sizes() {
                sizes.add(slot, bytes as f64);
            }
        }
    }
    Ok(())
}
