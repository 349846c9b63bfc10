//! Writes and reads the objects of format 2. A writer or reader holds one segment in memory.

use crate::place::Place;
use crate::segments::{cipher, compute};
use std::sync::Arc;
use tim_backup_format::segment::{self, PLAIN_BYTES};
use tim_backup_format::{Encoded, Error, Object, RunId};
use tim_catalogue::Report;
use tim_store::Store;

/// A place with objects, and the storage key that they have.
#[derive(Clone)]
pub(crate) struct Pool {
    pub(crate) place: Arc<Place>,
    pub(crate) store: Store,
    pub(crate) generation: u32,
}

impl Pool {
    /// The run must not have used the number before.
    pub(crate) fn writer(&self, run: RunId, number: u32) -> ObjectWriter {
        ObjectWriter {
            pool: self.clone(),
            object: Object { run, number, size: 0 },
            part: 0,
            plain: Vec::new(),
        }
    }

    pub(crate) fn reader(&self, object: Object) -> ObjectReader {
        ObjectReader {
            pool: self.clone(),
            object,
            part: 0,
        }
    }

    pub(crate) fn invalid(&self, object: Object, error: Error) -> Report {
        self.place.invalid(&object.name(0), error)
    }

    /// Reads and authenticates all of an object.
    pub(crate) async fn check(&self, object: Object) -> Result<(), Report> {
        let mut reader = self.reader(object);
        while reader.read().await?.is_some() {}
        Ok(())
    }

    pub(crate) async fn load<T: Encoded>(&self, object: Object) -> Result<T, Report> {
        let mut reader = self.reader(object);
        let mut bytes = Vec::new();
        while let Some(mut part) = reader.read().await? {
            bytes.append(&mut part);
        }
        compute(move || T::decode(&bytes))
            .await?
            .map_err(|error| self.invalid(object, error))
    }
}

pub(crate) struct ObjectWriter {
    pool: Pool,
    pub(crate) object: Object,
    part: u32,
    plain: Vec<u8>,
}

impl ObjectWriter {
    pub(crate) async fn write(&mut self, mut bytes: &[u8]) -> Result<(), Report> {
        self.object.size += bytes.len() as u64;
        while let Some((first, rest)) = bytes.split_at_checked(PLAIN_BYTES - self.plain.len()) {
            self.plain.extend_from_slice(first);
            self.flush().await?;
            bytes = rest;
        }
        self.plain.extend_from_slice(bytes);
        Ok(())
    }

    pub(crate) async fn finish(mut self) -> Result<Object, Report> {
        self.flush().await?;
        Ok(self.object)
    }

    #[crate::boxed]
    async fn flush(&mut self) -> Result<(), Report> {
        let Self { object, part, .. } = *self;
        let cipher = cipher(&self.pool.store, self.pool.generation, &object.run.to_string())?;
        let plain = std::mem::take(&mut self.plain);
        self.part += 1;
        let encrypted =
            compute(move || cipher.encrypt(&object.name(part), object.counter(part), plain)).await?;
        let encrypted = encrypted.map_err(|error| self.pool.invalid(object, error))?;
        self.pool.place.admit(encrypted.len() as u64).await?;
        self.pool.place.put(&object.name(part), encrypted.into()).await
    }
}

pub(crate) struct ObjectReader {
    pool: Pool,
    pub(crate) object: Object,
    part: u32,
}

impl ObjectReader {
    /// Returns the plaintext of the next segment, or `None` after the last.
    #[crate::boxed]
    pub(crate) async fn read(&mut self) -> Result<Option<Vec<u8>>, Report> {
        let Self { object, part, .. } = *self;
        if u64::from(part) * PLAIN_BYTES as u64 > object.size {
            return Ok(None);
        }
        self.part += 1;
        let cipher = cipher(&self.pool.store, self.pool.generation, &object.run.to_string())?;
        let name = object.name(part);
        let bytes = self.pool.place.segment(&name).await?;
        let plain = compute(move || {
            segment::check(&object.name(part), &bytes)?;
            cipher.decrypt(object.counter(part), bytes)
        });
        plain
            .await?
            .map(Some)
            .map_err(|error| self.pool.place.invalid(&name, error))
    }
}
