//! The subset of Apache Thrift's compact protocol that tim uses: a bare struct in a buffer.
//!
//! It is written for hostile input: every length is checked against the remaining bytes, nesting is limited,
//! and memory is limited by the payload's length. Unknown and mistyped fields are skipped, so that client
//! generations can mix.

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

/// Maximum nesting of structs, lists and maps. tim's own structs need four levels.
pub const DEPTH_MAX: usize = 16;
