//! Loopback ports that concurrent test processes never share.

use anyhow::{Context as _, Result, bail};
use std::fs::File;
use std::net::{TcpListener, UdpSocket};
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// Below the ephemeral range and the range in which `tim up` picks at random, so neither takes a reserved port.
const PORTS: Range<u16> = 10_000..20_000;

/// Returns a port that is free for TCP and UDP.
///
/// A user's test processes take ports in turn from one counter file. A port therefore stays reserved while its server
/// starts or restarts, until the whole range has been handed out.
pub fn free_port() -> Result<u16> {
    let user = std::env::var("USER").unwrap_or_default();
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
        let address = ("127.0.0.1", port);
        if TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok() {
            counter.write_all_at(&(port + 1).to_le_bytes(), 0)?;
            return Ok(port);
        }
    }
    bail!("no port of 127.0.0.1 is free in {PORTS:?}")
}
