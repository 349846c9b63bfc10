//! The services that other clusters of a network call, and the tasks that call theirs.
//!
//! `server` authenticates callers and charges their quotas. `docs/protocols/federation.md` describes the
//! protocol.

mod access;
mod accounts;
mod attachments;
mod hosting;
mod presence;
mod receiving;
mod records;
mod server;
mod shipping;
mod signals;
mod states;
mod sweep;
pub mod tasks;

use std::sync::Arc;
use tim_federation::ClusterId;
use tim_node_network::Network;
use tim_node_runtime::Runtime;
use tim_node_service::Service;
use tonic::service::Routes;
use tonic::{Request, Status};

/// The handles that the modules share.
#[derive(Debug, Clone)]
pub struct Federation {
    pub runtime: Arc<Runtime>,
    pub service: Arc<Service>,
    pub network: Arc<Network>,
    online: Arc<presence::Online>,
}

impl Federation {
    /// Returns `None` on a node without the section `[federation]`.
    pub fn new(service: &Arc<Service>) -> Option<Self> {
        Some(Self {
            network: service.network.clone()?,
            runtime: Arc::clone(&service.runtime),
            service: Arc::clone(service),
            online: Arc::default(),
        })
    }

    /// The services that other clusters may call.
    fn routes(&self) -> Routes {
        let mut routes = Routes::builder();
        routes.add_service(records::service(self));
        routes.add_service(receiving::service(self));
        routes.add_service(states::service(self));
        routes.add_service(signals::service(self));
        routes.add_service(attachments::service(self));
        routes.add_service(accounts::service(self));
        routes.add_service(hosting::service(self));
        routes.routes()
    }

    /// Adds the services that the nodes of this cluster call on each other.
    pub fn add_peer_service(&self, routes: Routes) -> Routes {
        routes.add_service(self.network.directory_service())
    }
}

/// Returns the cluster that made a request.
fn caller<T>(request: &Request<T>) -> Result<ClusterId, Status> {
    let cluster = request.extensions().get().copied();
    cluster.ok_or_else(|| Status::unauthenticated("the connection has no cluster ID"))
}
