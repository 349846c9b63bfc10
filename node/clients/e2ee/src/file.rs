//! Attachments, encrypted in chunks so that they can be streamed.

use std::fmt;

use serde::{Deserialize, Serialize};
use sha2_e2ee::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::Error;
use crate::crypto::{self, Secret};
use crate::encoding::unpadded;

const CHUNK_BYTES: usize = 65_536;
const TAG_BYTES: usize = 16;

/// An encrypted file, as its message describes it. The name and the type are untrusted.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::exhaustive_structs, reason = "released")]
pub struct Attachment {
    /// The file name.
    pub name: String,
    /// The media type that the sender declared.
    pub media_type: String,
    /// The size of the plaintext in bytes.
    pub size: u64,
    /// The file's own key.
    #[serde(with = "unpadded")]
    pub key: [u8; 32],
    /// The hash of the upload.
    #[serde(with = "unpadded")]
    pub sha256: [u8; 32],
}

impl fmt::Debug for Attachment {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("Attachment")
            .field("size", &self.size)
            .finish_non_exhaustive()
    }
}

/// Returns the size of the upload for a file of `size` bytes.
#[must_use]
pub const fn encrypted_size(size: u64) -> u64 {
    size.saturating_add((size / CHUNK_BYTES as u64 + 1) * TAG_BYTES as u64)
}

/// Encrypts a whole file with a new key. Returns the upload and its description.
#[must_use]
pub fn encrypt_file(name: &str, media_type: &str, content: &[u8]) -> (Vec<u8>, Attachment) {
    let mut encryptor = FileEncryptor::new();
    let mut upload = encryptor.push(content);
    let (last, attachment) = encryptor.finish(name, media_type);
    upload.extend(last);
    (upload, attachment)
}

/// Decrypts and verifies a whole file.
pub fn decrypt_file(attachment: &Attachment, download: &[u8]) -> Result<Vec<u8>, Error> {
    let mut decryptor = FileDecryptor::new(attachment);
    let mut content = decryptor.push(download)?;
    content.extend(decryptor.finish()?);
    Ok(content)
}

/// The state that both directions share.
struct Chunks {
    key: Secret,
    number: u64,
    pending: Vec<u8>,
    hash: Sha256,
}

impl Chunks {
    fn new(key: [u8; 32]) -> Self {
        Self {
            key: Zeroizing::new(key),
            number: 0,
            pending: Vec::new(),
            hash: Sha256::new(),
        }
    }

    /// Moves bytes from `input` to the pending chunk, and returns that once it has `length` bytes.
    fn fill(&mut self, input: &mut &[u8], length: usize) -> Option<Vec<u8>> {
        let (head, rest) = input.split_at(input.len().min(length - self.pending.len()));
        self.pending.extend_from_slice(head);
        *input = rest;
        (self.pending.len() == length).then(|| std::mem::take(&mut self.pending))
    }

    fn next_nonce(&mut self, last: bool) -> [u8; 24] {
        let mut nonce = [0; 24];
        nonce[15..23].copy_from_slice(&self.number.to_be_bytes());
        nonce[23] = last.into();
        self.number += 1;
        nonce
    }

    fn encrypt(&mut self, chunk: &[u8], last: bool) -> Vec<u8> {
        let nonce = self.next_nonce(last);
        let encrypted = crypto::encrypt(&self.key, &nonce, &[], chunk);
        self.hash.update(&encrypted);
        encrypted
    }

    fn decrypt(&mut self, chunk: &[u8], last: bool) -> Result<Vec<u8>, Error> {
        let nonce = self.next_nonce(last);
        self.hash.update(chunk);
        crypto::decrypt(&self.key, &nonce, &[], chunk).ok_or(Error::DamagedFile)
    }
}

/// Encrypts a file piece by piece, with a new key.
pub struct FileEncryptor {
    chunks: Chunks,
    size: u64,
}

impl Default for FileEncryptor {
    fn default() -> Self {
        Self::new()
    }
}

impl FileEncryptor {
    /// Starts a file.
    #[must_use]
    pub fn new() -> Self {
        Self {
            chunks: Chunks::new(crypto::random()),
            size: 0,
        }
    }

    /// Takes the next bytes of the file, and returns the next bytes of the upload, which may be none.
    #[must_use]
    pub fn push(&mut self, mut bytes: &[u8]) -> Vec<u8> {
        self.size += bytes.len() as u64;
        let mut output = Vec::new();
        while let Some(chunk) = self.chunks.fill(&mut bytes, CHUNK_BYTES) {
            output.extend(self.chunks.encrypt(&chunk, false));
        }
        output
    }

    /// Returns the last bytes of the upload, and the file's description.
    #[must_use]
    pub fn finish(mut self, name: &str, media_type: &str) -> (Vec<u8>, Attachment) {
        let chunk = std::mem::take(&mut self.chunks.pending);
        let output = self.chunks.encrypt(&chunk, true);
        let attachment = Attachment {
            name: name.to_owned(),
            media_type: media_type.to_owned(),
            size: self.size,
            key: *self.chunks.key,
            sha256: self.chunks.hash.finalize().into(),
        };
        (output, attachment)
    }
}

/// Decrypts a file piece by piece. Discard the output unless [`FileDecryptor::finish`] succeeds.
pub struct FileDecryptor {
    chunks: Chunks,
    remaining: u64,
    sha256: [u8; 32],
}

impl FileDecryptor {
    /// Starts the file that `attachment` describes.
    #[must_use]
    pub fn new(attachment: &Attachment) -> Self {
        let remaining = encrypted_size(attachment.size);
        Self {
            chunks: Chunks::new(attachment.key),
            remaining,
            sha256: attachment.sha256,
        }
    }

    /// Takes the next bytes of the download, and returns the next bytes of the file, which may be none.
    pub fn push(&mut self, mut bytes: &[u8]) -> Result<Vec<u8>, Error> {
        self.remaining = self
            .remaining
            .checked_sub(bytes.len() as u64)
            .ok_or(Error::DamagedFile)?;
        let mut output = Vec::new();
        while let Some(chunk) = self.chunks.fill(&mut bytes, CHUNK_BYTES + TAG_BYTES) {
            output.extend(self.chunks.decrypt(&chunk, false)?);
        }
        Ok(output)
    }

    /// Verifies the whole download, and returns the last bytes of the file.
    pub fn finish(mut self) -> Result<Vec<u8>, Error> {
        let chunk = std::mem::take(&mut self.chunks.pending);
        let output = self.chunks.decrypt(&chunk, true)?;
        let sha256: [u8; 32] = self.chunks.hash.finalize().into();
        if self.remaining == 0 && sha256 == self.sha256 {
            Ok(output)
        } else {
            Err(Error::DamagedFile)
        }
    }
}
