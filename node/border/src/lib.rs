//! Replication between data centres, and in [`federation`] between the clusters of a network.
//!
//! [`link`] authenticates peers, and takes this data centre through its phases. The other modules each provide a gRPC service
//! and a task that calls the same service at the peers. The tasks start once this data centre replicates.

#![allow(missing_docs, reason = "only the node's own crates use this API")]

mod accounts;
mod attachments;
pub mod federation;
mod join;
pub mod link;
mod receiving;
mod sessions;
mod shipments;
mod shipping;
mod states;
mod sweep;

use futures::future::BoxFuture;
use std::sync::Arc;
use tim_node_runtime::Runtime;
use tim_node_runtime::datacenters::{DataCenters, Phase};
use tim_node_service::Service;
use tonic::service::Routes;

pub use link::{caller, report, status};
pub use tim_node_runtime::datacenters::MESSAGE_BYTES_MAX;

/// The handles that the modules share.
#[derive(Debug, Clone)]
pub struct Border {
    pub runtime: Arc<Runtime>,
    pub service: Arc<Service>,
    pub data_centers: Arc<DataCenters>,
    session_inbox: Arc<sessions::Inbox>,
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

    /// The services that peers may call after the handshake.
    pub fn routes(&self) -> Routes {
        Routes::new(receiving::service(self))
            .add_service(sweep::service(Arc::clone(&self.runtime)))
            .add_service(accounts::service(&self.service))
            .add_service(attachments::service(&self.service))
            .add_service(sessions::service(self))
    }

    /// Adds the service that the nodes of this data centre call on each other.
    pub fn add_peer_service(&self, routes: Routes) -> Routes {
        routes.add_service(sessions::peer_service(self))
    }

    /// The tasks to supervise, with their names. None of them returns.
    pub fn tasks(&self) -> Vec<(&'static str, BoxFuture<'static, ()>)> {
        vec![
            (
                "border shipping",
                self.when_replicating(shipping::run(self.clone())),
            ),
            (
                "border sweep",
                self.when_replicating(sweep::run(Arc::clone(&self.runtime))),
            ),
            (
                "border accounts",
                self.when_replicating(accounts::run(Arc::clone(&self.service))),
            ),
            ("border sessions", Box::pin(sessions::run(self.clone()))),
        ]
    }

    fn when_replicating(&self, task: impl Future<Output = ()> + Send + 'static) -> BoxFuture<'static, ()> {
        let (data_centers, task) = (Arc::clone(&self.data_centers), Box::pin(task));
        Box::pin(async move {
            data_centers.until_phase(Phase::replicates).await;
            task.await;
        })
    }
}
