//! The data centres of a deployment, from `GET /route`.

use hyper::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::http;
use crate::{AccountError, Address, Server};

/// Most data centres taken from one response.
const DATA_CENTERS_MAX: usize = 8;

/// A data centre that accepts clients.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DataCenter {
    /// Its name.
    pub name: String,
    /// Its client URL.
    pub address: Address,
    /// Whether the responding node could reach it.
    pub reachable: bool,
}

/// Lists the data centres in the order in which a client of `account` should try them. The list is empty for
/// a single cluster.
///
/// # Errors
/// No address responds, or the server lacks this route.
pub async fn route(server: &Server, account: &str) -> Result<Vec<DataCenter>, AccountError> {
    let query = utf8_percent_encode(account, NON_ALPHANUMERIC);
    let path = format!("/route?account={query}");
    let (body, address) = http::request(server, Method::GET, &path, bytes::Bytes::new()).await?;
    parse(&body).ok_or_else(|| AccountError::NotTim {
        address,
        reason: "invalid response from /route".to_owned(),
    })
}

/// Skips entries that this version cannot use.
fn parse(body: &[u8]) -> Option<Vec<DataCenter>> {
    let document: serde_json::Value = serde_json::from_slice(body).ok()?;
    let listed = document["dataCenters"].as_array()?.iter().filter_map(|entry| {
        Some(DataCenter {
            name: entry["name"].as_str()?.to_owned(),
            address: entry["url"].as_str()?.parse().ok()?,
            reachable: entry["reachable"] == true,
        })
    });
    Some(listed.take(DATA_CENTERS_MAX).collect())
}

/// Appends the data centres' addresses to the server's. Returns the data centre's name for each address,
/// where known.
///
/// A server with TLS gains no plaintext address, because the client would send its password there.
pub(crate) fn extend(server: &mut Server, data_centers: Vec<DataCenter>) -> Vec<Option<String>> {
    let needs_tls = server.addresses.iter().any(Address::tls);
    let mut names = vec![None; server.addresses.len()];
    for DataCenter { name, address, .. } in data_centers {
        let is_usable = if address.tls() {
            server.tls.is_some()
        } else {
            !needs_tls
        };
        match server.addresses.iter().position(|known| *known == address) {
            Some(place) => names[place] = Some(name),
            None if is_usable => {
                server.addresses.push(address);
                names.push(Some(name));
            }
            None => {}
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSE: &[u8] = br#"{"dataCenters": [
        {"name": "north", "url": "ws://north:1/tim", "reachable": true},
        {"name": "broken", "url": "ftp://nowhere", "reachable": true},
        {"name": "east", "url": "ws://east:1/tim", "reachable": true},
        {"name": "west", "url": "wss://west:1/tim", "reachable": false}]}"#;

    #[test]
    fn usable_addresses_follow_the_given_ones() {
        let mut server: Server = "ws://east:1,ws://east:2".parse().unwrap();
        let names = extend(&mut server, parse(RESPONSE).unwrap());
        assert_eq!(names, [Some("east".to_owned()), None, Some("north".to_owned())]);
        assert_eq!(server.addresses[2].host(), "north");
    }

    #[test]
    fn failover_never_drops_tls() {
        let mut server: Server = "wss://east:443".parse().unwrap();
        extend(&mut server, parse(RESPONSE).unwrap());
        assert!(server.addresses.iter().all(Address::tls));
    }
}
