//! The admin adapters: the REST API, tim 2.0's HTTP API, and tim 2.1's WebSocket and Thrift APIs.

#![warn(clippy::disallowed_methods)]
#![allow(missing_docs, reason = "only the node's own crates use this API")]

mod access;
mod ack;
mod api;
mod console_sign_on;
#[doc(hidden)]
pub mod internals;
mod limits;
mod operations;
pub mod overview;
mod problem;
pub mod refill;
pub mod server_api;
mod socket;
pub mod tasks;
mod tim_2_0;
mod web_console;

use tim_macros::boxed;

pub use access::{Access, AdminState, Bots, NewToken, Scope, Tenants, new_token};
pub use api::{Route, document as api_document, routes};

use axum::Router;
use axum::middleware::from_fn;
use axum::routing::get;

/// Returns the routes of the HTTP and WebSocket APIs, and of the web console.
pub fn router<S>(state: AdminState) -> Router<S> {
    Router::new()
        .route("/tim", get(socket::upgrade))
        .nest(
            api::PREFIX,
            api::router(state.clone()).layer(from_fn(access::continue_trace)),
        )
        .merge(tim_2_0::router(state.clone()))
        .merge(web_console::router())
        .merge(console_sign_on::router(state.clone()))
        .with_state(state)
}
