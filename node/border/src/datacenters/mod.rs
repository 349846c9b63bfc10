//! Replication between data centres.
//!
//! [`link`] authenticates peers, and takes this data centre through its phases. The other modules each provide a gRPC service
//! and a task that calls the same service at the peers. The tasks start once this data centre replicates.

mod accounts;
mod attachments;
mod handles;
mod join;
pub mod link;
mod mailboxes;
mod receiving;
mod sessions;
mod shipping;
mod states;
mod sweep;

use futures::future::BoxFuture;
use std::sync::Arc;
use tim_node_runtime::datacenters::Phase;
use tonic::service::Routes;

pub use handles::{Border, caller};

impl Border {
    /// The services that peers may call after the handshake.
    pub fn routes(&self) -> Routes {
        Routes::new(receiving::service(self))
            .add_service(sweep::service(Arc::clone(&self.runtime)))
            .add_service(accounts::service(&self.service))
            .add_service(attachments::service(&self.service))
            .add_service(mailboxes::service(self))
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
            (
                "border attachments",
                self.when_replicating(attachments::run(self.clone())),
            ),
            ("border sessions", sessions::run(self.clone())),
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
