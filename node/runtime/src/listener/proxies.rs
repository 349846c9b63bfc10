//! Finds the client's address behind trusted proxies, from the PROXY protocol or a forwarding header.

use crate::log_limit::LogLimit;
use axum::http::HeaderMap;
use proxy_header::{ParseConfig, ProxyHeader};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::{Report, node as causes};
use tim_config::{ForwardedHeader, ListenerName, Listeners, TrustedProxy};
use tim_wire::forwarded;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;

/// How headers of versions 1 and 2 begin. No HTTP request, TLS handshake or Thrift call begins like this.
const SIGNATURES: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0"];
/// Largest PROXY header, including the extensions of version 2.
const HEADER_BYTES_MAX: usize = 4 << 10;
/// How long a trusted proxy may take to send its first bytes.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Pause before peeking at an incomplete header again. Peeking leaves the socket readable, so there is no
/// event to await.
const PEEK_INTERVAL: Duration = Duration::from_millis(10);

/// The proxy settings of one listener.
#[derive(Debug)]
pub struct Proxies {
    trusted: Vec<TrustedProxy>,
    header: ForwardedHeader,
    proxy_protocol: bool,
    invalid_headers: LogLimit,
}

impl Proxies {
    pub fn of(config: &Listeners, listener: ListenerName) -> Arc<Self> {
        Arc::new(Self {
            trusted: config.trusted_proxies.clone(),
            header: config.forwarded_header,
            proxy_protocol: config.proxy_protocol.contains(&listener),
            invalid_headers: LogLimit::default(),
        })
    }

    fn trusts(&self, address: IpAddr) -> bool {
        self.trusted.iter().any(|proxy| proxy.contains(address))
    }

    /// Consumes the PROXY header of a new connection, if `peer` may send one, and returns the connection's
    /// source. Returns `None` if the connection must be closed.
    #[crate::boxed]
    pub async fn source(&self, socket: &mut TcpStream, peer: SocketAddr) -> Option<SocketAddr> {
        if !self.proxy_protocol || !self.trusts(peer.ip()) {
            return Some(peer);
        }
        let read = tokio::time::timeout(HEADER_TIMEOUT, read_header(socket, peer));
        match read.await.ok()? {
            Ok(source) => source,
            Err(error) => {
                let observed = format!("listeners.proxy_protocol: {}: {error}", peer.ip());
                let report = Report::new(&causes::INVALID_PROXY_HEADER, observed);
                self.invalid_headers.warn(&report);
                None
            }
        }
    }

    /// The client of an HTTP request from `source`: the nearest hop that is not a trusted proxy. If a trusted
    /// proxy reports no valid address, that proxy counts as the client.
    pub(super) fn client(&self, source: IpAddr, headers: &HeaderMap) -> IpAddr {
        let lines = |name: &'static str| {
            headers
                .get_all(name)
                .into_iter()
                .rev()
                .map(|line| line.as_bytes())
        };
        let list = |name| self.nearest_untrusted(source, lines(name).flat_map(forwarded::address_list));
        match self.header {
            ForwardedHeader::XForwardedFor => list("x-forwarded-for"),
            ForwardedHeader::XRealIp => list("x-real-ip"),
            ForwardedHeader::Forwarded => {
                self.nearest_untrusted(source, lines("forwarded").flat_map(forwarded::forwarded_for))
            }
            ForwardedHeader::None => source,
        }
    }

    fn nearest_untrusted(&self, source: IpAddr, mut hops: impl Iterator<Item = Option<IpAddr>>) -> IpAddr {
        let mut client = source;
        while self.trusts(client)
            && let Some(Some(hop)) = hops.next()
        {
            client = hop;
        }
        client
    }
}

/// Peeks, so that no byte after the header is consumed. Returns `peer` if there is no header or it has no
/// address, as in a proxy's health check, and `None` if the connection is closed.
#[crate::boxed]
async fn read_header(
    socket: &mut TcpStream,
    peer: SocketAddr,
) -> Result<Option<SocketAddr>, proxy_header::Error> {
    let mut buffer = vec![0; HEADER_BYTES_MAX];
    loop {
        let Ok(count @ 1..) = socket.peek(&mut buffer).await else {
            return Ok(None);
        };
        let start = &buffer[..count];
        let may_be = |signature: &&[u8]| start.starts_with(signature) || signature.starts_with(start);
        if !SIGNATURES.iter().any(may_be) {
            return Ok(Some(peer));
        }
        let (source, length) = match ProxyHeader::parse(start, ParseConfig::default()) {
            Ok((header, length)) => (
                header.proxied_address().map_or(peer, |address| address.source),
                length,
            ),
            Err(proxy_header::Error::BufferTooShort) if count < HEADER_BYTES_MAX => {
                tokio::time::sleep(PEEK_INTERVAL).await;
                continue;
            }
            Err(proxy_header::Error::BufferTooShort) => return Err(proxy_header::Error::HeaderTooBig),
            Err(error) => return Err(error),
        };
        return Ok(socket
            .read_exact(&mut buffer[..length])
            .await
            .ok()
            .map(|_| source));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(header: ForwardedHeader, source: &str, lines: &[(&'static str, &'static str)]) -> String {
        let config = Listeners {
            trusted_proxies: vec![TrustedProxy::try_from("10.0.0.0/8".to_owned()).unwrap()],
            forwarded_header: header,
            ..Listeners::default()
        };
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.append(*name, value.parse().unwrap());
        }
        let proxies = Proxies::of(&config, ListenerName::Client);
        proxies.client(source.parse().unwrap(), &headers).to_string()
    }

    #[test]
    fn the_client_is_the_nearest_untrusted_hop() {
        for (source, values, expected) in [
            ("192.0.2.1", &["192.0.2.2"][..], "192.0.2.1"),
            ("10.0.0.1", &[], "10.0.0.1"),
            ("::ffff:10.0.0.1", &["192.0.2.2"], "192.0.2.2"),
            ("10.0.0.1", &["192.0.2.9, 192.0.2.2, 10.0.0.2"], "192.0.2.2"),
            ("10.0.0.1", &["192.0.2.9", "192.0.2.2", "10.0.0.2"], "192.0.2.2"),
            ("10.0.0.1", &["192.0.2.9, unknown, 10.0.0.2"], "10.0.0.2"),
            ("10.0.0.1", &["10.0.0.3, 10.0.0.2"], "10.0.0.3"),
        ] {
            let lines: Vec<_> = values.iter().map(|value| ("x-forwarded-for", *value)).collect();
            let found = client(ForwardedHeader::XForwardedFor, source, &lines);
            assert_eq!(found, expected, "{source} {values:?}");
        }
    }

    #[test]
    fn only_the_configured_header_is_read() {
        let lines = [
            ("x-forwarded-for", "192.0.2.1"),
            ("forwarded", "for=192.0.2.2"),
            ("x-real-ip", "192.0.2.3"),
        ];
        for (header, expected) in [
            (ForwardedHeader::XForwardedFor, "192.0.2.1"),
            (ForwardedHeader::Forwarded, "192.0.2.2"),
            (ForwardedHeader::XRealIp, "192.0.2.3"),
            (ForwardedHeader::None, "10.0.0.1"),
        ] {
            assert_eq!(client(header, "10.0.0.1", &lines), expected);
        }
    }
}
