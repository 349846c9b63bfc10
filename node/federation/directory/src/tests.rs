//! Tests. Only `tcp_and_tls_on_loopback` opens sockets; elsewhere IP addresses are labels of in-memory
//! channels.

mod measurement;
mod rules;
mod support;
mod swarms;
