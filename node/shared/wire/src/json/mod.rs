//! The JSON form of the structs (`docs/protocols/frames.md#frame-layout`). Reading is lenient, and writing is
//! strict.
//!
//! A member of the wrong type is skipped and the others are kept, which clients of upstream tim rely on. Text
//! that is not JSON is an error.

mod lenient;
mod surrogates;
mod value;
mod writer;

#[cfg(test)]
mod tests;

pub(crate) use lenient::{Lenient, read};
pub use surrogates::read_value;
pub(crate) use value::JsonValue;
pub(crate) use writer::{ObjectWriter, write_integer, write_text};
