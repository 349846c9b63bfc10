//! A mock of an older node. It takes part in gossip and authenticates, but implements none of the calls that
//! it receives.

use super::{CLUSTER, TestCluster, WAIT_TIMEOUT};
use arc_swap::ArcSwap;
use axum::http::{HeaderMap, HeaderValue, Uri};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tim_cluster::keyring::KeyRing;
use tim_cluster::links::{Handshaker, PeerServer};
use tim_cluster::membership::{self, Gossip, MemberState, Membership, Settings, SystemResolver};
use tim_cluster::tls::{Material, PeerIdentity, Trust};
use tim_core::feature::FeatureGate;
use tim_core::id::NodeName;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::Notify;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Code;
use tonic::service::Routes;

/// Stays a member until it is dropped.
pub struct OlderNode {
    heard: Arc<Heard>,
    _membership: Membership,
    _ends: DropGuard,
}

/// The paths of the calls received.
#[derive(Default)]
struct Heard {
    paths: Mutex<Vec<String>>,
    come: Notify,
}

impl OlderNode {
    /// Takes the place of a prepared node that is not running.
    pub async fn join(cluster: &TestCluster, index: usize) -> Self {
        let node = &cluster.nodes[index];
        let name = NodeName::new(&node.name).unwrap();
        let address = SocketAddr::from(([127, 0, 0, 1], node.peer_port));
        let ring = KeyRing::load(&node.directory.join("keyring.toml")).unwrap();
        let keys = Arc::new(ArcSwap::from_pointee(ring));
        let handshaker = Handshaker::new(CLUSTER, name.clone(), Arc::clone(&keys));
        let (membership, mut events) = membership::start(Gossip {
            cluster_id: CLUSTER.to_owned(),
            name: name.clone(),
            zone: String::new(),
            advertise: address,
            socket: UdpSocket::bind(address).await.unwrap(),
            keys,
            seeds: vec![format!("127.0.0.1:{}", cluster.nodes[0].peer_port)],
            resolver: Arc::new(SystemResolver),
            settings: Settings::default(),
            features: FeatureGate::default(),
        });
        tokio::spawn(async move { while events.recv().await.is_some() {} });
        let generation = membership.members().borrow().get(&name).unwrap().generation;
        handshaker.set_generation(generation);
        let identity = PeerIdentity::Node {
            cluster_id: CLUSTER.to_owned(),
            name,
        };
        let tls = cluster.directory.path().join("tls");
        let server = PeerServer {
            listener: TcpListener::bind(address).await.unwrap(),
            trust: Trust::new(Material::load(&tls, &node.name, &identity).unwrap()).unwrap(),
            handshaker,
            grace: Duration::ZERO,
        };
        let heard = Arc::new(Heard::default());
        let ends = CancellationToken::new();
        tokio::spawn(server.serve(nothing_known(Arc::clone(&heard)), ends.clone()));
        membership.set_state(MemberState::Serving).await.unwrap();
        Self {
            heard,
            _membership: membership,
            _ends: ends.drop_guard(),
        }
    }

    /// Returns the number of calls to a path.
    pub fn heard(&self, path: &str) -> usize {
        let paths = self.heard.paths.lock().unwrap();
        paths.iter().filter(|heard| *heard == path).count()
    }

    /// Waits until a path has been called `count` times.
    pub async fn until_heard(&self, path: &str, count: usize) {
        let wait = async {
            loop {
                let come = self.heard.come.notified();
                if self.heard(path) >= count {
                    return;
                }
                come.await;
            }
        };
        let in_time = tokio::time::timeout(WAIT_TIMEOUT, wait).await;
        assert!(in_time.is_ok(), "{path} was called {} times", self.heard(path));
    }
}

fn nothing_known(heard: Arc<Heard>) -> Routes {
    let unknown = move |uri: Uri| async move {
        heard.paths.lock().unwrap().push(uri.path().to_owned());
        heard.come.notify_waiters();
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static("application/grpc"));
        headers.insert("grpc-status", HeaderValue::from(Code::Unimplemented as u16));
        headers
    };
    Routes::from(axum::Router::new().fallback(unknown))
}
