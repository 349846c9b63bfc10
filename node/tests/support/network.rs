//! The links between the nodes of a cluster that runs in process. A cut link drops datagrams and stalls connections.

use super::datacenters::proxy::{Mode, pump};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tim_environment::transport::Transport;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

/// Links by the peer ports of their ends, the lower first.
#[derive(Default)]
pub(super) struct Network(Mutex<BTreeMap<(u16, u16), watch::Sender<Mode>>>);

impl Network {
    pub(super) fn link(&self, one: u16, other: u16) -> watch::Sender<Mode> {
        let mut links = self.0.lock();
        let link = links.entry((one.min(other), one.max(other)));
        link.or_insert_with(|| watch::Sender::new(Mode::OPEN)).clone()
    }
}

/// The transport of the node with this peer port.
pub(super) struct Interface(pub(super) Arc<Network>, pub(super) u16);

#[async_trait::async_trait]
impl Transport for Interface {
    async fn connect(&self, peer: SocketAddr) -> io::Result<TcpStream> {
        let mut modes = self.0.link(self.1, peer.port()).subscribe();
        drop(modes.wait_for(|mode| *mode != Mode::BlackHole).await);
        let mut server = TcpStream::connect(peer).await?;
        let relay = TcpListener::bind("127.0.0.1:0").await?;
        let own_end = TcpStream::connect(relay.local_addr()?).await?;
        let (mut client, _) = relay.accept().await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        tokio::spawn(async move {
            let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
            tokio::join!(
                pump(from_client, to_server, &modes, |_| {}),
                pump(from_server, to_client, &modes, |_| {})
            );
        });
        Ok(own_end)
    }

    fn delivers_to(&self, peer: SocketAddr) -> bool {
        *self.0.link(self.1, peer.port()).borrow() != Mode::BlackHole
    }
}
