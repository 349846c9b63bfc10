//! Encrypts and writes a file of known size. It buffers one part, and waits for the store before it accepts
//! more.

use crate::cipher::{Cipher, FileKey, TAG_BYTES};
use crate::{Backend, Blobs, Error};
use bytes::Bytes;
use object_store::aws::AmazonS3;
use object_store::multipart::{MultipartStore as _, PartId};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt as _, PutPayload};
use zeroize::Zeroizing;

/// 5 MiB, the smallest part that S3 accepts.
const S3_PART_CHUNKS: u64 = 80;
const DIRECTORY_PART_CHUNKS: u64 = 4;

enum Target<'a> {
    /// The file fits one request.
    Whole,
    Staged {
        upload: Box<dyn MultipartUpload>,
        /// Where the file is written before it is renamed, and the ID of that attempt.
        temporary: Option<(Path, String)>,
    },
    /// Uses the low-level API, which reveals the ID that is needed to abort the upload after a crash.
    Multipart {
        s3: &'a AmazonS3,
        id: String,
        parts: Vec<PartId>,
    },
}

/// A file that is being written. It becomes readable when [`Self::finish`] succeeds; otherwise call
/// [`Self::abort`].
pub struct Writer<'a> {
    blobs: &'a Blobs,
    path: Path,
    target: Target<'a>,
    key: Zeroizing<FileKey>,
    cipher: Cipher,
    /// The index of `chunk`.
    index: u64,
    chunk: Vec<u8>,
    part: Vec<Bytes>,
    part_chunks: u64,
}

impl Blobs {
    /// Begins a file of `size` bytes under a new random key.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn create(&self, name: &str, size: u64) -> Result<Writer<'_>, Error> {
        let mut key = FileKey::default();
        aws_lc_rs::rand::fill(&mut key).map_err(|_| Error::Damaged)?;
        Writer::begin(self, name, key, size, None).await
    }
}

impl<'a> Writer<'a> {
    /// Buffers the whole file, and writes it in one request.
    pub(crate) fn whole(blobs: &'a Blobs, name: &str, key: FileKey, size: u64) -> Result<Self, Error> {
        Ok(Self {
            blobs,
            path: blobs.path(name),
            target: Target::Whole,
            key: Zeroizing::new(key),
            cipher: Cipher::new(&key, size)?,
            index: 0,
            chunk: Vec::new(),
            part: Vec::new(),
            part_chunks: u64::MAX,
        })
    }

    /// Writers that may overlap need different values of `attempt`, so that the remains of each can be
    /// deleted.
    pub(crate) async fn begin(
        blobs: &'a Blobs,
        name: &str,
        key: FileKey,
        size: u64,
        attempt: Option<String>,
    ) -> Result<Self, Error> {
        let mut writer = Self::whole(blobs, name, key, size)?;
        writer.part_chunks = match blobs.backend {
            Backend::Directory(_) => DIRECTORY_PART_CHUNKS,
            Backend::S3(_) => S3_PART_CHUNKS,
        };
        writer.target = match &blobs.backend {
            _ if writer.cipher.chunks() <= writer.part_chunks => Target::Whole,
            Backend::Directory(directory) => {
                let temporary = attempt.map(|id| (blobs.path(&format!("{name}.{id}")), id));
                let path = temporary.as_ref().map_or(&writer.path, |(path, _)| path);
                let upload = directory.put_multipart(path).await?;
                Target::Staged { upload, temporary }
            }
            Backend::S3(s3) => Target::Multipart {
                s3,
                id: s3.create_multipart(&writer.path).await?,
                parts: Vec::new(),
            },
        };
        Ok(writer)
    }

    /// Returns the ID that [`Blobs::delete`] needs to remove the parts if this process dies.
    #[must_use]
    pub fn multipart_id(&self) -> Option<&str> {
        match &self.target {
            Target::Multipart { id, .. } => Some(id),
            Target::Staged { temporary, .. } => temporary.as_ref().map(|(_, id)| id.as_str()),
            Target::Whole => None,
        }
    }

    /// Appends to the file.
    ///
    /// # Errors
    /// [`Error::TooLong`], or a failure of the store.
    pub async fn write(&mut self, mut data: &[u8]) -> Result<(), Error> {
        while !data.is_empty() {
            let missing = self.cipher.chunk_bytes(self.index) - self.chunk.len();
            if missing == 0 {
                return Err(Error::TooLong);
            }
            let (taken, rest) = data.split_at(missing.min(data.len()));
            self.chunk.reserve_exact(missing + TAG_BYTES);
            self.chunk.extend_from_slice(taken);
            data = rest;
            if taken.len() == missing {
                self.end_chunk().await?;
            }
        }
        Ok(())
    }

    /// The last part is left to [`Self::finish`], so that content which turns out too long never becomes a
    /// file.
    async fn end_chunk(&mut self) -> Result<(), Error> {
        let mut chunk = std::mem::take(&mut self.chunk);
        self.cipher.encrypt(self.index, &mut chunk)?;
        self.part.push(chunk.into());
        self.index += 1;
        if self.index.is_multiple_of(self.part_chunks) && self.index < self.cipher.chunks() {
            self.put_part().await?;
        }
        Ok(())
    }

    async fn put_part(&mut self) -> Result<(), Error> {
        let payload: PutPayload = self.part.drain(..).collect();
        match &mut self.target {
            Target::Whole => drop(self.blobs.store().put(&self.path, payload).await?),
            Target::Staged { upload, .. } => upload.put_part(payload).await?,
            Target::Multipart { s3, id, parts } => {
                let part = s3.put_part(&self.path, id, parts.len(), payload).await?;
                parts.push(part);
            }
        }
        Ok(())
    }

    /// Makes the file durable and returns its key.
    ///
    /// # Errors
    /// [`Error::TooShort`], or a failure of the store, after which the file may exist.
    pub async fn finish(&mut self) -> Result<FileKey, Error> {
        if self.index < self.cipher.chunks() {
            return Err(Error::TooShort);
        }
        self.put_part().await?;
        match &mut self.target {
            Target::Whole => {}
            Target::Staged { upload, temporary } => {
                upload.complete().await?;
                if let Some((path, _)) = temporary {
                    self.blobs.store().rename(path, &self.path).await?;
                }
            }
            Target::Multipart { s3, id, parts } => {
                s3.complete_multipart(&self.path, id, std::mem::take(parts))
                    .await?;
            }
        }
        Ok(*self.key)
    }

    /// Removes the parts written so far. If that fails, [`Blobs::delete`] can remove them later.
    pub async fn abort(self) {
        let aborted = match self.target {
            Target::Whole => Ok(()),
            Target::Staged { mut upload, .. } => upload.abort().await,
            Target::Multipart { s3, id, .. } => s3.abort_multipart(&self.path, &id).await,
        };
        if let Err(error) = aborted {
            tracing::debug!(%error, "failed to abort an upload");
        }
    }
}
