//! Support for the end-to-end tests, and the generator of the reference pages.

#![allow(missing_docs, reason = "internal crate")]

pub use tim_chat_checker as chat_checker;

pub mod generate;
pub mod kubernetes;
