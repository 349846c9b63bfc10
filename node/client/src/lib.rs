//! A client of the tim protocol, for any server that speaks it: the command line, the benchmark and the
//! tests stand on it, and so can a bot or a bridge.
//!
//! ```text
//! Client  --commands-->  driver (one task: socket, clock)  --events-->  Events
//!                           |
//!                        session (pure: what a frame means, what waits for an echo)
//! ```
//!
//! A client logs in, keeps the connection alive, finds another address when it breaks, sends again in
//! order what had no echo yet, confirms what is delivered and leaves out what it has shown already.
//! The application takes [`Event`]s and calls methods of [`Client`]; [`SendError::advice`] says what to do
//! about a failure.
//!
//! [`messenger`] adds TimCluster's extensions: the conversation list, read positions, edits, reactions, attachments,
//! streamed messages, search, invitations, moderation, device credentials, push registration and account deletion.
//! [`encryption`] adds end-to-end encryption, [`network`] conversations across clusters, and [`private`] contacts that
//! servers do not store.

mod account;
mod address;
mod backoff;
mod client;
mod connection;
mod driver;
pub mod encryption;
mod error;
mod event;
mod http;
mod login;
pub mod messenger;
pub mod network;
mod options;
pub mod private;
mod requests;
mod rooms;
mod route;
mod session;
mod streams;
mod telemetry;
mod transport;
mod trust;

pub use account::{IssuedToken, ensure_account, register, token};
pub use address::Address;
pub use address::AddressError;
pub use client::{Client, Receipt, new_message_id};
pub use error::{AccountError, Advice, CloseReason, ConnectError, Rejection, RequestError, SendError};
pub use event::{Confirmation, Event, Events, Sent};
pub use options::{Confirm, Credentials, Limits, Options, ReconnectPolicy, Server};
pub use route::{DataCenter, route};
pub use streams::StreamForm;
pub use tim_wire as wire;
pub use trust::TrustError;
