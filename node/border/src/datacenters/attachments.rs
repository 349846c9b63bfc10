//! Serves this data centre's attachments to the others, which have authorised their client already, and
//! copies theirs.

mod compare;

use crate::Border;
use bytes::Bytes;
use std::sync::Arc;
use tim_core::id::{AccountId, MessageKey, Slot};
use tim_node_runtime::peers::malformed;
use tim_node_service::attachments::{Attachments, SentFile};
use tim_node_service::{Error, Service};
use tim_proto::border::v1::attachments_server::{self, AttachmentsServer};
use tim_proto::border::v1::{
    ListAttachmentsRequest, ListAttachmentsResponse, ListedAttachment, ReadAttachmentRequest,
    ReadAttachmentResponse,
};
use tim_store::attachment::ScanCursor;
use tonic::{Request, Response, Status};

#[derive(Debug)]
pub(crate) struct Handler(Arc<Attachments>);

pub(crate) fn service(service: &Service) -> AttachmentsServer<Handler> {
    AttachmentsServer::new(Handler(Arc::clone(&service.attachments)))
}

/// Copies the peers' attachments for as long as the node runs.
#[crate::boxed]
pub(super) async fn run(border: Border) {
    let copies = Arc::clone(&border.service.attachments).run_copies();
    let comparisons = border
        .data_centers
        .for_each_peer(|peer| compare::repeatedly(&border, peer));
    tokio::join!(copies, Box::pin(comparisons), follow_arrivals(&border));
}

/// Queues the files of the messages that this node stores, without waiting for a comparison.
#[crate::boxed]
async fn follow_arrivals(border: &Border) {
    let databases = &border.runtime.databases;
    let attachments = &border.service.attachments;
    loop {
        for (conversation, seq) in databases.attachment_arrivals.take().await.into_keys() {
            let queued = async {
                if let Some(entry) = databases.entry_at(&conversation, seq).await? {
                    attachments.want_replicated(conversation, &entry).await?;
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = queued.await {
                tracing::debug!(%error, "an attachment is left to the next comparison");
            }
        }
    }
}

#[tim_macros::boxed_impl]
impl attachments_server::Attachments for Handler {
    async fn list_attachments(
        &self,
        request: Request<ListAttachmentsRequest>,
    ) -> Result<Response<ListAttachmentsResponse>, Status> {
        crate::caller(&request)?;
        let after = match &request.get_ref().after[..] {
            [] => ScanCursor::before(Slot(0)),
            after => ScanCursor::decode(after).ok_or_else(malformed)?,
        };
        let page = self.0.list(after).await;
        let (files, next) = page.map_err(|error| Status::unavailable(error.to_string()))?;
        let encode = |file: SentFile| ListedAttachment {
            sender: file.sender.as_str().to_owned(),
            conversation: Bytes::copy_from_slice(&file.conversation.0),
            message: Bytes::copy_from_slice(&file.message.0),
            client_id: file.client_id,
            mid: file.mid.0,
        };
        Ok(Response::new(ListAttachmentsResponse {
            attachments: files.into_iter().map(encode).collect(),
            next: next.map(|next| next.encode().into()).unwrap_or_default(),
        }))
    }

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
        let data = self.0.read_piece(&download, request.offset, request.length).await;
        Ok(Response::new(ReadAttachmentResponse {
            found: true,
            name: download.name,
            media_type: download.media_type,
            size: download.size,
            data: data.map_err(unavailable)?,
        }))
    }
}
