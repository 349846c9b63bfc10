//! Converts a finished catalogue to format 1, so that a cluster that returns to 0.5.0 can use the backups
//! that it took meanwhile.

use super::run::Run;
use crate::chunks::omit;
use crate::place::segment_name;
use crate::segments::{cipher, compute, to_record};
use std::collections::BTreeSet;
use tim_backup_format::segment::{PLAIN_BYTES, Sequence};
use tim_backup_format::{Catalogue, Chunk, Files, Manifest, Record, RunId, Tally};
use tim_catalogue::Report;

/// The schema version of 0.5.0. Later ones have changed no column of its tables.
const SCHEMA: i64 = 13;
/// The tables from this code on are unknown to 0.5.0. Nodes write to them only from feature level 5.
const FIRST_NEWER_TABLE: i16 = 100;

struct Segments<'a> {
    run: &'a Run<'a>,
    id: String,
    sequence: Sequence,
    tally: Tally,
    plain: Vec<u8>,
}

impl Segments<'_> {
    async fn write(&mut self, record: Record) -> Result<(), Report> {
        let encoded = self
            .tally
            .add(&record)
            .and_then(|()| record.encode(&mut self.plain));
        encoded.map_err(|error| self.run.place.invalid_manifest(error))?;
        if self.plain.len() >= PLAIN_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    #[crate::boxed]
    async fn flush(&mut self) -> Result<(), Report> {
        let plain = std::mem::take(&mut self.plain);
        if plain.is_empty() {
            return Ok(());
        }
        let index = self.sequence.count;
        let name = segment_name(&self.id, index);
        let cipher = cipher(&self.run.pool.store, self.run.pool.generation, &self.id)?;
        let encrypted = compute(move || cipher.encrypt("", index, plain)).await?;
        let encrypted = encrypted.map_err(|error| self.run.place.invalid(&name, error))?;
        self.sequence.push(&encrypted);
        self.run.count(encrypted.len() as u64);
        self.run.place.put(&name, encrypted.into()).await
    }
}

/// Follows each range of slots from its first chunk, because positions need not sort as their keys do.
fn in_key_order(catalogue: &Catalogue) -> Vec<&Chunk> {
    let chunks = &catalogue.chunks;
    let following = BTreeSet::from_iter(
        chunks
            .iter()
            .filter_map(|(id, chunk)| Some((id.0, chunk.next.clone()?))),
    );
    let mut ordered = Vec::new();
    for (id, first) in chunks {
        if !following.contains(id) {
            ordered.extend(std::iter::successors(Some(first), |chunk| {
                chunks.get(&(id.0, chunk.next.clone()?))
            }));
        }
    }
    ordered
}

impl Run<'_> {
    /// Only format 2 has incremental backups, and an administrator has opted in to them.
    pub(super) fn needs_format_1(&self) -> bool {
        !self.place.is_incremental && self.described.feature_level < self.cluster.tuning.format_2_level.0
    }

    /// Returns the manifest to publish. After a conversion nothing refers to the catalogue's objects, so the
    /// sweep deletes them.
    #[crate::boxed]
    pub(super) async fn convert_for_rollback(&self, manifest: Manifest) -> Result<Manifest, Report> {
        let catalogue = self.catalogue.lock().await;
        if !self.needs_format_1() || catalogue.chunks.keys().any(|id| id.0 >= FIRST_NEWER_TABLE) {
            return Ok(manifest);
        }
        // The run's own key has used the same nonces.
        let id = RunId(rand::random());
        self.place.put_checkpoint(id, &[]).await?;
        let mut segments = Segments {
            run: self,
            id: id.to_string(),
            sequence: Sequence::default(),
            tally: Tally::default(),
            plain: Vec::new(),
        };
        for shard in catalogue.shards.values() {
            for (id, file) in self.pool.load::<Files>(shard.list).await? {
                let size = file.content.size;
                segments.write(Record::File { id, size }).await?;
                let mut reader = self.pool.reader(file.content);
                while let Some(part) = reader.read().await? {
                    segments.write(Record::Content(part.into())).await?;
                }
            }
        }
        for chunk in in_key_order(&catalogue) {
            let mut rows = self.pool.rows(chunk).await?;
            while let Some(mut batch) = rows.read().await? {
                omit(&self.pool.store, &catalogue.omitted, &mut batch);
                segments.write(to_record(batch)).await?;
            }
        }
        segments.flush().await?;
        segments
            .tally
            .finish(&manifest)
            .map_err(|error| self.place.invalid_manifest(error))?;
        Ok(Manifest {
            format: 1,
            schema: SCHEMA,
            finished_unix_ms: tim_environment::clock::unix_time().as_millis() as i64,
            segments: segments.sequence.count,
            bytes: segments.sequence.bytes,
            digest: segments.sequence.digest(),
            id: segments.id,
            written_bytes: None,
            index: None,
            ..manifest
        })
    }
}
