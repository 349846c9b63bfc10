//! Devices that talk to an in-memory server, which is honest or lies.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "tests stop at the first failure"
)]

mod addresses;
mod devices;
mod files;
mod histories;
mod lies;
mod messages;
mod names;
mod network;
mod private;
mod rewinds;
mod rooms;
mod server;
mod user;
mod vectors;
