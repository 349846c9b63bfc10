//! Validated records and their precedence.

use crate::error::Error;
use libp2p_kad::KBucketKey;
use std::sync::Arc;

/// The maximum length of a key.
pub const KEY_BYTES_MAX: usize = 128;
/// The maximum length of a value.
pub const VALUE_BYTES_MAX: usize = 1_024;

/// Takes a key and a value, and returns the version if the value is authentic and belongs to the key.
///
/// It runs on the directory's task with untrusted input, so it must neither block nor panic.
pub type Validator = Arc<dyn Fn(&[u8], &[u8]) -> Option<u64> + Send + Sync>;

/// A value that the validator accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The version that the validator returned.
    pub version: u64,
    /// The published bytes.
    pub value: Vec<u8>,
}

impl Record {
    pub(crate) fn validate(validator: &Validator, key: &[u8], value: Vec<u8>) -> Result<Self, Error> {
        check_key(key)?;
        if value.len() > VALUE_BYTES_MAX {
            return Err(Error::Size);
        }
        let version = validator(key, &value).ok_or(Error::Invalid)?;
        Ok(Self { version, value })
    }

    /// Returns whether it takes precedence over `other`: the higher version wins, and then the lower SHA-256
    /// of the value.
    pub(crate) fn supersedes(&self, other: &Self) -> bool {
        if self.version != other.version || self.value == other.value {
            return self.version > other.version;
        }
        let sha256 = |record: &Self| KBucketKey::new(record.value.clone());
        sha256(self).hashed_bytes() < sha256(other).hashed_bytes()
    }

    pub(crate) fn newer(self, other: Self) -> Self {
        if other.supersedes(&self) { other } else { self }
    }
}

pub(crate) fn check_key(key: &[u8]) -> Result<(), Error> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) {
        Ok(())
    } else {
        Err(Error::Size)
    }
}
