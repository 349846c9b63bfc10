//! Encrypted gossip datagrams. Only holders of the cluster secret can write or read one, and replays are
//! rejected.
//!
//! ```text
//! version 1 | key tag 8 | boot 8 | counter 8 | ciphertext … | AEAD tag 16
//! ```
//!
//! The AEAD key is derived from the ring's gossip key and the sender's random boot number, so the counter
//! alone is a nonce that never repeats. The header and the cluster ID are authenticated with the content, so
//! a datagram of another cluster fails authentication even if both share a secret. This module does no I/O.
//!
//! The counter's top byte is the highest feature level that the sender supports. Nodes that predate feature
//! levels send 0 there and accept any counter.
//!
//! A receiver loses its replay state when it restarts. A datagram that is replayed after that is addressed to
//! its previous identity, so membership ignores it.

mod header;
mod opener;
mod replay;
mod sealer;

pub use header::{DATAGRAM_BYTES_MAX, OVERHEAD_BYTES, PAYLOAD_BYTES_MAX};
pub use opener::{BOOTS_MAX, Opener};
pub use sealer::Sealer;

/// Why a datagram was rejected. The opener's state is unchanged, and the sender's next datagram may be valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// Shorter than a datagram without a payload, or longer than the maximum.
    #[error("invalid datagram length")]
    Length,
    /// Another format version.
    #[error("unknown datagram version")]
    Version,
    /// Encrypted with a key that is not in the ring: it is from another cluster, or this node's ring is
    /// outdated.
    #[error("datagram encrypted with an unknown key")]
    UnknownKey,
    /// Altered, or meant for another cluster.
    #[error("datagram failed authentication")]
    Forged,
    /// Seen before, or older than the replay window.
    #[error("replayed datagram")]
    Replayed,
    /// Authentic, but the sender does not support the cluster's feature level.
    #[error("datagram from a node below the cluster's feature level")]
    FeatureLevel,
    /// Authentic, but its content is not a valid membership message.
    #[error("malformed datagram content")]
    Malformed,
}

impl Rejection {
    /// Returns the `error.type` for the counter `tim.gossip.rejected`.
    pub fn error_type(self) -> &'static str {
        match self {
            Self::Length => "length",
            Self::Version => "version",
            Self::UnknownKey => "unknown_key",
            Self::Forged => "forged",
            Self::Replayed => "replayed",
            Self::FeatureLevel => "feature_level",
            Self::Malformed => "malformed",
        }
    }
}

/// Why a payload cannot be encrypted. Nothing was sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The payload is larger than [`PAYLOAD_BYTES_MAX`].
    #[error("payload of more than {PAYLOAD_BYTES_MAX} bytes")]
    TooLong,
    /// The cipher failed, which is not expected to happen.
    #[error("encryption failed")]
    Cipher,
}

#[cfg(test)]
mod tests;
