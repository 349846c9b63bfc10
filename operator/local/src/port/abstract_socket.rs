//! Port claims on Linux. Like the port itself, an abstract Unix socket is unique in its network namespace.

use std::io;
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Claims the port. Fails with `AddrInUse` if it is already claimed.
pub(super) fn take(port: u16) -> io::Result<OwnedFd> {
    Ok(UnixDatagram::bind_addr(&address(port)?)?.into())
}

pub(super) fn exists(port: u16) -> bool {
    let connected = address(port).and_then(|address| UnixDatagram::unbound()?.connect_addr(&address));
    connected.is_ok()
}

fn address(port: u16) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("timcluster/port/{port}"))
}
