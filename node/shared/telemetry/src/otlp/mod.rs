//! OTLP export: where each signal goes, and the connections that carry it.

mod connector;
mod destination;
mod http;
mod tls;

pub(crate) use connector::grpc_channel;
pub(crate) use destination::{Destination, Signal, Transport};
pub(crate) use http::HttpSender;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
