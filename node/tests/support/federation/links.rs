//! The links between clusters.
//!
//! The proxy in front of a border terminates TLS with the test's cluster keys, which tells it the caller and
//! lets it record the plaintext.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tim_federation::ClusterId;
use tim_node_network::Identity;
use tim_test_support::proxy::{Direction, Link, Listener, Targets};
use tokio::net::TcpStream;

#[derive(Default)]
pub(super) struct Traffic {
    /// The requests and the responses.
    pub(super) recorded: [Vec<u8>; 2],
    /// Unless it is empty, the first occurrence of these bytes in a response is damaged.
    pub(super) damaged: Vec<u8>,
}

impl Traffic {
    fn inspect(&mut self, direction: Direction, bytes: &mut [u8]) {
        let pattern = &mut self.damaged;
        if direction == Direction::Response
            && !pattern.is_empty()
            && let Some(index) = bytes
                .windows(pattern.len())
                .position(|window| *window == pattern[..])
        {
            bytes[index] ^= 1;
            pattern.clear();
        }
        self.recorded[direction as usize].extend_from_slice(bytes);
    }
}

/// The connections from one cluster to another.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) link: Link,
    pub(super) traffic: Arc<Mutex<Traffic>>,
}

#[derive(Default)]
pub(super) struct Links {
    identities: Mutex<BTreeMap<ClusterId, Arc<Identity>>>,
    /// By caller and callee.
    routes: Mutex<BTreeMap<(ClusterId, ClusterId), Route>>,
}

impl Links {
    pub(super) fn between(&self, caller: ClusterId, callee: ClusterId) -> Route {
        let open = || {
            let traffic = Arc::<Mutex<Traffic>>::default();
            Route {
                traffic: Arc::clone(&traffic),
                link: Link::inspected(move |direction, bytes| traffic.lock().inspect(direction, bytes)),
            }
        };
        self.routes
            .lock()
            .entry((caller, callee))
            .or_insert_with(open)
            .clone()
    }

    /// Starts the proxy in front of a cluster's border ports.
    pub(super) fn listen(self: Arc<Self>, callee: Identity, ports: Vec<u16>) -> Listener {
        let callee = Arc::new(callee);
        self.identities.lock().insert(callee.id(), Arc::clone(&callee));
        let targets = Targets::new(ports);
        let serve =
            move |client| Arc::clone(&self).forward(client, Arc::clone(&callee), Arc::clone(&targets));
        Listener::spawn(("127.0.0.1", tim_test_support::free_port().unwrap()), serve).unwrap()
    }

    async fn forward(
        self: Arc<Self>,
        client: TcpStream,
        callee: Arc<Identity>,
        targets: Arc<Targets>,
    ) -> io::Result<()> {
        let (caller, client) = callee.accept(client).await?;
        let link = self.between(caller.cluster, callee.id()).link;
        let caller = self.identities.lock().get(&caller.cluster).cloned();
        let caller = caller.ok_or_else(|| io::Error::other("a test peer must bypass the proxy"))?;
        let server = async move {
            let (_, server) = caller.connect(callee.id(), targets.connect().await?).await?;
            io::Result::Ok(server)
        };
        link.forward(client, server).await
    }
}
