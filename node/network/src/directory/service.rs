//! The directory node's service for the other nodes of its cluster.

use super::Key;
use crate::Network;
use std::sync::Arc;
use tim_node_runtime::peers::{caller, malformed};
use tim_proto::peer::v1::directory_server::{Directory, DirectoryServer};
use tim_proto::peer::v1::{DirectoryKey, DirectoryRecord};
use tonic::{Request, Response, Status};

impl Network {
    /// The service for the peer listener.
    pub fn directory_service(self: &Arc<Self>) -> DirectoryServer<Self> {
        DirectoryServer::from_arc(Arc::clone(self))
    }
}

#[tim_macros::boxed_impl]
impl Directory for Network {
    async fn find(&self, request: Request<DirectoryKey>) -> Result<Response<DirectoryRecord>, Status> {
        caller(&request)?;
        let key = request.into_inner().key;
        let value = self.find_here(Key::decode(&key).ok_or_else(malformed)?).await;
        let value = value.map_err(Status::unavailable)?.unwrap_or_default();
        Ok(Response::new(DirectoryRecord { key, value }))
    }

    async fn publish(&self, request: Request<DirectoryRecord>) -> Result<Response<DirectoryKey>, Status> {
        caller(&request)?;
        let DirectoryRecord { key, value } = request.into_inner();
        let Some(Key::Address(address)) = Key::decode(&key) else {
            return Err(malformed());
        };
        let record = (!value.is_empty()).then(|| self.verify(&value));
        let record = record.transpose().map_err(|_| malformed())?;
        self.publish_here(address, record)
            .await
            .map_err(Status::unavailable)?;
        Ok(Response::new(DirectoryKey { key }))
    }
}
