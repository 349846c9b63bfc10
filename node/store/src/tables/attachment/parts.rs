//! The progress of a resumable upload.

use serde::{Deserialize, Serialize};

use super::{Attachment, AttachmentState};

/// The objects that hold an unfinished file. Each is listed here before it is written, so a crash leaves none
/// behind.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parts {
    /// The keys of the parts and of the assembled file derive from it.
    pub secret: [u8; 32],
    /// The number of bytes in `ids`.
    pub received: u64,
    /// The parts in order. All but the last are full.
    pub ids: Vec<u64>,
    /// Parts that are being written, or have been replaced.
    pub unused: Vec<u64>,
    /// The store's IDs of the attempts to assemble the file.
    pub assemblies: Vec<String>,
    /// Whether the file is complete, so that the parts may be gone.
    pub is_assembled: bool,
}

/// Omits the secret.
impl std::fmt::Debug for Parts {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Parts({} bytes)", self.received)
    }
}

impl Attachment {
    /// Returns the offset at which the content continues.
    #[must_use]
    pub fn received(&self) -> u64 {
        match &self.state {
            AttachmentState::Partial(parts) => parts.received,
            AttachmentState::Stored { .. } => self.size,
            _ => 0,
        }
    }
}
