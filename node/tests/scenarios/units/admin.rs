//! The unit tests of `tim-node-admin`.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod credentials;
mod idempotency;
mod openapi;
mod requests;
mod server_api;
