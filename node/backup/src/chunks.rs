//! Encodes the rows of a layer, and reads the live rows of a chunk.

use crate::pool::{ObjectReader, Pool};
use crate::segments::{compute, to_batch, to_record};
use std::collections::{BTreeSet, VecDeque};
use tim_backup_format::{Chunk, Delta, Error, Layer, Object, Record, Stamps};
use tim_catalogue::Report;
use tim_store::backup::Batch;
use tim_store::{Store, attachment};

const LENGTH_BYTES: usize = 4;
const MALFORMED: Error = Error::Damaged("its rows are malformed");

/// Returns a batch as a record behind its length.
pub(crate) fn frame(batch: Batch) -> Result<Vec<u8>, Error> {
    let mut bytes = vec![0; LENGTH_BYTES];
    to_record(batch).encode(&mut bytes)?;
    let length = u32::try_from(bytes.len() - LENGTH_BYTES).map_err(|_| MALFORMED)?;
    bytes[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    Ok(bytes)
}

/// Removes the rows of the `omitted` attachments.
pub(crate) fn omit(store: &Store, omitted: &BTreeSet<[u8; 16]>, batch: &mut Batch) {
    if batch.is_of_attachments() && !omitted.is_empty() {
        batch
            .rows
            .retain(|row| attachment::stored(store, row).is_none_or(|file| !omitted.contains(&file.id.0)));
    }
}

pub(crate) fn layer_objects(chunk: &Chunk) -> Vec<Object> {
    chunk
        .layers
        .iter()
        .flat_map(|layer| [Some(layer.delta), layer.rows])
        .flatten()
        .collect()
}

fn first_frame(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.get(..u32::from_be_bytes(*length) as usize)
}

impl Pool {
    pub(crate) async fn stamps(&self, chunk: &Chunk) -> Result<Stamps, Report> {
        Ok(self.apply(&chunk.layers).await?.0)
    }

    /// Also returns the number of rows that each layer adds.
    #[crate::boxed]
    async fn apply(&self, layers: &[Layer]) -> Result<(Stamps, Vec<usize>), Report> {
        let mut stamps = Stamps::default();
        let loads = Vec::from_iter(layers.iter().map(|layer| self.load::<Delta>(layer.delta)));
        let deltas = futures::future::try_join_all(loads).await?;
        let counts = deltas.iter().map(|delta| delta.added.len()).collect();
        for (layer, delta) in layers.iter().zip(deltas) {
            stamps
                .apply(delta)
                .map_err(|error| self.invalid(layer.delta, error))?;
        }
        Ok((stamps, counts))
    }

    pub(crate) async fn rows(&self, chunk: &Chunk) -> Result<Rows, Report> {
        self.rows_of(&chunk.layers).await
    }

    /// A layer without its object of rows still removes those of earlier layers.
    pub(crate) async fn rows_of(&self, layers: &[Layer]) -> Result<Rows, Report> {
        let (all, counts) = self.apply(layers).await?;
        let mut stamps = Vec::new();
        let mut start = 0;
        for (layer, count) in layers.iter().zip(counts) {
            if layer.rows.is_some() {
                stamps.extend_from_slice(&all.0[start..start + count]);
            }
            start += count;
        }
        Ok(Rows {
            pool: self.clone(),
            layers: layers
                .iter()
                .filter_map(|layer| Some(self.reader(layer.rows?)))
                .collect(),
            stamps: stamps.into_iter(),
            plain: Vec::new(),
            offset: 0,
        })
    }
}

pub(crate) struct Rows {
    pool: Pool,
    layers: VecDeque<ObjectReader>,
    stamps: std::vec::IntoIter<Option<u64>>,
    plain: Vec<u8>,
    /// Where the next frame starts in `plain`.
    offset: usize,
}

impl Rows {
    /// Returns the number of live rows that have not been read.
    pub(crate) fn remaining(&self) -> u64 {
        self.stamps.as_slice().iter().flatten().count() as u64
    }

    /// Returns the next live rows, which may be none, or `None` at the end.
    #[crate::boxed]
    pub(crate) async fn read(&mut self) -> Result<Option<Batch>, Report> {
        while let Some(layer) = self.layers.front_mut() {
            let object = layer.object;
            if let Some(frame) = first_frame(&self.plain[self.offset..]).map(<[u8]>::to_vec) {
                self.offset += LENGTH_BYTES + frame.len();
                let decoded = compute(move || match Record::decode(&frame)? {
                    (Record::Rows { table, rows }, []) => Ok(to_batch(table, rows)),
                    _ => Err(MALFORMED),
                });
                let mut batch = decoded.await?.map_err(|error| self.pool.invalid(object, error))?;
                batch.rows.retain(|_| self.stamps.next().flatten().is_some());
                return Ok(Some(batch));
            }
            self.plain.drain(..self.offset);
            self.offset = 0;
            match layer.read().await? {
                Some(part) => self.plain.extend(part),
                None if self.plain.is_empty() => drop(self.layers.pop_front()),
                None => return Err(self.pool.invalid(object, MALFORMED)),
            }
        }
        Ok(None)
    }
}
