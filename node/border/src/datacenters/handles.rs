//! The handles that all services and tasks between data centres share, and the caller of a request.

use std::sync::Arc;
use tim_core::border::coordinates::Peer;
use tim_core::id::DataCenterNumber;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::DataCenters;
use tim_node_service::Service;
use tim_proto::peer::v1::SessionGossip;
use tokio::sync::{Mutex, mpsc};
use tonic::{Request, Status};

/// Maximum queued session gossip messages. Further ones stall their streams.
const INBOX_MAX: usize = 64;

/// The handles that the modules share.
#[derive(Debug, Clone)]
pub struct Border {
    pub runtime: Arc<Runtime>,
    pub service: Arc<Service>,
    pub data_centers: Arc<DataCenters>,
    pub(super) session_inbox: Arc<Inbox>,
}

impl Border {
    /// Returns `None` on a node without the section `[data_center]`.
    pub fn new(service: &Arc<Service>) -> Option<Self> {
        Some(Self {
            data_centers: service.runtime.data_centers.clone()?,
            runtime: Arc::clone(&service.runtime),
            service: Arc::clone(service),
            session_inbox: Arc::default(),
        })
    }
}

/// Received session gossip messages, each with the other end of its stream.
#[derive(Debug)]
pub(super) struct Inbox {
    pub(super) sender: mpsc::Sender<(Peer, SessionGossip)>,
    pub(super) receiver: Mutex<mpsc::Receiver<(Peer, SessionGossip)>>,
}

impl Default for Inbox {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(INBOX_MAX);
        let receiver = Mutex::new(receiver);
        Self { sender, receiver }
    }
}

/// Returns the data centre that made a request.
pub fn caller<T>(request: &Request<T>) -> Result<DataCenterNumber, Status> {
    let number = request.extensions().get().copied();
    number.ok_or_else(|| Status::unauthenticated("no handshake on this connection"))
}
