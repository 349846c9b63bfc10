//! Replication between data centres.
//!
//! [`link`] authenticates peers, and takes this data centre through its phases. The other modules each
//! provide a gRPC service and a task that calls the same service at the peers. The tasks start once this data
//! centre replicates.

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
pub mod tasks;

use std::sync::Arc;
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
}
