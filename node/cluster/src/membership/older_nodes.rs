//! Nodes that gossip, but are too old to be members.

use parking_lot::Mutex;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a node counts as running after its last datagram. It outlasts two rounds of announcements to the
/// seeds, each of which a running node answers.
const RECENT: Duration = Duration::from_secs(35);

/// The last sender that does not support the active feature level. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct OlderNodes(Arc<Mutex<Option<(SocketAddr, Instant)>>>);

impl OlderNodes {
    pub(super) fn record(&self, address: SocketAddr) {
        *self.0.lock() = Some((address, Instant::now()));
    }

    /// Returns the address of such a node that is probably still running.
    pub fn recent(&self) -> Option<SocketAddr> {
        let (address, heard) = (*self.0.lock())?;
        (heard.elapsed() < RECENT).then_some(address)
    }
}
