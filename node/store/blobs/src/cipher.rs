//! The stored format: chunks of 64 KiB, each encrypted with AES-256-GCM and followed by its tag.
//!
//! The nonce is the chunk's index and the additional data is the file's size, so a chunk decrypts only at its
//! own position in a file of the right length. Counting nonces are safe because each key encrypts only one
//! content.

use crate::Error;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use std::ops::Range;

/// The secret key of one file.
pub type FileKey = [u8; 32];

pub(crate) const CHUNK_BYTES: u64 = 64 << 10;
pub(crate) const TAG_BYTES: usize = 16;
const STORED_CHUNK_BYTES: u64 = CHUNK_BYTES + TAG_BYTES as u64;

pub(crate) struct Cipher {
    key: LessSafeKey,
    size: u64,
}

impl Cipher {
    pub(crate) fn new(key: &FileKey, size: u64) -> Result<Self, Error> {
        let key = UnboundKey::new(&AES_256_GCM, key).map_err(|_| Error::Damaged)?;
        Ok(Self {
            key: LessSafeKey::new(key),
            size,
        })
    }

    pub(crate) fn chunks(&self) -> u64 {
        self.size.div_ceil(CHUNK_BYTES)
    }

    /// Returns the length of a chunk's plaintext, which is 0 after the last chunk.
    pub(crate) fn chunk_bytes(&self, index: u64) -> usize {
        self.size.saturating_sub(index * CHUNK_BYTES).min(CHUNK_BYTES) as usize
    }

    /// Returns the position of some chunks in the stored file.
    pub(crate) fn stored_range(&self, chunks: Range<u64>) -> Range<u64> {
        let total = self.size + self.chunks() * TAG_BYTES as u64;
        let offset = |index: u64| (index * STORED_CHUNK_BYTES).min(total);
        offset(chunks.start)..offset(chunks.end)
    }

    /// Encrypts a chunk in place and appends its tag.
    pub(crate) fn encrypt(&self, index: u64, chunk: &mut Vec<u8>) -> Result<(), Error> {
        let encrypted = self.key.seal_in_place_append_tag(nonce(index), self.aad(), chunk);
        encrypted.map_err(|_| Error::Damaged)
    }

    /// Reverses [`Self::encrypt`].
    pub(crate) fn decrypt(&self, index: u64, chunk: &mut Vec<u8>) -> Result<(), Error> {
        let plain = self.key.open_in_place(nonce(index), self.aad(), chunk);
        let length = plain.map_err(|_| Error::Damaged)?.len();
        chunk.truncate(length);
        Ok(())
    }

    fn aad(&self) -> Aad<[u8; 8]> {
        Aad::from(self.size.to_be_bytes())
    }
}

fn nonce(index: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&index.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}
