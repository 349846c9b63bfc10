//! Serves this data centre's attachments to the others, which have authorised their client already.

use std::sync::Arc;
use tim_core::id::{AccountId, MessageKey};
use tim_node_runtime::peers::malformed;
use tim_node_service::attachments::Attachments;
use tim_node_service::{Error, Service};
use tim_proto::border::v1::attachments_server::{self, AttachmentsServer};
use tim_proto::border::v1::{ReadAttachmentRequest, ReadAttachmentResponse};
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(crate) struct Handler(Arc<Attachments>);

pub(crate) fn service(service: &Service) -> AttachmentsServer<Handler> {
    AttachmentsServer::new(Handler(Arc::clone(&service.attachments)))
}

#[tonic::async_trait]
impl attachments_server::Attachments for Handler {
    async fn read_attachment(
        &self,
        request: Request<ReadAttachmentRequest>,
    ) -> Result<Response<ReadAttachmentResponse>, Status> {
        crate::caller(&request)?;
        let request = request.into_inner();
        let sender = AccountId::new(request.sender).map_err(|_| malformed())?;
        let message = MessageKey(request.message[..].try_into().map_err(|_| malformed())?);
        let unavailable = |error: Error| Status::unavailable(error.to_string());
        let Some(download) = self.0.locate_here(&sender, message).await.map_err(unavailable)? else {
            return Ok(Response::new(ReadAttachmentResponse::default()));
        };
        let data = Box::pin(self.0.read_piece(&download, request.offset, request.length)).await;
        Ok(Response::new(ReadAttachmentResponse {
            found: true,
            name: download.name,
            media_type: download.media_type,
            size: download.size,
            data: data.map_err(unavailable)?,
        }))
    }
}
