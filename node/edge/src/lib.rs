//! The adapter for the tim client protocol: WebSocket connections, their sessions, and the HTTP routes of the
//! client port.

#![allow(missing_docs, reason = "internal crate")]
#![warn(clippy::disallowed_methods)]

mod attachments;
mod branding;
mod chat_page;
mod connection;
mod edge;
mod fetch;
mod fetch_limit;
mod http;
mod local_client;
mod outbox;
mod outcomes;
mod pages;
mod partial_frame;
mod payloads;
mod pool;
mod probe;
mod receipt;
mod refusal;
mod registration;
mod request_share;
mod route;
mod session;
mod sign_on;
mod small_readers;
mod static_file;
pub mod tasks;
mod transient_queue;
mod unread;
mod upgrade;
mod wheel;

use tim_macros::boxed;

pub use edge::Edge;
pub use http::router;
pub use outcomes::watch_sign_ons;
pub use pages::page;
