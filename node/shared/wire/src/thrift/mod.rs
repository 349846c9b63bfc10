//! The subset of Apache Thrift's compact protocol that tim uses: a bare struct in a buffer.
//!
//! Written for hostile input: no length from the wire is believed before the bytes are there, nesting is
//! limited, and memory is limited by the payload's length. What is unknown or has another type than
//! expected is skipped, which is what lets client generations mix.

mod kind;
mod raw;
mod reader;
mod value;
mod writer;

#[cfg(test)]
mod tests;

pub use kind::Kind;
pub use raw::{RawField, RawFields};
pub use reader::{FieldHeader, Reader};
pub(crate) use value::ThriftValue;
pub use writer::Writer;

/// How deep structs, lists and maps may be inside each other. tim's own structs need four.
pub const DEPTH_MAX: usize = 16;
