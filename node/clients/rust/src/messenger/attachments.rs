//! Streams the content of attachments over HTTP.

use std::convert::Infallible;
use std::fmt::Display;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::SinkExt as _;
use futures::channel::mpsc;
use http_body_util::{BodyExt as _, Empty, Limited, StreamBody};
use hyper::body::{Body, Frame, Incoming};
use hyper::header::{CONTENT_LENGTH, CONTENT_TYPE, RANGE};
use hyper::http::request::Builder;
use hyper::{Method, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tim_wire::extension::{TimAttachment, TimRequest, op};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Chat;
use crate::backoff::{self, NO_JITTER};
use crate::{Address, Client, ConnectError, RequestError, Server, http};

const CHUNK_BYTES: u64 = 64 << 10;
const NAME_BYTES_MAX: usize = 255;
const EXTENSION_CHARACTERS_MAX: usize = 16;
const ERROR_BYTES_MAX: usize = 8 << 10;
/// The largest request of a resumable upload. A reader cannot rewind, so this much is kept until the server
/// has confirmed it.
const PIECE_BYTES: u64 = 4 << 20;
/// A refused request shrinks to nginx's default limit, and then by halves.
const SHRUNK_BYTES_MAX: usize = 1 << 20;
const SHRUNK_BYTES_MIN: usize = 64 << 10;
/// Attempts in a row without progress. Their pauses add up to a minute, which outlasts a node's restart.
const ATTEMPTS_MAX: u32 = 10;
const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(16);
const UPLOAD_OFFSET: &str = "upload-offset";

/// A failed upload or download.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// The server did not grant access, for example because of the size limit or quota. Nothing was
    /// transferred.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The HTTP connection could not be opened. May be retried.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The server rejected the transfer. Status 503 may be retried.
    #[error("HTTP {status}: {info}")]
    Rejected {
        /// The HTTP status.
        status: u16,
        /// The server's `TIM-` code, cause and remedy.
        info: String,
    },
    /// The connection broke, or stalled for [`Server::answer_timeout`]. May be retried.
    #[error("the transfer was interrupted: {0}")]
    Interrupted(String),
    /// The application's reader or writer failed.
    #[error("cannot read or write the content: {0}")]
    Io(#[from] io::Error),
}

impl TransferError {
    fn may_resume(&self) -> bool {
        match self {
            Self::Connect(_) | Self::Interrupted(_) => true,
            Self::Rejected { status, .. } => matches!(status, 408 | 409 | 429 | 500..),
            Self::Request(_) | Self::Io(_) => false,
        }
    }
}

fn interrupted(cause: impl Display) -> TransferError {
    TransferError::Interrupted(cause.to_string())
}

fn broken(error: impl std::error::Error + 'static) -> TransferError {
    interrupted(tim_catalogue::chain(&error))
}

fn stalled(limit: Duration) -> TransferError {
    interrupted(format_args!("no progress for {} s", limit.as_secs_f32()))
}

impl Client {
    /// Uploads the first `size` bytes of `content`, for one message in this conversation. Pass the result to
    /// [`Self::send_attachment`]. A name of more than 255 bytes is shortened before its extension.
    ///
    /// After a failure, the upload resumes at the node that the client is then connected to. It gives up
    /// after 10 attempts without progress, or at once if the server cannot resume uploads. If a proxy refuses
    /// large requests, it sends smaller ones.
    ///
    /// # Errors
    /// See [`TransferError`]. A failed upload uses no quota.
    pub async fn upload(
        &self,
        chat: &Chat,
        name: &str,
        media_type: &str,
        size: u64,
        content: impl AsyncRead + Unpin,
    ) -> Result<TimAttachment, TransferError> {
        let (attachment, endpoint) = self.access(upload_request(chat, name, media_type, size)).await?;
        if let Err(error) = self.send_content(&endpoint, &attachment, 0, content).await {
            // If this fails too, the reservation expires.
            let _ = endpoint.fetch(endpoint.request(Method::DELETE)).await;
            return Err(error);
        }
        Ok(attachment)
    }

    /// The first half of [`Self::upload`]. Save the result to continue the upload with another client, as
    /// after a restart.
    ///
    /// # Errors
    /// See [`TransferError::Request`].
    pub async fn reserve_upload(
        &self,
        chat: &Chat,
        name: &str,
        media_type: &str,
        size: u64,
    ) -> Result<TimAttachment, TransferError> {
        Ok(self.access(upload_request(chat, name, media_type, size)).await?.0)
    }

    /// Sends the part of a [reserved upload](Self::reserve_upload) that the server lacks. `content` starts at
    /// the file's first byte. `progress` gets the number of bytes that have been sent, which falls if a
    /// connection loses some.
    ///
    /// # Errors
    /// See [`TransferError`]. The reservation stays until it expires or is [cancelled](Self::cancel_upload).
    pub async fn continue_upload(
        &self,
        upload: &TimAttachment,
        mut content: impl AsyncRead + Unpin,
        progress: impl Fn(u64) + Sync,
    ) -> Result<(), TransferError> {
        let endpoint = Endpoint {
            progress: &progress,
            ..self.endpoint(upload)?
        };
        let offset = match upload.resumable {
            Some(true) => endpoint.offset().await?,
            _ => 0,
        };
        progress(offset);
        tokio::io::copy(&mut (&mut content).take(offset), &mut tokio::io::sink()).await?;
        self.send_content(&endpoint, upload, offset, content).await
    }

    /// Deletes an upload that no message has, and releases its quota.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub async fn cancel_upload(&self, upload: &TimAttachment) -> Result<(), TransferError> {
        let endpoint = self.endpoint(upload)?;
        endpoint.fetch(endpoint.request(Method::DELETE)).await.map(drop)
    }

    /// Returns the attachment of the message `mid`, and a temporary URL of its content that includes the
    /// credential.
    ///
    /// # Errors
    /// See [`TransferError::Request`].
    pub async fn download_url(
        &self,
        chat: &Chat,
        mid: i64,
    ) -> Result<(TimAttachment, String), TransferError> {
        let (attachment, endpoint) = self.access(download_request(chat, mid)).await?;
        Ok((attachment, endpoint.address.origin() + &endpoint.full_path()))
    }

    /// Writes a byte range of the attachment of the message `mid` to `output`. Pass `..` for all of it. The
    /// range is cut at the end of the file. Once bytes have arrived, it resumes after failures, and gives up
    /// after 10 attempts without progress.
    ///
    /// # Errors
    /// See [`TransferError`]. The bytes written so far are valid, so another call can resume after them.
    pub async fn download(
        &self,
        chat: &Chat,
        mid: i64,
        range: impl RangeBounds<u64>,
        output: impl AsyncWrite + Unpin,
    ) -> Result<TimAttachment, TransferError> {
        let (attachment, endpoint) = self.access(download_request(chat, mid)).await?;
        let size = attachment.size.try_into().unwrap_or(0);
        let range = within(&range, size);
        if !range.is_empty() {
            Box::pin(endpoint.get(range, size, output)).await?;
        }
        Ok(attachment)
    }

    async fn send_content<'a>(
        &'a self,
        endpoint: &Endpoint<'a>,
        upload: &TimAttachment,
        offset: u64,
        content: impl AsyncRead + Unpin,
    ) -> Result<(), TransferError> {
        let size = upload.size.try_into().unwrap_or(0);
        match upload.resumable {
            Some(true) => Box::pin(self.send_pieces(endpoint, offset.min(size), size, content)).await,
            _ => Box::pin(endpoint.stream(endpoint.request(Method::PUT), 0, size, content))
                .await
                .map(drop),
        }
    }

    async fn send_pieces<'a>(
        &'a self,
        first: &Endpoint<'a>,
        offset: u64,
        size: u64,
        mut content: impl AsyncRead + Unpin,
    ) -> Result<(), TransferError> {
        let mut endpoint = first.clone();
        let mut upload = Upload::new();
        let host = self.host();
        upload.advance(offset);
        loop {
            let start = upload.offset;
            let piece = read_piece(&mut content, (size - start).min(PIECE_BYTES), size).await?;
            loop {
                let sent = upload.send(&endpoint, start, &piece).await;
                let Err(error) = sent else { break };
                let is_first = endpoint.address == first.address;
                upload.failures += 1;
                // Another address may belong to another data centre, which does not know the upload.
                if upload.failures == ATTEMPTS_MAX || (is_first && !error.may_resume()) {
                    return Err(error);
                }
                sleep(backoff(upload.failures)).await;
                let current = self.address().filter(|_| is_first && self.host() == host);
                (endpoint.server, endpoint.address) =
                    current.unwrap_or_else(|| (Arc::clone(&first.server), first.address.clone()));
            }
            if upload.offset == size {
                return Ok(());
            }
        }
    }

    async fn access(&self, request: TimRequest) -> Result<(TimAttachment, Endpoint<'_>), TransferError> {
        let attachment = self.call(request).await?.attachment;
        let attachment = attachment.ok_or_else(|| interrupted("the response has no attachment"))?;
        let endpoint = self.endpoint(&attachment)?;
        Ok((attachment, endpoint))
    }

    fn endpoint(&self, attachment: &TimAttachment) -> Result<Endpoint<'_>, TransferError> {
        // The path is valid only in the data centre that issued it.
        let (server, address) = self.address().ok_or(RequestError::Disconnected)?;
        Ok(Endpoint {
            server,
            address,
            path: attachment.path.clone(),
            progress: &drop,
        })
    }
}

/// The state of a resumable upload.
struct Upload {
    offset: u64,
    /// The highest offset so far. The server's falls if it loses a part.
    furthest: u64,
    /// Failures since `furthest` last rose.
    failures: u32,
    request_bytes: usize,
    /// Whether the last `PATCH` has failed.
    is_offset_stale: bool,
    /// Whether it has failed without a response.
    is_unanswered: bool,
}

impl Upload {
    fn new() -> Self {
        Self {
            offset: 0,
            furthest: 0,
            failures: 0,
            request_bytes: usize::MAX,
            is_offset_stale: false,
            is_unanswered: false,
        }
    }

    fn advance(&mut self, offset: u64) {
        if offset > self.furthest {
            self.furthest = offset;
            self.failures = 0;
        }
        self.offset = offset;
    }

    fn shrink(&mut self) {
        self.request_bytes = (self.request_bytes / 2).clamp(SHRUNK_BYTES_MIN, SHRUNK_BYTES_MAX);
    }

    /// Sends what the server lacks of the piece that begins at `start`.
    async fn send(&mut self, endpoint: &Endpoint<'_>, start: u64, piece: &[u8]) -> Result<(), TransferError> {
        loop {
            if self.is_offset_stale {
                let found = endpoint.offset().await?;
                // A proxy's 413 is lost if it closes the connection at once.
                if std::mem::take(&mut self.is_unanswered) && found == self.offset {
                    self.shrink();
                }
                self.advance(found);
            }
            let kept = self.offset.checked_sub(start);
            let rest = kept.and_then(|kept| piece.get(kept as usize..));
            let rest = rest.ok_or_else(|| interrupted("the server has lost confirmed content"))?;
            let length = rest.len().min(self.request_bytes);
            let sent = endpoint.patch(self.offset, &rest[..length]).await;
            self.is_offset_stale = sent.is_err();
            self.is_unanswered = matches!(sent, Err(TransferError::Interrupted(_)));
            match sent {
                Ok(()) => self.advance(self.offset + length as u64),
                Err(TransferError::Rejected { status: 413, .. }) if self.request_bytes > SHRUNK_BYTES_MIN => {
                    self.shrink();
                    continue;
                }
                Err(error) => return Err(error),
            }
            if length == rest.len() {
                return Ok(());
            }
        }
    }
}

/// Returns the pause after one or more failures.
fn backoff(failures: u32) -> Duration {
    backoff::delay(BACKOFF_MIN, BACKOFF_MAX, failures - 1, NO_JITTER)
}

/// Cuts a file name to the server's limit, between two characters.
#[must_use]
pub fn shorten_name(name: &str) -> String {
    let is_extension = |dot: &usize| name[dot + 1..].chars().count() <= EXTENSION_CHARACTERS_MAX;
    let (stem, extension) = name.split_at(name.rfind('.').filter(is_extension).unwrap_or(name.len()));
    let kept = stem.floor_char_boundary(NAME_BYTES_MAX - extension.len());
    [&stem[..kept], extension].concat()
}

/// Reads the next `length` bytes of a file of `size` bytes.
async fn read_piece(content: impl AsyncRead + Unpin, length: u64, size: u64) -> io::Result<Vec<u8>> {
    let mut piece = Vec::with_capacity(length as usize);
    if (content.take(length).read_to_end(&mut piece).await? as u64) < length {
        let text = format!("the content is shorter than the declared {size} bytes");
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
    }
    Ok(piece)
}

fn upload_offset(response: &Response<Incoming>) -> Result<u64, TransferError> {
    let offset = response.headers().get(UPLOAD_OFFSET);
    let offset = offset.and_then(|value| value.to_str().ok()?.parse().ok());
    offset.ok_or_else(|| interrupted("the response has no Upload-Offset"))
}

fn upload_request(chat: &Chat, name: &str, media_type: &str, size: u64) -> TimRequest {
    TimRequest {
        name: Some(shorten_name(name)),
        media_type: Some(media_type.to_owned()),
        size: Some(size.try_into().unwrap_or(i64::MAX)),
        ..chat.request(op::UPLOAD)
    }
}

fn download_request(chat: &Chat, mid: i64) -> TimRequest {
    TimRequest {
        mid: Some(mid),
        ..chat.request(op::DOWNLOAD)
    }
}

fn within(range: &impl RangeBounds<u64>, size: u64) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => size,
    };
    start..end.min(size)
}

/// The signed path of one attachment.
#[derive(Clone)]
struct Endpoint<'a> {
    server: Arc<Server>,
    address: Address,
    /// Without the address's prefix.
    path: String,
    progress: &'a (dyn Fn(u64) + Sync),
}

/// A successful response, and the task that drives its connection until it is dropped.
type Exchange = (Response<Incoming>, JoinSet<hyper::Result<()>>);

impl Endpoint<'_> {
    fn full_path(&self) -> String {
        format!("{}/{}", self.address.prefix(), self.path.trim_start_matches('/'))
    }

    fn request(&self, method: Method) -> Builder {
        http::builder(&self.server, &self.address, method, &self.full_path())
    }

    fn tus_request(&self, method: Method) -> Builder {
        self.request(method).header("tus-resumable", "1.0.0")
    }

    /// Returns how much of an upload the server has.
    async fn offset(&self) -> Result<u64, TransferError> {
        upload_offset(&self.fetch(self.tus_request(Method::HEAD)).await?.0)
    }

    #[tim_macros::boxed]
    async fn patch(&self, offset: u64, content: &[u8]) -> Result<(), TransferError> {
        let request = self.tus_request(Method::PATCH);
        let length = content.len() as u64;
        let request = request
            .header(CONTENT_TYPE, "application/offset+octet-stream")
            .header(UPLOAD_OFFSET, offset);
        let (response, _) = self.stream(request, offset, length, content).await?;
        if upload_offset(&response)? == offset + length {
            Ok(())
        } else {
            Err(interrupted("the server kept only a part of the request"))
        }
    }

    /// Sends a request with a body of `size` bytes, which start at `offset` of the file.
    async fn stream(
        &self,
        request: Builder,
        offset: u64,
        size: u64,
        mut content: impl AsyncRead + Unpin,
    ) -> Result<Exchange, TransferError> {
        let limit = self.server.answer_timeout;
        let (mut chunks, body) = mpsc::channel::<Result<Frame<Bytes>, Infallible>>(1);
        let request = request.header(CONTENT_LENGTH, size);
        // Ends only with an error. Otherwise the response ends the upload.
        let feed = async {
            let mut remaining = size;
            while remaining > 0 {
                let length = remaining.min(CHUNK_BYTES);
                let chunk = read_piece(&mut content, length, size).await?;
                remaining -= length;
                let sent = timeout(limit, chunks.send(Ok(Frame::data(chunk.into())))).await;
                if sent.map_err(|_| stalled(limit))?.is_err() {
                    break;
                }
                (self.progress)(offset + size - remaining);
            }
            chunks.close_channel();
            sleep(limit).await;
            Err(stalled(limit))
        };
        tokio::select! {
            response = self.send(request, StreamBody::new(body)) => response,
            failure = feed => failure,
        }
    }

    async fn get(
        &self,
        range: Range<u64>,
        size: u64,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result<(), TransferError> {
        let mut rest = range.clone();
        let mut failures = 0;
        loop {
            let before = rest.start;
            let received = self.receive(&mut rest, size, &mut output).await;
            let flushed = output.flush().await;
            let Err(error) = received else { return Ok(flushed?) };
            failures = if rest.start > before { 0 } else { failures + 1 };
            if rest == range || !error.may_resume() || failures == ATTEMPTS_MAX {
                return Err(error);
            }
            flushed?;
            if failures > 0 {
                sleep(backoff(failures)).await;
            }
        }
    }

    /// Requests `rest` once, and removes from it what has been written to `output`.
    async fn receive(
        &self,
        rest: &mut Range<u64>,
        size: u64,
        mut output: impl AsyncWrite + Unpin,
    ) -> Result<(), TransferError> {
        let limit = self.server.answer_timeout;
        let is_partial = rest.end - rest.start < size;
        let mut request = self.request(Method::GET);
        if is_partial {
            request = request.header(RANGE, format!("bytes={}-{}", rest.start, rest.end - 1));
        }
        let (mut response, _connection) = self.fetch(request).await?;
        if is_partial && response.status() != StatusCode::PARTIAL_CONTENT {
            return Err(interrupted("the server or a proxy ignored the range"));
        }
        while rest.start < rest.end {
            let frame = timeout(limit, response.frame())
                .await
                .map_err(|_| stalled(limit))?;
            let frame = frame.ok_or_else(|| interrupted("the response ended early"))?;
            let chunk = frame.map_err(broken)?.into_data().unwrap_or_default();
            if chunk.len() as u64 > rest.end - rest.start {
                return Err(interrupted("the response is longer than the range"));
            }
            output.write_all(&chunk).await?;
            rest.start += chunk.len() as u64;
        }
        Ok(())
    }

    /// Sends a request without a body.
    #[tim_macros::boxed]
    async fn fetch(&self, request: Builder) -> Result<Exchange, TransferError> {
        let limit = self.server.answer_timeout;
        let sent = timeout(limit, self.send(request, Empty::<Bytes>::new())).await;
        sent.map_err(|_| stalled(limit))?
    }

    async fn send<B>(&self, request: Builder, body: B) -> Result<Exchange, TransferError>
    where
        B: Body<Data = Bytes, Error = Infallible> + Send + Unpin + 'static,
    {
        let request = request.body(body).map_err(broken)?;
        let transport = TokioIo::new(http::open(&self.server, &self.address).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(transport)
            .await
            .map_err(broken)?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        let response = sender.send_request(request).await.map_err(broken)?;
        if response.status().is_success() {
            return Ok((response, task));
        }
        let status = response.status().as_u16();
        let info = error_text(response.into_body()).await;
        let unexplained = match status {
            413 => "raise the proxy's limit on request bodies",
            _ => "no reason given",
        };
        Err(TransferError::Rejected {
            status,
            info: info.unwrap_or_else(|| unexplained.to_owned()),
        })
    }
}

async fn error_text(body: Incoming) -> Option<String> {
    let body = Limited::new(body, ERROR_BYTES_MAX)
        .collect()
        .await
        .ok()?
        .to_bytes();
    let error: serde_json::Value = serde_json::from_slice(&body).ok()?;
    Some(format!(
        "{} {}",
        error["code"].as_str()?,
        error["message"].as_str()?
    ))
}

#[cfg(test)]
mod tests {
    use super::shorten_name;

    #[test]
    fn a_long_name_is_cut_between_characters_and_keeps_its_extension() {
        for name in ["", ".profile", "a.tar.gz", &"a".repeat(255)] {
            assert_eq!(shorten_name(name), name);
        }
        assert_eq!(
            shorten_name(&("文".repeat(90) + ".pdf")),
            "文".repeat(83) + ".pdf"
        );
        assert_eq!(
            shorten_name(&format!("a.{}", "😀".repeat(90))),
            format!("a.{}", "😀".repeat(63))
        );
    }
}
