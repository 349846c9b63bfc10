//! Reads an address's attachment from one of its hosts.

use super::download::{PIECE_BYTES_MAX, PIECE_TIMEOUT};
use crate::error::{AttachmentError, Error};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::protocol::FILE_HOST_DOWN;
use tim_core::id::MessageKey;
use tim_federation::{Address, ClusterId, Conversation};
use tim_node_network::Network;
use tim_peer::shipments::{encode_address, encode_name};
use tim_proto::federation::v1::attachments_client::AttachmentsClient;
use tim_proto::federation::v1::{ReadPieceRequest, ReadPieceResponse};

/// The name and media type of every attachment of an address. The real ones are in the encrypted message.
pub(crate) const ENCRYPTED: (&str, &str) = ("encrypted", "application/octet-stream");

/// The slowest rate at which a host is expected to hash a file, in bytes per second.
const HASHED_BYTES_PER_SECOND: u64 = 4 << 20;

/// An attachment in another cluster.
#[derive(Clone)]
pub(super) struct Foreign {
    network: Arc<Network>,
    host: ClusterId,
    request: ReadPieceRequest,
}

impl Foreign {
    pub(super) fn new(
        network: &Arc<Network>,
        host: ClusterId,
        (conversation, sender): (Conversation, Address),
        id: MessageKey,
    ) -> Self {
        let request = ReadPieceRequest {
            conversation: Some(encode_name(conversation)),
            sender: encode_address(&sender),
            attachment: Bytes::copy_from_slice(&id.0),
            offset: 0,
            length: 0,
            wants_sha256: false,
        };
        let network = Arc::clone(network);
        Self {
            network,
            host,
            request,
        }
    }

    /// Returns the size, and exactly `length` bytes.
    pub(super) async fn read(&self, offset: u64, length: u32) -> Result<ReadPieceResponse, Error> {
        let request = ReadPieceRequest {
            offset,
            length,
            ..self.request.clone()
        };
        self.call(request, PIECE_TIMEOUT).await
    }

    /// Returns the host's hash of the file. It is empty if the host is too old to compute one.
    pub(super) async fn sha256(&self, size: u64) -> Result<Bytes, Error> {
        let request = ReadPieceRequest {
            wants_sha256: true,
            ..self.request.clone()
        };
        let limit = PIECE_TIMEOUT + Duration::from_secs(size / HASHED_BYTES_PER_SECOND);
        Ok(self.call(request, limit).await?.sha256)
    }

    async fn call(&self, request: ReadPieceRequest, limit: Duration) -> Result<ReadPieceResponse, Error> {
        let length = request.length;
        let call = async {
            let client = AttachmentsClient::new(self.network.channel(self.host).await.ok()?);
            let mut client = client.max_decoding_message_size(2 * PIECE_BYTES_MAX as usize);
            Some(client.read_piece(request).await.ok()?.into_inner())
        };
        match tokio::time::timeout(limit, Box::pin(call)).await.ok().flatten() {
            Some(response) if !response.found => Err(AttachmentError::NotFound.into()),
            Some(response) if response.data.len() == length as usize => Ok(response),
            _ => {
                let detail = "the cluster that stores the attachment cannot serve it; retry later";
                Err(Error::Unavailable(&FILE_HOST_DOWN, detail.to_owned()))
            }
        }
    }
}
