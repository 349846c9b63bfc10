//! Recognises a request that a program or a page on the node's own machine has made.
//!
//! A connection from loopback is not enough: it can be a reverse proxy's, or a browser's that runs another
//! site's script.

use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use std::net::IpAddr;
use tim_node_runtime::listener::Arrival;

/// The headers that proxies and tunnels add, besides `X-Forwarded-*`.
const FORWARDING: [&str; 6] = [
    "cf-connecting-ip",
    "forwarded",
    "true-client-ip",
    "via",
    "x-envoy-external-address",
    "x-real-ip",
];

pub(crate) fn is_local(arrival: &Arrival, headers: &HeaderMap) -> bool {
    arrival.is_local() && are_local(headers)
}

fn are_local(headers: &HeaderMap) -> bool {
    let is_forwarding =
        |name: &HeaderName| name.as_str().starts_with("x-forwarded-") || FORWARDING.contains(&name.as_str());
    // A name that only resolves to loopback can be another site's.
    let host = headers.get(header::HOST);
    let host = host.and_then(|host| Authority::try_from(host.as_bytes()).ok());
    host.is_some_and(|host| is_loopback(host.host()))
        && !headers.keys().any(is_forwarding)
        && !is_of_foreign_page(headers)
}

/// Upstream's Go and Java clients send a foreign `Origin` too, so it counts only from a browser. A script
/// cannot remove both marks of one.
fn is_of_foreign_page(headers: &HeaderMap) -> bool {
    let agent = headers.get(header::USER_AGENT);
    let is_browser = headers.contains_key("sec-fetch-site")
        || agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    let is_own = |origin: &HeaderValue| {
        Uri::try_from(origin.as_bytes()).is_ok_and(|origin| origin.host().is_some_and(is_loopback))
    };
    is_browser && !headers.get_all(header::ORIGIN).iter().all(is_own)
}

fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_direct_request_for_loopback_is_local() {
        let upstream = "origin: https://github.com/donnie4w/tim";
        let browser = "sec-fetch-site: cross-site";
        let cases: &[(&[&str], bool)] = &[
            (&[], true),
            (&["host: LOCALHOST"], true),
            (&["host: [::1]:5080"], true),
            (&[upstream], true),
            (&[browser], true),
            (&[browser, "origin: http://localhost:5173"], true),
            (&["host: chat.example"], false),
            (&["host: localhost.example:5080"], false),
            (&["host: "], false),
            (&["x-forwarded-for: 127.0.0.1"], false),
            (&["x-forwarded-proto: https"], false),
            (&["forwarded: for=127.0.0.1"], false),
            (&[browser, upstream], false),
            (&[browser, "origin: null"], false),
            (&["user-agent: Mozilla/5.0", upstream], false),
        ];
        for (lines, expected) in cases {
            let mut headers = HeaderMap::new();
            for line in ["host: 127.0.0.1:5080"].iter().chain(*lines) {
                let (name, value) = line.split_once(": ").unwrap();
                headers.insert(name.parse::<HeaderName>().unwrap(), value.parse().unwrap());
            }
            assert_eq!(are_local(&headers), *expected, "{lines:?}");
        }
        assert!(!are_local(&HeaderMap::new()));
    }
}
