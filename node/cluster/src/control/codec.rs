//! The group's encoding: JSON with field names, so that adjacent versions can read each other's data.

use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;

/// The version of the messages between members.
pub(super) const VERSION: u32 = 1;

pub(super) fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(io::Error::other)
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    serde_json::from_slice(bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}
