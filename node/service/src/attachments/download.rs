//! Reads the attachment of a message, from the local store or from another data centre or cluster.

use super::foreign::{ENCRYPTED, Foreign};
use super::records::copy_id;
use super::{Attachments, Permit, attachment_id, object_name};
use crate::error::{AttachmentError, Error};
use bytes::Bytes;
use futures::stream::{self, BoxStream, FuturesUnordered};
use futures::{StreamExt as _, TryStreamExt as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tim_blobs::FileKey;
use tim_catalogue::node::DATA_CENTER_UNREACHABLE;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, ConversationId, DataCenterNumber, MessageKey, Mid};
use tim_federation::{Address, Conversation};
use tim_node_network::Network;
use tim_proto::border::v1::attachments_client::AttachmentsClient;
use tim_proto::border::v1::{ReadAttachmentRequest, ReadAttachmentResponse};
use tim_store::attachment::{Attachment, MessageState};
use tim_telemetry::{attribute, names};

/// The most content that one call to another data centre or cluster returns.
pub const PIECE_BYTES_MAX: u32 = 512 << 10;
pub(super) const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

/// Decrypted content. It ends after an error.
pub type Content = BoxStream<'static, Result<Bytes, Error>>;

/// The attachment of a stored message.
pub struct Download {
    pub id: MessageKey,
    pub name: String,
    /// As the uploader declared it.
    pub media_type: String,
    pub size: u64,
    source: Source,
}

enum Source {
    /// With the ID of the record, which differs for a copy from another host.
    Local(MessageKey, FileKey),
    Remote(DataCenterNumber, ReadAttachmentRequest),
    Foreign(Foreign),
}

impl Download {
    /// Returns `None` unless the record's content may be served.
    pub(super) fn local(id: MessageKey, record: Attachment) -> Option<Self> {
        Some(Self {
            id,
            source: Source::Local(record.id, record.content_key()?),
            name: record.name,
            media_type: record.media_type,
            size: record.size,
        })
    }

    #[crate::boxed]
    pub(super) async fn foreign(id: MessageKey, source: Foreign) -> Result<Self, Error> {
        Ok(Self {
            id,
            name: ENCRYPTED.0.to_owned(),
            media_type: ENCRYPTED.1.to_owned(),
            size: source.read(0, 0).await?.size,
            source: Source::Foreign(source),
        })
    }

    /// Returns the ID of its record if the file is in this cluster.
    pub(super) fn record(&self) -> Option<MessageKey> {
        match self.source {
            Source::Local(record, _) => Some(record),
            Source::Remote(..) | Source::Foreign(_) => None,
        }
    }
}

/// Splits a range into the offsets and lengths of its pieces.
fn pieces(range: Range<u64>) -> impl Iterator<Item = (u64, u32)> {
    let end = range.end;
    let piece = move |offset: u64| (offset, (end - offset).min(PIECE_BYTES_MAX.into()) as u32);
    range.step_by(PIECE_BYTES_MAX as usize).map(piece)
}

impl Attachments {
    /// Finds a message's attachment in any data centre.
    #[crate::boxed]
    pub(crate) async fn locate(&self, entry: &Entry) -> Result<Download, Error> {
        if let Some(download) = self.locate_here(&entry.sender, entry.key).await? {
            return Ok(download);
        }
        // A message from before replication does not name its origin.
        let origins = self.peers_from(entry.mid.map(Mid::origin));
        self.locate_at(origins, &entry.sender, entry.key).await
    }

    /// Returns the other data centres, beginning with `first`.
    pub(super) fn peers_from(&self, first: Option<DataCenterNumber>) -> Vec<DataCenterNumber> {
        let peers = self.runtime.data_centers.as_ref().map(|all| all.peers());
        let mut numbers: Vec<_> = peers.into_iter().flatten().map(|peer| peer.number).collect();
        numbers.sort_by_key(|number| Some(*number) != first);
        numbers
    }

    /// Finds a message's attachment in the first of these data centres that has it.
    #[crate::boxed]
    pub(super) async fn locate_at(
        &self,
        origins: Vec<DataCenterNumber>,
        sender: &AccountId,
        message: MessageKey,
    ) -> Result<Download, Error> {
        let request = ReadAttachmentRequest {
            sender: sender.as_str().to_owned(),
            message: Bytes::copy_from_slice(&message.0),
            offset: 0,
            length: 0,
        };
        let mut error = AttachmentError::NotFound.into();
        for origin in origins {
            match self.call(origin, request.clone()).await {
                Ok(found) => {
                    return Ok(Download {
                        id: attachment_id(message),
                        name: found.name,
                        media_type: found.media_type,
                        size: found.size,
                        source: Source::Remote(origin, request),
                    });
                }
                Err(Error::Attachment(_)) => {}
                Err(unavailable) => error = unavailable,
            }
        }
        Err(error)
    }

    /// Finds a message's attachment in this data centre.
    #[crate::boxed]
    pub async fn locate_here(
        &self,
        sender: &AccountId,
        message: MessageKey,
    ) -> Result<Option<Download>, Error> {
        let found = self
            .runtime
            .databases
            .find_attachment(sender, attachment_id(message));
        let found = found.await?.filter(|found| found.is_carried_by(message));
        Ok(found.and_then(|found| Download::local(found.id, found)))
    }

    /// Finds an address's attachment in this cluster or at the address's hosts.
    #[crate::boxed]
    pub(crate) async fn locate_in_network(
        &self,
        network: &Arc<Network>,
        (conversation, sender): (Conversation, Address),
        id: MessageKey,
    ) -> Result<Download, Error> {
        if let Some(download) = self.locate_sent(&sender.account(), conversation.id(), id).await? {
            return Ok(download);
        }
        let host = self.runtime.databases.host(&sender).await?;
        let mut hosts = host.map(|host| host.record.hosts.clone()).unwrap_or_default();
        hosts.retain(|host| *host != network.id());
        // All at once, so that a host that hangs does not delay the copy at the other.
        let mut lookups = FuturesUnordered::new();
        for host in hosts {
            let source = Foreign::new(network, host, (conversation, sender), id);
            lookups.push(Download::foreign(id, source));
        }
        let mut error = AttachmentError::NotFound.into();
        while let Some(found) = lookups.next().await {
            match found {
                Ok(download) => return Ok(download),
                Err(Error::Attachment(_)) => {}
                Err(unavailable) => error = unavailable,
            }
        }
        Err(error)
    }

    /// Finds an attachment in this cluster by its ID, if its message is in the conversation and has not been
    /// erased. A message's key differs between clusters, so it does not lead to the attachment.
    #[crate::boxed]
    pub async fn locate_sent(
        &self,
        sender: &AccountId,
        conversation: ConversationId,
        id: MessageKey,
    ) -> Result<Option<Download>, Error> {
        for record in [id, copy_id(sender, conversation, id)] {
            let found = self.runtime.databases.find_attachment(sender, record).await?;
            if let Some(found) = found.filter(|found| found.conversation == conversation)
                && self.message_state(&found).await? == MessageState::Live
            {
                return Ok(Download::local(id, found));
            }
        }
        Ok(None)
    }

    /// Returns at most [`PIECE_BYTES_MAX`] of the content, for another data centre or cluster.
    #[crate::boxed]
    pub async fn read_piece(
        self: &Arc<Self>,
        download: &Download,
        offset: u64,
        length: u32,
    ) -> Result<Bytes, Error> {
        let end = offset.saturating_add(length.min(PIECE_BYTES_MAX).into());
        let content = self.read(download, offset..end).await?;
        let chunks: Vec<Bytes> = content.try_collect().await?;
        Ok(chunks.concat().into())
    }

    /// Counts a request as one of an account's downloads.
    pub(crate) async fn admit_download(&self, viewer: &AccountId) -> Result<Permit, Error> {
        self.downloads.acquire(viewer, &self.runtime).await
    }

    /// Streams a range to a client, and holds the permit until the stream is dropped.
    pub async fn send(
        self: &Arc<Self>,
        permit: Permit,
        download: &Download,
        range: Range<u64>,
    ) -> Result<Content, Error> {
        let content = self.read(download, range).await?;
        let this = Arc::clone(self);
        let direction = [attribute(&names::IO_DIRECTION, "transmit")];
        let count = move |data: &Bytes| {
            let _held = &permit;
            this.transferred.add(data.len() as u64, &direction);
        };
        Ok(content.inspect_ok(count).boxed())
    }

    /// Streams a range, which is cut to the file's size.
    #[crate::boxed]
    pub async fn read(self: &Arc<Self>, download: &Download, range: Range<u64>) -> Result<Content, Error> {
        let this = Arc::clone(self);
        let end = range.end.min(download.size);
        match &download.source {
            Source::Local(record, key) => {
                let name = object_name(*record);
                let content = self
                    .readable()
                    .await?
                    .read(&name, key, download.size, range)
                    .await;
                let content = content.map_err(|error| self.store_failed(&error))?;
                Ok(content.map_err(move |error| this.store_failed(&error)).boxed())
            }
            Source::Remote(origin, request) => {
                let origin = *origin;
                let request = request.clone();
                let fetch = move |(offset, length)| {
                    let this = Arc::clone(&this);
                    let piece = ReadAttachmentRequest {
                        offset,
                        length,
                        ..request.clone()
                    };
                    async move { Ok(this.call(origin, piece).await?.data) }
                };
                Ok(stream::iter(pieces(range.start..end)).then(fetch).boxed())
            }
            Source::Foreign(source) => {
                let source = source.clone();
                let fetch = move |(offset, length)| {
                    let source = source.clone();
                    async move { Ok(source.read(offset, length).await?.data) }
                };
                Ok(stream::iter(pieces(range.start..end)).then(fetch).boxed())
            }
        }
    }

    async fn call(
        &self,
        origin: DataCenterNumber,
        request: ReadAttachmentRequest,
    ) -> Result<ReadAttachmentResponse, Error> {
        let unavailable = || {
            let detail = "the data centre that stores the attachment cannot serve it: try again later";
            Error::Unavailable(&DATA_CENTER_UNREACHABLE, detail.to_owned())
        };
        let channel = self
            .runtime
            .data_centers
            .as_ref()
            .and_then(|all| all.channel(origin));
        let mut client = AttachmentsClient::new(channel.ok_or_else(unavailable)?);
        let length = request.length as usize;
        let response = tokio::time::timeout(PIECE_TIMEOUT, Box::pin(client.read_attachment(request))).await;
        match response
            .ok()
            .and_then(Result::ok)
            .map(tonic::Response::into_inner)
        {
            Some(response) if !response.found => Err(AttachmentError::NotFound.into()),
            Some(response) if response.data.len() == length => Ok(response),
            _ => Err(unavailable()),
        }
    }
}
