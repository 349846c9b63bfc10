//! Loopback ports that concurrent test processes never share.

use anyhow::{Context as _, Result, bail};
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::Path;
use tokio::net::TcpSocket;

/// Below the ephemeral range and the range in which `tim up` picks at random, so neither takes a reserved
/// port. Above 10080, the highest port that browsers and `fetch` refuse.
const PORTS: Range<u16> = 10_081..20_000;

/// Returns a port that is free for TCP and UDP.
///
/// A user's test processes take ports in turn from one counter file. A port therefore stays reserved while
/// its server starts or restarts, until the whole range has been handed out.
pub fn free_port() -> Result<u16> {
    // A new file's owner, because `USER` may be unset or inherited from another user.
    let user = tempfile::tempfile()?.metadata()?.uid();
    // Not `TMPDIR`: concurrent test runs each have their own.
    let path = Path::new("/tmp").join(format!("tim-test-ports-{user}"));
    let counter = File::options()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .with_context(|| format!("open {}", path.display()))?;
    counter.lock()?;
    let mut next = [0; 2];
    counter.read_at(&mut next, 0)?;
    let next = u16::from_le_bytes(next).clamp(PORTS.start, PORTS.end);
    for port in (next..PORTS.end).chain(PORTS.start..next) {
        if is_free(port)? {
            counter.write_all_at(&(port + 1).to_le_bytes(), 0)?;
            return Ok(port);
        }
    }
    bail!("no port of 127.0.0.1 is free in {PORTS:?}")
}

/// Checks a port without blocking it for its next user.
///
/// A process that another thread starts shares every socket until its `exec`. A probe that listens, or binds
/// for UDP, could therefore outlive this call and keep the port.
fn is_free(port: u16) -> Result<bool> {
    let probe = TcpSocket::new_v4()?;
    probe.set_reuseaddr(true)?;
    let is_free_for_udp = if cfg!(target_os = "linux") {
        !std::fs::read_to_string("/proc/net/udp")?.contains(&format!(":{port:04X} "))
    } else {
        // Without a table of sockets, only binding shows it.
        std::net::UdpSocket::bind(("127.0.0.1", port)).is_ok()
    };
    Ok(is_free_for_udp && probe.bind(([127, 0, 0, 1], port).into()).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, UdpSocket};
    use std::process::Command;

    #[test]
    fn port_in_use_is_not_free() {
        let tcp = TcpListener::bind(("127.0.0.1", free_port().unwrap())).unwrap();
        let udp = UdpSocket::bind(("127.0.0.1", free_port().unwrap())).unwrap();
        for address in [tcp.local_addr(), udp.local_addr()] {
            assert!(!is_free(address.unwrap().port()).unwrap());
        }
    }

    #[test]
    fn free_port_can_be_bound_while_processes_start() {
        let address = ("127.0.0.1", free_port().unwrap());
        let starter = std::thread::spawn(|| (0..300).all(|_| Command::new("true").status().is_ok()));
        while !starter.is_finished() {
            if is_free(address.1).unwrap() {
                TcpListener::bind(address).unwrap();
            }
        }
        assert!(starter.join().unwrap());
    }
}
