//! The links between the nodes of a cluster that runs in process. A cut link drops datagrams and stalls
//! connections.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tim_environment::transport::Transport;
use tim_test_support::proxy::{ANY_PORT, Link, Mode};
use tokio::net::{TcpListener, TcpStream};

/// Links by the peer ports of their ends, the lower first.
#[derive(Default)]
pub(super) struct Network(Mutex<BTreeMap<(u16, u16), Link>>);

impl Network {
    pub(super) fn link(&self, one: u16, other: u16) -> Link {
        let mut links = self.0.lock();
        let link = links.entry((one.min(other), one.max(other)));
        link.or_default().clone()
    }
}

/// The transport of the node with this peer port.
pub(super) struct Interface(pub(super) Arc<Network>, pub(super) u16);

#[async_trait::async_trait]
impl Transport for Interface {
    async fn connect(&self, peer: SocketAddr) -> io::Result<TcpStream> {
        let link = self.0.link(self.1, peer.port());
        link.until_flowing().await;
        let server = TcpStream::connect(peer).await?;
        let relay = TcpListener::bind(ANY_PORT).await?;
        let own_end = TcpStream::connect(relay.local_addr()?).await?;
        let (client, _) = relay.accept().await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        tokio::spawn(link.forward(client, std::future::ready(Ok(server))));
        Ok(own_end)
    }

    fn delivers_to(&self, peer: SocketAddr) -> bool {
        self.0.link(self.1, peer.port()).mode() != Mode::Stalled
    }
}
