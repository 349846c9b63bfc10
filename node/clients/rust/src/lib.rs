//! A client for any server that speaks the tim protocol. The command line, the benchmark and the tests are
//! built on it, and it also suits bots and bridges.
//!
//! ```text
//! Client  --commands-->  driver (one task: socket, clock)  --events-->  Events
//!                           |
//!                        session (pure: decodes frames, tracks unacknowledged messages)
//! ```
//!
//! A client logs in, keeps its connection alive, reconnects to another address after a failure, resends
//! unacknowledged messages in order, confirms deliveries and filters out duplicates. The application receives
//! [`Event`]s and calls methods of [`Client`]. [`SendError::advice`] indicates whether to retry after a
//! failure.
//!
//! [`messenger`] adds TimCluster's extensions: the conversation list, read positions, edits, reactions,
//! attachments, streamed messages, search, invitations, moderation, device credentials, push registration and
//! account deletion. [`encryption`] adds end-to-end encryption, [`network`] conversations across clusters,
//! and [`private`] contacts that servers do not store. [`sign_on`] logs in through an OpenID Connect
//! provider.

mod account;
mod address;
// For `tim-app`. It is outside the compatibility promise.
#[doc(hidden)]
pub mod backoff;
mod client;
mod connection;
mod driver;
pub mod encryption;
mod error;
mod event;
#[doc(hidden)]
pub mod file_lock;
mod http;
mod login;
pub mod messenger;
pub mod network;
mod options;
mod outbox;
mod partner;
pub mod private;
pub mod recovery;
mod requests;
mod rooms;
mod route;
mod session;
pub mod sign_on;
mod streams;
mod telemetry;
mod transport;
mod trust;

pub use account::{IssuedToken, ensure_account, register, register_with_code, token};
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
