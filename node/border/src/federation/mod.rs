//! The services that other clusters of a network call, and the tasks that call theirs.
//!
//! `server` authenticates callers and charges their quotas. `docs/reference/federation.md` describes the protocol.

mod access;
mod accounts;
mod attachments;
mod hosting;
mod receiving;
mod records;
mod server;
mod shipping;
mod signals;
mod states;
mod sweep;

use futures::future::BoxFuture;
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
}

impl Federation {
    /// Returns `None` on a node without the section `[federation]`.
    pub fn new(service: &Arc<Service>) -> Option<Self> {
        Some(Self {
            network: service.network.clone()?,
            runtime: Arc::clone(&service.runtime),
            service: Arc::clone(service),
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

    /// The tasks to supervise, with their names. They start once the network is active, and none of them returns.
    pub fn tasks(&self) -> Vec<(&'static str, BoxFuture<'static, ()>)> {
        let mut tasks = self.network.tasks();
        tasks.push(("federation shipping", shipping::run(self.clone())));
        tasks.push(("federation hosting", hosting::run(self.clone())));
        tasks.push(("federation attachments", attachments::run(self.clone())));
        let when_active = |(name, task): (&'static str, BoxFuture<'static, ()>)| {
            let network = Arc::clone(&self.network);
            let delayed: BoxFuture<'static, ()> = Box::pin(async move {
                network.until_active().await;
                task.await;
            });
            (name, delayed)
        };
        tasks.into_iter().map(when_active).collect()
    }
}

/// Returns the cluster that made a request.
fn caller<T>(request: &Request<T>) -> Result<ClusterId, Status> {
    let cluster = request.extensions().get().copied();
    cluster.ok_or_else(|| Status::unauthenticated("the connection has no cluster ID"))
}
