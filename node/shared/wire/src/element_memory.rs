//! The memory limit for the elements of a payload's lists and maps. It is the same in both encodings.

use crate::DecodeError;

/// Memory for list and map elements that every payload may use, in bytes.
pub(crate) const ELEMENT_MEMORY_BASE: usize = 1 << 20;

/// Memory for list and map elements per byte of payload. A profile with only its creation time is 25 bytes on
/// the wire and about 350 in memory, so legitimate payloads stay below this.
pub(crate) const ELEMENT_MEMORY_PER_BYTE: usize = 32;

/// Maximum memory for list and map elements, however long the payload. It holds a million IDs.
const ELEMENT_MEMORY_MAX: usize = 32 << 20;

/// The remaining memory budget for all list and map elements of one payload.
#[derive(Debug)]
pub struct ElementMemory {
    limit: usize,
    /// `None` once the budget is exceeded.
    left: Option<usize>,
}

impl ElementMemory {
    /// Returns the budget for a payload of `length` bytes.
    pub(crate) const fn of_payload(length: usize) -> Self {
        let memory = ELEMENT_MEMORY_BASE.saturating_add(length.saturating_mul(ELEMENT_MEMORY_PER_BYTE));
        Self::limited_to(if memory < ELEMENT_MEMORY_MAX {
            memory
        } else {
            ELEMENT_MEMORY_MAX
        })
    }

    /// Returns an unlimited budget, for a payload that has been checked before.
    pub(crate) const fn unlimited() -> Self {
        Self::limited_to(usize::MAX)
    }

    const fn limited_to(limit: usize) -> Self {
        Self {
            limit,
            left: Some(limit),
        }
    }

    /// Charges the memory of one decoded element.
    pub(crate) fn charge(&mut self, memory: usize) -> Result<(), DecodeError> {
        self.left = self.left.and_then(|left| left.checked_sub(memory));
        self.exceeded().map_or(Ok(()), Err)
    }

    /// Returns the error if the budget is exceeded.
    pub(crate) const fn exceeded(&self) -> Option<DecodeError> {
        match self.left {
            Some(_) => None,
            None => Some(DecodeError::Memory { limit: self.limit }),
        }
    }
}
