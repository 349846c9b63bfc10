//! Where clients connect: the listener, WebSocket connections, and the HTTP channel beside them.

mod addresses;
mod arriving;
mod asking;
mod certificate;
mod connection;
mod flow;
mod http;
mod listener;
mod outbox;
mod parts;
mod pool;
mod probe;
mod proxies;
mod receipt;
mod unread;
mod unstored;
mod upgrade;

pub(crate) use addresses::{AddressRate, AddressRates, network};
pub(crate) use certificate::{ListenerTls, ListenersTls};
pub(crate) use connection::{Connection, Continuation};
pub(crate) use http::router;
pub(crate) use listener::{Arrival, BoundListener, Door, TlsSource, bind, bind_error, serve};
pub(crate) use outbox::Outbox;
pub(crate) use pool::Pool;
pub(crate) use proxies::Proxies;
