//! Serves this cluster's attachments to the other hosts of their conversations, which authorise their own clients.

use super::access::{Access, Evidence};
use super::{Federation, caller};
use tim_core::border::shipping::Answer;
use tim_core::id::MessageKey;
use tim_node_runtime::peers::malformed;
use tim_node_service::attachments::PIECE_BYTES_MAX;
use tim_peer::shipments::{decode_address, decode_name};
use tim_proto::federation::v1::attachments_server::{Attachments, AttachmentsServer};
use tim_proto::federation::v1::{ReadPieceRequest, ReadPieceResponse};
use tonic::{Request, Response, Status};

const REQUEST_BYTES_MAX: usize = 1 << 10;

pub(super) struct Handler(Federation);

pub(super) fn service(federation: &Federation) -> AttachmentsServer<Handler> {
    AttachmentsServer::new(Handler(federation.clone())).max_decoding_message_size(REQUEST_BYTES_MAX)
}

/// The details name this cluster's databases and stores.
fn unavailable<E>(_: E) -> Status {
    Status::unavailable("the attachment cannot be read; retry later")
}

#[tonic::async_trait]
impl Attachments for Handler {
    async fn read_piece(
        &self,
        request: Request<ReadPieceRequest>,
    ) -> Result<Response<ReadPieceResponse>, Status> {
        let (peer, federation) = (caller(&request)?, &self.0);
        let request = request.into_inner();
        let conversation = decode_name(request.conversation.as_ref()).ok_or_else(malformed)?;
        let sender = decode_address(&request.sender).ok_or_else(malformed)?.account();
        let id = MessageKey(request.attachment[..].try_into().map_err(|_| malformed())?);
        let length = request.length.min(PIECE_BYTES_MAX);
        federation.network.charge(peer, 0, length as usize).await;

        let attachments = &federation.service.attachments;
        let download =
            match Box::pin(Access::check(federation, peer, conversation, Evidence::default())).await {
                Ok(access) if access.may_read => {
                    Box::pin(attachments.locate_sent(&sender, conversation.id(), id)).await
                }
                Ok(_) | Err(Answer::Refused(_)) => Ok(None),
                Err(answer) => return Err(unavailable(answer)),
            };
        let Some(download) = download.map_err(unavailable)? else {
            return Ok(Response::new(ReadPieceResponse::default()));
        };
        let data = Box::pin(attachments.read_piece(&download, request.offset, length)).await;
        Ok(Response::new(ReadPieceResponse {
            found: true,
            size: download.size,
            data: data.map_err(unavailable)?,
        }))
    }
}
