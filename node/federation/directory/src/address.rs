//! The form, scope and subnet of network addresses.

use libp2p_core::Multiaddr;
use libp2p_core::multiaddr::Protocol;
use libp2p_identity::PeerId;
use std::net::IpAddr;
use std::sync::Arc;

/// Classifies an IP address. IPv4-mapped IPv6 addresses are passed as IPv4.
pub type AddressFilter = Arc<dyn Fn(IpAddr) -> Scope + Send + Sync>;

/// The result of an [`AddressFilter`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// May be dialled. Subnet limits apply.
    Public,
    /// May be dialled. Subnet limits do not apply.
    Private,
    /// Never dialled. Inbound connections are treated as private, since a load balancer may have rewritten
    /// the source.
    Forbidden,
}

/// A public /24 or /48.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Subnet {
    V4([u8; 3]),
    V6([u16; 3]),
}

/// Accepts exactly `/ip4|ip6/IP/tcp/PORT[/p2p/ID]`. The TCP transport dials the last IP address of a longer
/// one.
pub(crate) fn parse(address: &Multiaddr) -> Option<(IpAddr, Option<PeerId>)> {
    let mut parts = address.iter();
    let ip = match parts.next()? {
        Protocol::Ip4(ip) => IpAddr::V4(ip),
        Protocol::Ip6(ip) => ip.to_canonical(),
        _ => return None,
    };
    match (parts.next()?, parts.next(), parts.next()) {
        (Protocol::Tcp(_), None, None) => Some((ip, None)),
        (Protocol::Tcp(_), Some(Protocol::P2p(peer)), None) => Some((ip, Some(peer))),
        _ => None,
    }
}

pub(crate) fn may_dial(filter: &AddressFilter, address: &Multiaddr) -> bool {
    parse(address).is_some_and(|(ip, _)| filter(ip) != Scope::Forbidden)
}

pub(crate) fn public_subnet(filter: &AddressFilter, address: &Multiaddr) -> Option<Subnet> {
    let (ip, _) = parse(address)?;
    (filter(ip) == Scope::Public).then(|| match ip {
        IpAddr::V4(ip) => {
            let [a, b, c, _] = ip.octets();
            Subnet::V4([a, b, c])
        }
        IpAddr::V6(ip) => {
            let [a, b, c, ..] = ip.segments();
            Subnet::V6([a, b, c])
        }
    })
}
