//! Serves this cluster's attachments to the other hosts of their conversations, which authorise their own
//! clients, and copies those that a hosted address has sent through its other host.

use super::access::{Access, Evidence};
use super::{Federation, caller, hosting};
use bytes::Bytes;
use futures::StreamExt as _;
use std::sync::Arc;
use tim_core::border::shipping::Answer;
use tim_core::id::{ConversationId, MessageKey, Seq};
use tim_federation::{Address, ClusterId, Conversation};
use tim_node_runtime::peers::malformed;
use tim_node_service::Error;
use tim_node_service::attachments::{PIECE_BYTES_MAX, Standing};
use tim_peer::shipments::{decode_address, decode_name};
use tim_proto::federation::v1::attachments_server::{Attachments, AttachmentsServer};
use tim_proto::federation::v1::{ReadPieceRequest, ReadPieceResponse};
use tonic::{Request, Response, Status};

const REQUEST_BYTES_MAX: usize = 1 << 10;
/// The failed copies that are reported to other hosts at a time.
const REPORTS_AT_ONCE: usize = 8;

pub(super) struct Handler(Federation);

pub(super) fn service(federation: &Federation) -> AttachmentsServer<Handler> {
    AttachmentsServer::new(Handler(federation.clone())).max_decoding_message_size(REQUEST_BYTES_MAX)
}

/// Hides the error's details, which name this cluster's databases and stores.
fn unavailable<E>(_: E) -> Status {
    Status::unavailable("the attachment cannot be read; retry later")
}

/// Copies attachments for as long as the node runs.
#[crate::boxed]
pub(super) async fn run(federation: Federation) {
    let follow_arrivals = async {
        loop {
            for message in federation
                .runtime
                .databases
                .attachment_arrivals
                .take()
                .await
                .into_keys()
            {
                if let Err(error) = queue_copy(&federation, message).await {
                    tracing::debug!(%error, "an attachment is left to the other host's next offer");
                }
            }
        }
    };
    let report_failures = async {
        loop {
            let senders = futures::stream::iter(federation.service.attachments.failed_copies().await);
            let report = |sender| hosting::request_offers(&federation, sender);
            senders.for_each_concurrent(REPORTS_AT_ONCE, report).await;
        }
    };
    let copies = Arc::clone(&federation.service.attachments).run_copies();
    tokio::join!(copies, Box::pin(follow_arrivals), Box::pin(report_failures));
}

/// Queues the file of a stored message if this cluster is one of its sender's two hosts.
#[crate::boxed]
async fn queue_copy(
    federation: &Federation,
    (conversation, seq): (ConversationId, Seq),
) -> Result<(), Error> {
    let service = &federation.service;
    if let Some(entry) = federation.runtime.databases.entry_at(&conversation, seq).await?
        && let Some(sender) = Address::of(&entry.sender)
        && let Some(host) = service.addresses.current_host(&sender).await?
        && let Some(other) = service.addresses.other_host(&host)
    {
        let source = (&federation.network, other);
        let attachments = &service.attachments;
        if let Standing::Missing(Some(_)) = attachments.want_from_host(source, conversation, &entry).await? {
            attachments.note_failed_copy(sender);
        }
    }
    Ok(())
}

/// Returns whether a peer may read a sender's files in a conversation, and whether that is as the sender's
/// other host.
#[crate::boxed]
async fn authorise(
    federation: &Federation,
    peer: ClusterId,
    (conversation, sender): (Conversation, Address),
) -> Result<(bool, bool), Status> {
    let host = federation
        .service
        .addresses
        .current_host(&sender)
        .await
        .map_err(unavailable)?;
    // It also copies the files in rooms that the sender has left.
    if host.is_some_and(|host| host.record.hosts.contains(&peer)) {
        return Ok((true, true));
    }
    match Access::check(federation, peer, conversation, Evidence::default()).await {
        Ok(access) => Ok((access.may_read, false)),
        Err(Answer::Refused(_)) => Ok((false, false)),
        Err(answer) => Err(unavailable(answer)),
    }
}

#[tim_macros::boxed_impl]
impl Attachments for Handler {
    async fn read_piece(
        &self,
        request: Request<ReadPieceRequest>,
    ) -> Result<Response<ReadPieceResponse>, Status> {
        let peer = caller(&request)?;
        let federation = &self.0;
        let request = request.into_inner();
        let conversation = decode_name(request.conversation.as_ref()).ok_or_else(malformed)?;
        let address = decode_address(&request.sender).ok_or_else(malformed)?;
        let sender = address.account();
        let id = MessageKey(request.attachment[..].try_into().map_err(|_| malformed())?);
        let length = request.length.min(PIECE_BYTES_MAX);
        federation.network.charge(peer, 0, length as usize).await;

        let attachments = &federation.service.attachments;
        let (may_read, is_other_host) = authorise(federation, peer, (conversation, address)).await?;
        let download = if may_read {
            attachments.locate_sent(&sender, conversation.id(), id).await
        } else {
            Ok(None)
        };
        let Some(download) = download.map_err(unavailable)? else {
            return Ok(Response::new(ReadPieceResponse::default()));
        };
        let data = attachments.read_piece(&download, request.offset, length).await;
        let mut sha256 = Bytes::new();
        if request.wants_sha256 && is_other_host {
            let hash = attachments.sha256(&sender, &download).await;
            sha256 = Bytes::copy_from_slice(&hash.map_err(unavailable)?);
        }
        Ok(Response::new(ReadPieceResponse {
            sha256,
            found: true,
            size: download.size,
            data: data.map_err(unavailable)?,
        }))
    }
}
