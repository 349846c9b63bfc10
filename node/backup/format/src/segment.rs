//! A segment: ciphertext, AES-256-GCM tag, and a SHA-256 checksum of both, which can be checked without the
//! key.
//!
//! The checksum also covers the segment's `name`, which is empty in format 1.

use crate::Error;
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::digest::{Context, Digest, SHA256};

/// The plaintext of a full segment of an object.
pub const PLAIN_BYTES: usize = 4 << 20;
/// The tag and the checksum.
pub const OVERHEAD_BYTES: usize = 16 + CHECKSUM_BYTES;
/// The largest valid segment. One row can have three columns of 8 MiB.
pub const BYTES_MAX: u64 = 32 << 20;

const CHECKSUM_BYTES: usize = 32;
/// The counter of the manifest's nonce. No segment has this index.
const MANIFEST_COUNTER: u64 = u64::MAX;
const CIPHER_FAILED: Error = Error::Damaged("the cipher failed");

/// The key of one backup. Nonces count, so a key must write only one backup, and each file once.
#[derive(Debug)]
pub struct Cipher(LessSafeKey);

impl Cipher {
    /// Creates a cipher.
    ///
    /// # Errors
    /// None in practice: the key has the right length.
    pub fn new(key: &[u8; 32]) -> Result<Self, Error> {
        let key = UnboundKey::new(&AES_256_GCM, key).map_err(|_| CIPHER_FAILED)?;
        Ok(Self(LessSafeKey::new(key)))
    }

    /// Turns encoded records into the segment at `index`.
    ///
    /// # Errors
    /// None in practice.
    pub fn encrypt(&self, name: &str, index: u64, mut bytes: Vec<u8>) -> Result<Vec<u8>, Error> {
        bytes.reserve_exact(OVERHEAD_BYTES);
        self.0
            .seal_in_place_append_tag(nonce(index), Aad::empty(), &mut bytes)
            .map_err(|_| CIPHER_FAILED)?;
        let checksum = checksum_of(name, &bytes);
        bytes.extend_from_slice(checksum.as_ref());
        Ok(bytes)
    }

    /// Reverses [`Self::encrypt`].
    ///
    /// # Errors
    /// The segment was modified, or belongs to another index or backup.
    pub fn decrypt(&self, index: u64, mut segment: Vec<u8>) -> Result<Vec<u8>, Error> {
        segment.truncate(segment.len().saturating_sub(CHECKSUM_BYTES));
        let plain = self.0.open_in_place(nonce(index), Aad::empty(), &mut segment);
        let length = plain.map_err(|_| Error::Damaged("it does not decrypt"))?.len();
        segment.truncate(length);
        Ok(segment)
    }

    /// Returns the tag that authenticates a manifest.
    pub(crate) fn manifest_tag(&self, body: &[u8]) -> Result<Vec<u8>, Error> {
        let mut tag = Vec::new();
        self.0
            .seal_in_place_append_tag(nonce(MANIFEST_COUNTER), Aad::from(body), &mut tag)
            .map_err(|_| CIPHER_FAILED)?;
        Ok(tag)
    }
}

fn checksum_of(name: &str, content: &[u8]) -> Digest {
    let mut context = Context::new(&SHA256);
    context.update(name.as_bytes());
    context.update(content);
    context.finish()
}

fn nonce(counter: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&counter.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// Checks a segment's checksum.
///
/// # Errors
/// The segment was truncated or modified.
pub fn check(name: &str, segment: &[u8]) -> Result<(), Error> {
    match segment.split_last_chunk::<CHECKSUM_BYTES>() {
        Some((content, checksum)) if checksum_of(name, content).as_ref() == checksum => Ok(()),
        _ => Err(Error::Damaged("its checksum is wrong")),
    }
}

/// The totals and digest that a manifest records for the sequence of segments.
#[derive(Clone)]
pub struct Sequence {
    /// The number of segments.
    pub count: u64,
    /// Their total size.
    pub bytes: u64,
    checksums: Context,
}

impl Default for Sequence {
    fn default() -> Self {
        Self {
            count: 0,
            bytes: 0,
            checksums: Context::new(&SHA256),
        }
    }
}

impl Sequence {
    /// Appends a segment.
    pub fn push(&mut self, segment: &[u8]) {
        self.count += 1;
        self.bytes += segment.len() as u64;
        self.checksums
            .update(&segment[segment.len().saturating_sub(CHECKSUM_BYTES)..]);
    }

    /// Returns the SHA-256 of the segments' checksums, in order.
    #[must_use]
    pub fn digest(&self) -> String {
        hex::encode(self.checksums.clone().finish())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segment_decrypts_only_unchanged_at_its_index_and_with_its_key() {
        let [cipher, other] = [1, 2].map(|byte| Cipher::new(&[byte; 32]).unwrap());
        let segment = cipher.encrypt("a", 3, b"records".to_vec()).unwrap();
        assert_eq!(check("a", &segment), Ok(()));
        assert_eq!(cipher.decrypt(3, segment.clone()).unwrap(), b"records");
        assert!(check("b", &segment).is_err());
        assert!(cipher.decrypt(4, segment.clone()).is_err());
        assert!(other.decrypt(3, segment.clone()).is_err());
        for position in 0..segment.len() {
            let mut changed = segment.clone();
            changed[position] ^= 1;
            assert!(check("a", &changed).is_err() && check("a", &segment[..position]).is_err());
            assert!(cipher.decrypt(3, segment[..position].to_vec()).is_err());
        }
    }
}
