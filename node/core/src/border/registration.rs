//! Gives each account ID to one owner, as long as a majority of the data centres is connected.
//!
//! Each ID is decided by one instance of Paxos: a [`Proposal`] collects [`Vote`]s until it has a [`Quorum`].
//! The [`Handover`] replaces the registrar with an [`Electorate`], and one electorate with the next.
//! `docs/design/datacenters.md` explains why that is safe.

mod electorate;
mod handover;
mod proposal;
mod vote;

pub use electorate::{Electorate, Electorates, Quorum};
pub use handover::{Change, Handover, Standing};
pub use proposal::{Proposal, Step};
pub use vote::{Ballot, Claim, Reply, Request, Vote};

use serde::{Serialize, de::DeserializeOwned};

/// How long a creation may use the quorum with which it began.
pub const DECISION_TIMEOUT_MS: u64 = 8_000;

/// A value that travels between data centres. It is encoded with postcard, so its fields are fixed.
pub trait Message: Serialize + DeserializeOwned {
    fn encode(&self) -> Vec<u8> {
        // Writing to a vector cannot fail.
        postcard::to_extend(self, Vec::new()).unwrap_or_default()
    }

    /// Returns `None` if the bytes are malformed.
    #[must_use]
    fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

impl Message for Request {}
impl Message for Reply {}
impl Message for Standing {}
