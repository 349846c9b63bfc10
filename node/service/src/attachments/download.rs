//! Reads the attachment of a message, from this data centre's store or from the data centre that received it.

use super::{Attachments, Permit, attachment_id, object_name};
use crate::error::{AttachmentError, Error};
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tim_blobs::FileKey;
use tim_catalogue::node::DATA_CENTER_UNREACHABLE;
use tim_core::conversation::Entry;
use tim_core::id::{AccountId, DataCenterNumber, MessageKey};
use tim_proto::border::v1::attachments_client::AttachmentsClient;
use tim_proto::border::v1::{ReadAttachmentRequest, ReadAttachmentResponse};
use tim_store::attachment::AttachmentState;
use tim_telemetry::{attribute, names};

/// The most content that one call to another data centre returns.
pub const PIECE_BYTES_MAX: u32 = 512 << 10;
const PIECE_TIMEOUT: Duration = Duration::from_secs(30);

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
    Local(FileKey),
    Remote(DataCenterNumber, ReadAttachmentRequest),
}

impl Attachments {
    /// Finds a message's attachment in any data centre.
    pub(crate) async fn locate(&self, entry: &Entry) -> Result<Download, Error> {
        if let Some(download) = self.locate_here(&entry.sender, entry.key).await? {
            return Ok(download);
        }
        let peers = self.runtime.data_centers.as_ref().map(|all| all.peers());
        let mut origins: Vec<_> = peers.into_iter().flatten().map(|peer| peer.number).collect();
        // A message from before replication does not name its origin.
        origins.retain(|number| entry.mid.is_none_or(|mid| mid.origin() == *number));
        let request = ReadAttachmentRequest {
            sender: entry.sender.as_str().to_owned(),
            message: Bytes::copy_from_slice(&entry.key.0),
            offset: 0,
            length: 0,
        };
        let mut error = AttachmentError::NotFound.into();
        for origin in origins {
            match self.call(origin, request.clone()).await {
                Ok(found) => {
                    return Ok(Download {
                        id: attachment_id(entry.key),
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
    pub async fn locate_here(
        &self,
        sender: &AccountId,
        message: MessageKey,
    ) -> Result<Option<Download>, Error> {
        let found = self
            .runtime
            .databases
            .find_attachment(sender, attachment_id(message));
        Ok(found.await?.and_then(|attachment| match attachment.state {
            AttachmentState::Stored { key, carriers } if carriers.iter().any(|one| one.key == message) => {
                Some(Download {
                    id: attachment.id,
                    name: attachment.name,
                    media_type: attachment.media_type,
                    size: attachment.size,
                    source: Source::Local(key),
                })
            }
            _ => None,
        }))
    }

    /// Counts a request as one of an account's downloads.
    pub(crate) fn admit_download(&self, viewer: &AccountId) -> Result<Permit, Error> {
        self.downloads.acquire(viewer, &self.runtime.metrics)
    }

    /// Streams a range to a client, and holds the permit until the stream is dropped.
    pub async fn send(
        self: &Arc<Self>,
        permit: Permit,
        download: &Download,
        range: Range<u64>,
    ) -> Result<Content, Error> {
        let (content, this) = (Box::pin(self.read(download, range)).await?, Arc::clone(self));
        let direction = [attribute(&names::IO_DIRECTION, "transmit")];
        let count = move |data: &Bytes| {
            let _held = &permit;
            this.transferred.add(data.len() as u64, &direction);
        };
        Ok(content.inspect_ok(count).boxed())
    }

    /// Streams a range, which is cut to the file's size.
    pub async fn read(self: &Arc<Self>, download: &Download, range: Range<u64>) -> Result<Content, Error> {
        let (this, end) = (Arc::clone(self), range.end.min(download.size));
        match &download.source {
            Source::Local(key) => {
                let name = object_name(download.id);
                let content = self.blobs().await?.read(&name, key, download.size, range).await;
                let content = content.map_err(|error| self.store_failed(&error))?;
                Ok(content.map_err(move |error| this.store_failed(&error)).boxed())
            }
            Source::Remote(origin, request) => {
                let (origin, request) = (*origin, request.clone());
                let pieces = (range.start..end)
                    .step_by(PIECE_BYTES_MAX as usize)
                    .map(move |offset| {
                        let length = (end - offset).min(PIECE_BYTES_MAX.into()) as u32;
                        ReadAttachmentRequest {
                            offset,
                            length,
                            ..request.clone()
                        }
                    });
                let fetch = move |piece| {
                    let this = Arc::clone(&this);
                    async move { Ok(this.call(origin, piece).await?.data) }
                };
                Ok(stream::iter(pieces).then(fetch).boxed())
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
