//! An address with an optional route to one of its hosts.

use std::fmt;
use std::str::FromStr;
use tim_federation::{Address, ClusterId};

/// The longest DNS name, a colon and a port.
const BORDER_BYTES_MAX: usize = 260;

/// A text is neither an address nor an invitation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidInvitation {
    /// Its address is invalid.
    #[error(transparent)]
    Address(#[from] tim_address::Error),
    /// What follows the address is invalid.
    #[error("the invitation is incomplete or mistyped; expected tim:ADDRESS?via=CLUSTER_ID@HOST:PORT")]
    Route,
}

/// A bare address, or `tim:ADDRESS?via=CLUSTER_ID@HOST:PORT`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Invitation {
    /// The user.
    pub address: Address,
    /// One of its hosts.
    pub via: Option<Via>,
}

/// A cluster that has the address's host record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Via {
    /// Its ID.
    pub cluster: ClusterId,
    /// `HOST:PORT` of its border listener. Untrusted.
    pub border: String,
}

impl FromStr for Invitation {
    type Err = InvalidInvitation;

    fn from_str(text: &str) -> Result<Self, InvalidInvitation> {
        let parsed = tim_address::parse(text)?;
        let via = parsed
            .route
            .map(|route| parse_via(route).ok_or(InvalidInvitation::Route));
        let address = Address(parsed.key);
        let via = via.transpose()?;
        Ok(Self { address, via })
    }
}

fn parse_via(text: &str) -> Option<Via> {
    let (cluster, border) = text.strip_prefix("via=")?.split_once('@')?;
    let cluster = cluster.parse().ok()?;
    (border.len() <= BORDER_BYTES_MAX && tim_config::is_host_and_port(border)).then(|| Via {
        cluster,
        border: border.to_owned(),
    })
}

impl fmt::Display for Invitation {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "tim:{}", self.address)?;
        match &self.via {
            Some(via) => write!(formatter, "?via={}@{}", via.cluster, via.border),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invitations_round_trip_and_malformed_ones_are_refused() {
        let address = Address([1; 32]);
        let cluster = ClusterId([2; 32]);
        for border in ["chat.example:5084", "[2001:db8::1]:5084"] {
            let text = format!("tim:{address}?via={cluster}@{border}");
            assert_eq!(text.parse::<Invitation>().unwrap().to_string(), text);
            let checksummed = tim_address::parse(&text).unwrap().with_checksum();
            assert_eq!(checksummed.parse::<Invitation>().unwrap().to_string(), text);
        }
        let bare = format!(" {address}\n").parse::<Invitation>().unwrap();
        assert_eq!(bare, Invitation { address, via: None });
        for malformed in [
            "alice".to_owned(),
            format!("tim:{address}?via="),
            format!("tim:{address}?via=alpha@chat.example:5084"),
            format!("tim:{address}?via={cluster}@chat.example"),
            format!("tim:{address}?via={cluster}@chat.example:5084/path"),
        ] {
            assert!(malformed.parse::<Invitation>().is_err(), "{malformed}");
        }
    }
}
