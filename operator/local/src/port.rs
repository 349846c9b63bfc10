//! Loopback ports: availability, random choice, and claims.

#[cfg(target_os = "linux")]
mod abstract_socket;
#[cfg(any(test, not(target_os = "linux")))]
mod lock_file;

#[cfg(target_os = "linux")]
use abstract_socket as claim;
#[cfg(not(target_os = "linux"))]
use lock_file as claim;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::fd::OwnedFd;

/// Random ports lie below the ephemeral range, so that no outgoing connection takes a node's port while it
/// restarts.
const CHOICE_FIRST: u16 = 20_000;
/// See [`CHOICE_FIRST`].
const CHOICE_LAST: u16 = 31_999;
/// How many ports are tried before giving up.
const ATTEMPTS_MAX: usize = 4_000;
/// The error when no random port is available.
pub(crate) const EXHAUSTED: &str = "no port between 20000 and 31999 is free";

pub fn loopback(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}

/// Returns whether no supervisor claims the port and no process listens on it, with TCP or UDP.
pub fn is_free(port: u16) -> bool {
    // In this order, because a trial bind would make the owner's own bind fail.
    !claim::exists(port) && can_bind(port)
}

fn can_bind(port: u16) -> bool {
    TcpListener::bind(loopback(port)).is_ok() && UdpSocket::bind(loopback(port)).is_ok()
}

/// Returns a limited number of random ports.
pub(crate) fn random() -> impl Iterator<Item = u16> {
    std::iter::repeat_with(|| rand::random_range(CHOICE_FIRST..=CHOICE_LAST)).take(ATTEMPTS_MAX)
}

/// Returns a free port that is not in `avoid`, and adds it there.
pub fn choose(avoid: &mut BTreeSet<u16>) -> Option<u16> {
    let port = random().find(|port| !avoid.contains(port) && is_free(*port))?;
    avoid.insert(port);
    Some(port)
}

/// The ports that other supervisors on this machine must not take, even while their node is down.
///
/// A claim is an open file descriptor, so it ends with its process.
#[derive(Debug, Default)]
pub(crate) struct Claims(BTreeMap<u16, Option<OwnedFd>>);

impl Claims {
    /// Claims the port unless another supervisor has. Any other error counts as success.
    pub(crate) fn claim(&mut self, port: u16) -> bool {
        if !self.holds(port) {
            match claim::take(port) {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => return false,
                taken => self.0.insert(port, taken.ok()),
            };
        }
        true
    }

    /// Claims the port, and returns whether a node can listen on it now.
    pub(crate) fn acquire(&mut self, port: u16) -> bool {
        self.claim(port) && can_bind(port)
    }

    pub(crate) fn holds(&self, port: u16) -> bool {
        self.0.contains_key(&port)
    }

    /// Releases all other claims.
    pub(crate) fn retain(&mut self, ports: &BTreeSet<u16>) {
        self.0.retain(|port, _| ports.contains(port));
    }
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
