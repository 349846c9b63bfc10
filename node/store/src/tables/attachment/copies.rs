//! The stored state of attachments that are copied from other data centres and hosts.

use serde::{Deserialize, Serialize};

use super::Carrier;

/// The part of a record that tracks copies in other data centres and hosts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replication {
    /// Set for a copy: its message in this cluster.
    pub copy_of: Option<Carrier>,
    /// Whether the content comes from another cluster and has not been checked yet.
    pub is_unverified: bool,
    /// The hash of the content, once another host has needed it.
    pub sha256: Option<[u8; 32]>,
}

/// Why a file cannot be copied. It is stored with postcard, so variants are only appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Obstacle {
    /// The target has no attachment store.
    NoStore,
    /// The file exceeds the target's size limit or quota.
    OverQuota,
    /// The target's store or database fails.
    StoreFailed,
    /// The source does not serve the file.
    Unreadable,
    /// The content has the wrong size or hash.
    Corrupt,
    /// The target's version or feature level cannot copy files.
    Unsupported,
    /// The target does not respond, or refuses the request.
    Unreachable,
}

impl Obstacle {
    /// Returns its name in telemetry.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NoStore => "no_store",
            Self::OverQuota => "over_quota",
            Self::StoreFailed => "store_failed",
            Self::Unreadable => "unreadable",
            Self::Corrupt => "corrupt",
            Self::Unsupported => "unsupported",
            Self::Unreachable => "unreachable",
        }
    }

    /// Returns whether a single failure may be chance, such as a broken connection.
    #[must_use]
    pub fn may_be_transient(self) -> bool {
        matches!(self, Self::StoreFailed | Self::Unreadable | Self::Unreachable)
    }
}
