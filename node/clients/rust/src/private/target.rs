//! Decides how to reach a cluster's URL, which may come from a contact.

use std::sync::Arc;
use std::time::Duration;

use hyper::Uri;
use rustls::ClientConfig;

use crate::{Address, Server};

/// How long a mailbox request may take.
const RESPONSE_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refused {
    #[error("the cluster's URL is not a WebSocket URL; ask the contact for a new invitation")]
    Malformed,
    #[error("{0} does not use TLS, but your own connection does; the contact needs a wss:// URL")]
    Plaintext(Address),
}

/// Returns the own cluster that has `url` among its addresses, or else a server with only that address.
pub(super) fn server_at(
    url: &str,
    own: &[Server],
    tls: Option<&Arc<ClientConfig>>,
) -> Result<Server, Refused> {
    let address = parse(url).ok_or(Refused::Malformed)?;
    let server = match own.iter().find(|server| server.addresses.contains(&address)) {
        Some(server) => server.clone(),
        None if !address.tls() && own.iter().flat_map(|server| &server.addresses).any(Address::tls) => {
            return Err(Refused::Plaintext(address));
        }
        None => Server {
            tls: tls.or(own.iter().find_map(|server| server.tls.as_ref())).cloned(),
            ..Server::at([address])
        },
    };
    Ok(Server {
        answer_timeout: RESPONSE_MAX,
        ..server
    })
}

/// Accepts only a WebSocket URL, as a browser does.
fn parse(url: &str) -> Option<Address> {
    let uri: Uri = url.parse().ok()?;
    let is_websocket = matches!(uri.scheme_str()?, "ws" | "wss") && !uri.authority()?.as_str().contains('@');
    url.parse().ok().filter(|_| is_websocket)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(url: &str, own: &str) -> Result<Vec<String>, Refused> {
        let server = server_at(url, &[own.parse().unwrap()], None)?;
        Ok(server.addresses.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn own_addresses_form_one_cluster_and_other_urls_have_standard_ports() {
        let own = "ws://a.test:1,ws://b.test:80";
        let both = ["ws://a.test:1/tim", "ws://b.test:80/tim"];
        assert_eq!(addresses("ws://b.test/tim", own).unwrap(), both);
        assert_eq!(
            addresses("wss://c.test/im/tim", own).unwrap(),
            ["wss://c.test:443/im/tim"]
        );
    }

    #[test]
    fn contact_cannot_downgrade_tls_or_name_another_protocol() {
        let downgrade = addresses("ws://c.test/tim", "wss://a.test:443");
        assert!(matches!(downgrade, Err(Refused::Plaintext(_))));
        for url in [
            "",
            "c.test:1",
            "http://c.test:1",
            "ws://user@c.test",
            "ws://c.test:99999",
        ] {
            assert_eq!(addresses(url, "ws://a.test:1"), Err(Refused::Malformed), "{url}");
        }
    }
}
