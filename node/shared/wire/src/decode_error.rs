//! Errors from decoding network input.

use crate::ErrorCode;

/// A payload that cannot be read. Decoding changes no state, and the same bytes fail again.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The payload ends inside a value.
    #[error("thrift: ends at byte {position}, in the middle of a value")]
    Truncated {
        /// The offset of the first missing byte.
        position: usize,
    },
    /// A length or an element count is larger than what is left of the payload.
    #[error("thrift: length {length} at byte {position} is more than the {remaining} bytes left")]
    Length {
        /// The announced length or count.
        length: u64,
        /// Its offset in the payload.
        position: usize,
        /// The number of bytes that remain.
        remaining: usize,
    },
    /// A number has more digits than its type can hold.
    #[error("thrift: number at byte {position} does not fit its type")]
    Varint {
        /// The number's offset in the payload.
        position: usize,
    },
    /// A type code the compact protocol does not have.
    #[error("thrift: unknown type code {code} at byte {position}")]
    Kind {
        /// The code.
        code: u8,
        /// Its offset in the payload.
        position: usize,
    },
    /// Text that is not UTF-8.
    #[error("thrift: text at byte {position} is not UTF-8")]
    Text {
        /// The text's offset in the payload.
        position: usize,
    },
    /// Structs, lists or maps are nested deeper than [`crate::thrift::DEPTH_MAX`].
    #[error("thrift: nested deeper than {limit}")]
    Depth {
        /// The limit.
        limit: usize,
    },
    /// Many tiny elements that would take far more memory than the frame has bytes.
    #[error("decoded lists and maps would exceed {limit} bytes of memory; send fewer entries")]
    Memory {
        /// The limit for a payload of this length.
        limit: usize,
    },
    /// Not JSON, or not an object.
    #[error("json: {reason}")]
    Json {
        /// The parser's message. It has a line and a column, but no content.
        reason: String,
    },
    /// A frame without a command byte, or a confirmation without its sync id.
    #[error("frame of {length} bytes is too short")]
    FrameTooShort {
        /// The frame's length.
        length: usize,
    },
}

impl DecodeError {
    /// Returns the code that upstream tim responds with: 4113 for malformed JSON, and 4104 otherwise.
    #[must_use]
    pub const fn wire_code(&self) -> ErrorCode {
        match self {
            Self::Json { .. } => ErrorCode::Format,
            _ => ErrorCode::Parameters,
        }
    }
}
