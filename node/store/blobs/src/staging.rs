//! Holds a file that arrives in several requests as separate parts, and assembles them.
//!
//! No key encrypts two different contents. A part's key derives from its random ID, which is written once.
//! The file's key derives from the IDs of its parts, so every attempt to assemble them writes the same bytes,
//! and attempts may overlap.

use crate::cipher::FileKey;
use crate::{Backend, Blobs, Error, Writer, abort_multipart};
use aws_lc_rs::hmac::{Context, HMAC_SHA256, Key};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};

const PART_BYTES_MIN: u64 = 1 << 20;
/// Bounds the list of parts that the caller stores.
const PARTS_MAX: u64 = 4_096;
const CONCURRENT_DELETIONS: usize = 8;

/// The parts of one file. The caller keeps their IDs.
pub struct Staging<'a> {
    blobs: &'a Blobs,
    name: String,
    secret: Key,
    size: u64,
}

impl Blobs {
    /// Returns the parts of a file of `size` bytes. `secret` must be random, and the same in each call for
    /// this file.
    #[must_use]
    pub fn staging(&self, name: &str, secret: &[u8; 32], size: u64) -> Staging<'_> {
        Staging {
            blobs: self,
            name: name.to_owned(),
            secret: Key::new(HMAC_SHA256, secret),
            size,
        }
    }

    /// Deletes parts of a file, and the remains of attempts to assemble it, which [`Writer::multipart_id`]
    /// identifies.
    ///
    /// # Errors
    /// If the store fails. The call may be repeated.
    pub async fn delete_parts(&self, name: &str, ids: Vec<u64>, assemblies: &[String]) -> Result<(), Error> {
        for id in assemblies {
            match &self.backend {
                Backend::Directory(_) => self.delete(&format!("{name}.{id}"), None).await?,
                Backend::S3(s3) => abort_multipart(s3, &self.path(name), id).await?,
            }
        }
        let delete = |id| async move { self.delete(&part_name(name, id), None).await };
        let deletions = stream::iter(ids).map(delete);
        deletions
            .buffer_unordered(CONCURRENT_DELETIONS)
            .try_collect()
            .await
    }
}

fn part_name(name: &str, id: u64) -> String {
    format!("{name}.{id:016x}")
}

impl<'a> Staging<'a> {
    /// Returns the size of every part but the last.
    #[must_use]
    pub fn part_bytes(&self) -> u64 {
        self.size.div_ceil(PARTS_MAX).max(PART_BYTES_MIN)
    }

    /// Writes a part. `id` must be random, and must not be used again, even after a failure.
    ///
    /// # Errors
    /// If the store fails, after which the part may exist.
    pub async fn write(&self, id: u64, content: &[u8]) -> Result<(), Error> {
        let name = part_name(&self.name, id);
        let key = self.key(b"part", &[id]);
        let mut writer = Writer::whole(self.blobs, &name, key, content.len() as u64)?;
        writer.write(content).await?;
        writer.finish().await.map(drop)
    }

    /// Streams a part that has `length` bytes.
    ///
    /// # Errors
    /// As [`Blobs::read`].
    pub async fn read(
        &self,
        id: u64,
        length: u64,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let name = part_name(&self.name, id);
        let key = self.key(b"part", &[id]);
        self.blobs.read(&name, &key, length, 0..length).await
    }

    /// Returns the key of the file that consists of these parts.
    #[must_use]
    pub fn file_key(&self, ids: &[u64]) -> FileKey {
        self.key(b"file", ids)
    }

    /// Begins the file. The caller records [`Writer::multipart_id`], and passes the writer and the same IDs
    /// to [`Self::assemble`].
    ///
    /// # Errors
    /// If the store fails.
    pub async fn begin(&self, ids: &[u64]) -> Result<Writer<'a>, Error> {
        let mut random = [0; 8];
        aws_lc_rs::rand::fill(&mut random).map_err(|_| Error::Damaged)?;
        let attempt = format!("{:016x}", u64::from_be_bytes(random));
        Writer::begin(
            self.blobs,
            &self.name,
            self.file_key(ids),
            self.size,
            Some(attempt),
        )
        .await
    }

    /// Copies the parts into the file and makes it durable. It leaves the parts in place.
    ///
    /// # Errors
    /// If the store fails, or a part is missing or damaged.
    pub async fn assemble(&self, ids: &[u64], writer: &mut Writer<'_>) -> Result<(), Error> {
        let mut remaining = self.size;
        for id in ids {
            let length = remaining.min(self.part_bytes());
            remaining -= length;
            let mut part = self.read(*id, length).await?;
            while let Some(data) = part.try_next().await? {
                writer.write(&data).await?;
            }
        }
        writer.finish().await.map(drop)
    }

    /// Returns whether the file has been assembled from these parts.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn is_assembled(&self, ids: &[u64]) -> Result<bool, Error> {
        let key = self.file_key(ids);
        let end = self.size.saturating_sub(1)..self.size;
        let read = async {
            self.blobs
                .read(&self.name, &key, self.size, end)
                .await?
                .try_next()
                .await
        };
        match read.await {
            Err(error) if error.is_data_loss() => Ok(false),
            result => result.map(|_| true),
        }
    }

    fn key(&self, purpose: &[u8; 4], ids: &[u64]) -> FileKey {
        let mut context = Context::with_key(&self.secret);
        context.update(purpose);
        for id in ids {
            context.update(&id.to_be_bytes());
        }
        let mut key = FileKey::default();
        key.copy_from_slice(context.sign().as_ref());
        key
    }
}
