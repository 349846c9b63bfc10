//! Fuzz targets. `cargo test` replays their committed inputs; `node/testing/fuzz/run` fuzzes them.
#![allow(missing_docs, reason = "internal crate")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a panic is how a target reports a bug"
)]

mod targets;

pub use targets::{Check, TARGETS};
