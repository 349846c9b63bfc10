//! How much memory the elements of a payload's lists and maps may take: the same in both encodings.

use crate::DecodeError;

/// Memory for list and map elements that every payload may use, in bytes.
pub(crate) const ELEMENT_MEMORY_BASE: usize = 1 << 20;

/// Memory for list and map elements per byte of payload. A profile with only its creation time is 25 bytes
/// on the wire and some 350 in memory, so honest payloads stay below this.
pub(crate) const ELEMENT_MEMORY_PER_BYTE: usize = 32;

/// Most memory for list and map elements, however long the payload: a million ids.
const ELEMENT_MEMORY_MAX: usize = 32 << 20;

/// What the elements of all lists and maps of one payload may still take together.
#[derive(Debug)]
pub struct ElementMemory {
    limit: usize,
    /// Nothing once more was wanted.
    left: Option<usize>,
}

impl ElementMemory {
    /// Of a payload of so many bytes.
    pub(crate) const fn of_payload(length: usize) -> Self {
        let memory = ELEMENT_MEMORY_BASE.saturating_add(length.saturating_mul(ELEMENT_MEMORY_PER_BYTE));
        Self::limited_to(if memory < ELEMENT_MEMORY_MAX {
            memory
        } else {
            ELEMENT_MEMORY_MAX
        })
    }

    /// Of a payload that was measured before.
    pub(crate) const fn unlimited() -> Self {
        Self::limited_to(usize::MAX)
    }

    const fn limited_to(limit: usize) -> Self {
        Self {
            limit,
            left: Some(limit),
        }
    }

    /// Books memory for one element that is kept.
    pub(crate) fn charge(&mut self, memory: usize) -> Result<(), DecodeError> {
        self.left = self.left.and_then(|left| left.checked_sub(memory));
        self.exceeded().map_or(Ok(()), Err)
    }

    /// What is wrong with the payload, if more was wanted than there is.
    pub(crate) const fn exceeded(&self) -> Option<DecodeError> {
        match self.left {
            Some(_) => None,
            None => Some(DecodeError::Memory { limit: self.limit }),
        }
    }
}
