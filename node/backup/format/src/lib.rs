//! Encodes and decodes the files of a backup. `docs/reference/backup-format.md` specifies them.

#![allow(missing_docs, reason = "internal crate")]

mod catalogue;
mod chunk;
mod manifest;
mod object;
mod record;
mod recovery;
pub mod segment;

pub use catalogue::{Catalogue, File, Files, Shard};
pub use chunk::{Chunk, Delta, Layer, Stamps, Update};
pub use manifest::{Index, Key, Loss, Manifest, ManifestFile, Reuse, Skipped};
pub use object::{Inventory, Object, RunId};
pub use record::{Cell, Record, Tally};
pub use recovery::{EncryptedKeys, KeyFiles, RecoveryKey, RecoveryPublicKey};
pub use segment::Cipher;

/// The newest format that this version writes and reads.
pub const FORMAT: u32 = 2;

/// Why a file cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// It was truncated or modified.
    #[error("{0}")]
    Damaged(&'static str),
    /// A newer version wrote it.
    #[error("it has format {0}, and this version reads up to format {FORMAT}")]
    Format(u32),
}

/// Whether `text` is a backup's ID: 32 lower-case hexadecimal digits.
#[must_use]
pub fn is_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns the SHA-256 of `bytes` in hexadecimal.
#[must_use]
pub fn sha256(bytes: &[u8]) -> String {
    hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, bytes))
}

/// The content of an object, in the postcard encoding.
pub trait Encoded: serde::Serialize + serde::de::DeserializeOwned + Send + 'static {
    /// # Errors
    /// None in practice: it is plain data.
    fn encode(&self) -> Result<Vec<u8>, Error> {
        postcard::to_extend(self, Vec::new()).map_err(|_| Error::Damaged("it cannot be encoded"))
    }

    /// # Errors
    /// The bytes are malformed.
    fn decode(bytes: &[u8]) -> Result<Self, Error> {
        postcard::from_bytes(bytes).map_err(|_| Error::Damaged("it is malformed"))
    }
}

impl Encoded for Catalogue {}
impl Encoded for Delta {}
impl Encoded for Files {}
impl Encoded for Inventory {}
