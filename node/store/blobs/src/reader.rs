//! Reads and decrypts a byte range of a file, one chunk at a time.

use crate::cipher::{CHUNK_BYTES, Cipher, FileKey, TAG_BYTES};
use crate::{Backend, Blobs, Error, download};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::ops::Range;

impl Blobs {
    /// Streams a range of a file's plaintext. Every chunk is authenticated before any of it is returned.
    ///
    /// # Errors
    /// If the store fails or lacks the file. The stream ends with [`Error::Damaged`] at a modified or missing
    /// chunk.
    pub async fn read(
        &self,
        name: &str,
        key: &FileKey,
        size: u64,
        range: Range<u64>,
    ) -> Result<BoxStream<'static, Result<Bytes, Error>>, Error> {
        let range = range.start..range.end.min(size);
        if range.is_empty() {
            return Ok(stream::empty().boxed());
        }
        let cipher = Cipher::new(key, size)?;
        let stored = cipher.stored_range(range.start / CHUNK_BYTES..range.end.div_ceil(CHUNK_BYTES));
        let stored = match &self.backend {
            Backend::Directory(directory) => download(directory, self.path(name), Some(stored)).await?,
            Backend::S3(s3) => download(s3, self.path(name), Some(stored)).await?,
        };
        let reader = Reader {
            stored,
            unused: Bytes::new(),
            cipher,
            range,
        };
        Ok(stream::try_unfold(reader, Reader::next).boxed())
    }
}

struct Reader {
    stored: BoxStream<'static, object_store::Result<Bytes>>,
    /// Received from the store, and part of a later chunk.
    unused: Bytes,
    cipher: Cipher,
    /// The plaintext that has not been returned yet.
    range: Range<u64>,
}

impl Reader {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>, Error> {
        if self.range.is_empty() {
            return Ok(None);
        }
        let index = self.range.start / CHUNK_BYTES;
        let length = self.cipher.chunk_bytes(index) + TAG_BYTES;
        let mut chunk = Vec::with_capacity(length);
        while chunk.len() < length {
            if self.unused.is_empty() {
                self.unused = self.stored.try_next().await?.ok_or(Error::Damaged)?;
            }
            let count = self.unused.len().min(length - chunk.len());
            chunk.extend_from_slice(&self.unused.split_to(count));
        }
        self.cipher.decrypt(index, &mut chunk)?;
        let offset = index * CHUNK_BYTES;
        let end = self.range.end.min(offset + CHUNK_BYTES);
        let wanted = (self.range.start - offset) as usize..(end - offset) as usize;
        self.range.start = end;
        Ok(Some((Bytes::from(chunk).slice(wanted), self)))
    }
}
