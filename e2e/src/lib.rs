//! End-to-end tests: real processes, real databases, a real Kubernetes; and the generator of the reference pages.

#![allow(missing_docs, reason = "internal crate")]

pub mod chat_checker;
pub mod generate;
pub mod kubernetes;
