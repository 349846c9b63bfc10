//! Choosing ports on loopback.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// Ports are taken from below the range that systems use for outgoing connections, so that a node that starts again
/// finds its own port still free.
const CHOICE_FIRST: u16 = 20_000;
/// See [`CHOICE_FIRST`].
const CHOICE_LAST: u16 = 31_999;
/// How many ports are tried before giving up.
const ATTEMPTS_MAX: usize = 4_000;

/// Loopback with that port.
pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// Whether nobody listens on the port, neither TCP nor UDP.
pub fn is_free(port: u16) -> bool {
    TcpListener::bind(loopback(port)).is_ok() && UdpSocket::bind(loopback(port)).is_ok()
}

/// A free port that is not among `avoid`; adds it there.
pub fn choose(avoid: &mut BTreeSet<u16>) -> Option<u16> {
    for _ in 0..ATTEMPTS_MAX {
        let port = rand::random_range(CHOICE_FIRST..=CHOICE_LAST);
        if !avoid.contains(&port) && is_free(port) {
            avoid.insert(port);
            return Some(port);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_taken_port_is_not_free() {
        let listener = TcpListener::bind(loopback(0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(!is_free(port));
    }

    #[test]
    fn a_port_taken_for_datagrams_only_is_not_free_either() {
        let socket = UdpSocket::bind(loopback(0)).unwrap();
        assert!(!is_free(socket.local_addr().unwrap().port()));
    }

    #[test]
    fn chosen_ports_differ() {
        let mut avoid = BTreeSet::new();
        let chosen: BTreeSet<u16> = (0..20).map(|_| choose(&mut avoid).unwrap()).collect();
        assert_eq!(chosen.len(), 20);
        assert_eq!(chosen, avoid);
    }
}
