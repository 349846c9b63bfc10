//! One connection without a login, for mailbox requests.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt as _, StreamExt as _};
use tim_wire::extension::mailbox::{TimMailbox, TimMailboxInfo};
use tim_wire::extension::{self, TimRequest, TimResponse, op};
use tim_wire::frame::empty_client_frame;
use tim_wire::{Command, Encoding, ServerFrame, WireStruct as _};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, interval_at, timeout, timeout_at};
use tokio_tungstenite::tungstenite::Message;

use crate::connection::{Socket, message_bytes, upgrade};
use crate::{Address, ConnectError, Credentials, Options, Rejection, RequestError, Server};

/// Twice the largest page that a node sends.
const FRAME_BYTES_MAX: usize = 1 << 20;
/// Requests that wait for the socket.
const QUEUE_MAX: usize = 256;
/// A connection that receives nothing for this long is closed. It is more than two ping intervals.
const SILENCE_MAX: Duration = Duration::from_secs(40);

type Pending = std::sync::Mutex<HashMap<i64, oneshot::Sender<TimResponse>>>;

/// A connection that carries no account, device or trace context. It does not reconnect, and closes with its
/// last clone.
///
/// [`PrivateContacts`](super::PrivateContacts) manages these. Use one directly only to send mailbox requests
/// of your own.
#[derive(Debug, Clone)]
pub struct MailboxConnection {
    requests: mpsc::Sender<(TimRequest, oneshot::Sender<TimResponse>)>,
    info: TimMailboxInfo,
    response_timeout: Duration,
}

impl MailboxConnection {
    /// Connects to `address` with the trust and timeouts of `server`. `on_page` gets the events of
    /// subscriptions, in order.
    ///
    /// # Errors
    /// The node is unreachable, or serves no mailboxes.
    pub async fn open(
        server: &Server,
        address: &Address,
        on_page: impl FnMut(TimMailbox) + Send + 'static,
    ) -> Result<Self, ConnectError> {
        let anonymous = Server {
            traceparent: None,
            ..server.clone()
        };
        let mut options = Options::new(anonymous, Credentials::none());
        options.limits.frame_bytes_max = FRAME_BYTES_MAX;
        let opening = async {
            let mut socket = upgrade(&options, address).await?;
            let info = request_info(&mut socket).await;
            let info = info.map_err(|reason| ConnectError::Handshake {
                address: address.clone(),
                reason,
            })?;
            Ok((socket, info))
        };
        let limit = server.connect_timeout;
        let timed_out = |_| ConnectError::Timeout {
            address: address.clone(),
            step: "mailbox connection",
            limit,
        };
        let opened: Result<_, ConnectError> = timeout(limit, Box::pin(opening)).await.map_err(timed_out)?;
        let (socket, info) = opened?;
        let (requests, queue) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(async move {
            let (sink, stream) = socket.split();
            let pending = Pending::default();
            tokio::select! {
                _ = write(sink, queue, &pending) => {}
                _ = read(stream, &pending, on_page) => {}
            }
        });
        Ok(Self {
            requests,
            info,
            response_timeout: server.answer_timeout,
        })
    }

    /// Tries each address once, starting at a random one. That spreads the clients, and gets past one that
    /// does not respond.
    pub(super) async fn open_any(
        mut server: Server,
        on_page: impl FnMut(TimMailbox) + Clone + Send + 'static,
    ) -> Result<Self, ConnectError> {
        let first = rand::random_range(0..server.addresses.len().max(1));
        server.addresses.rotate_left(first);
        let mut last = ConnectError::NoAddress;
        for address in &server.addresses {
            let on_page = on_page.clone();
            match Self::open(&server, address, on_page).await {
                Ok(connection) => return Ok(connection),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// The nonce that signatures on this connection cover, and the node's limits.
    #[must_use]
    pub const fn info(&self) -> &TimMailboxInfo {
        &self.info
    }

    /// Whether the connection has ended, and with it its subscriptions.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.requests.is_closed()
    }

    /// Sends a request under a new `id`, and returns its response.
    ///
    /// # Errors
    /// A response with an `error` is [`RequestError::Rejected`].
    pub async fn call(&self, request: TimRequest) -> Result<TimResponse, RequestError> {
        self.submit(request).await?.await
    }

    /// Queues a request, and returns its future response. Requests are sent in the order of these calls.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn submit(
        &self,
        request: TimRequest,
    ) -> Result<impl Future<Output = Result<TimResponse, RequestError>> + use<>, RequestError> {
        let deadline = Instant::now() + self.response_timeout;
        let (waiting, response) = oneshot::channel();
        let queued = timeout_at(deadline, self.requests.reserve()).await;
        let permit = queued.map_err(|_| RequestError::Timeout)?;
        (permit.map_err(|_| RequestError::Disconnected)?).send((request, waiting));
        Ok(async move {
            match timeout_at(deadline, response).await {
                Ok(Ok(mut response)) => match response.error.take() {
                    Some(error) => Err(RequestError::Rejected(Rejection::of_error(error))),
                    None => Ok(response),
                },
                Ok(Err(_)) => Err(RequestError::Disconnected),
                Err(_) => Err(RequestError::Timeout),
            }
        })
    }
}

fn frame(id: i64, request: TimRequest) -> Message {
    let payload = TimRequest { id, ..request }.encode_payload(Encoding::Thrift);
    Message::Binary([&[extension::COMMAND], &payload[..]].concat().into())
}

/// Returns `None` for any frame but a valid one of command 98.
fn parse(bytes: Bytes) -> Option<TimResponse> {
    let frame = ServerFrame::parse(bytes).ok()?;
    let payload = (frame.number == extension::COMMAND).then_some(frame.payload)?;
    TimResponse::decode_payload(&payload, Encoding::Thrift).ok()
}

async fn request_info(socket: &mut Socket) -> Result<TimMailboxInfo, String> {
    let request = TimRequest {
        op: op::MAILBOX_INFO.to_owned(),
        ..TimRequest::default()
    };
    let sent = socket.send(frame(1, request)).await;
    sent.map_err(|error| error.to_string())?;
    while let Some(Ok(message)) = socket.next().await {
        match message_bytes(message).and_then(parse) {
            Some(TimResponse {
                error: Some(error), ..
            }) => return Err(Rejection::of_error(error).to_string()),
            Some(TimResponse {
                mailbox_info: Some(info),
                ..
            }) => return Ok(info),
            _ => {}
        }
    }
    Err("the server closed the connection; it may not support private contacts".to_owned())
}

/// Numbers the requests per connection, because the IDs of [`new_message_id`](crate::new_message_id) would
/// link it to a login.
async fn write(
    mut sink: SplitSink<Socket, Message>,
    mut queue: mpsc::Receiver<(TimRequest, oneshot::Sender<TimResponse>)>,
    pending: &Pending,
) -> Option<()> {
    let mut pings = interval_at(Instant::now() + Options::PING_INTERVAL, Options::PING_INTERVAL);
    let mut last_id = 1;
    let mut batch = Vec::new();
    loop {
        tokio::select! {
            count = queue.recv_many(&mut batch, QUEUE_MAX) => if count == 0 {
                return timeout(SILENCE_MAX, sink.close()).await.ok()?.ok();
            },
            _ = pings.tick() => {
                pending.lock().ok()?.retain(|_, waiting| !waiting.is_closed());
                let ping = empty_client_frame(Command::Ping, Encoding::Thrift);
                sink.feed(Message::Binary(ping)).await.ok()?;
            }
        }
        for (request, waiting) in batch.drain(..) {
            last_id += 1;
            pending.lock().ok()?.insert(last_id, waiting);
            sink.feed(frame(last_id, request)).await.ok()?;
        }
        sink.flush().await.ok()?;
    }
}

async fn read(
    mut stream: SplitStream<Socket>,
    pending: &Pending,
    mut on_page: impl FnMut(TimMailbox),
) -> Option<()> {
    loop {
        let message = timeout(SILENCE_MAX, stream.next()).await.ok()??.ok()?;
        let Some(response) = message_bytes(message).and_then(parse) else {
            continue;
        };
        match response.id {
            Some(id) => {
                if let Some(waiting) = pending.lock().ok()?.remove(&id) {
                    // The caller may have stopped waiting.
                    let _ = waiting.send(response);
                }
            }
            None => response.mailbox.into_iter().for_each(&mut on_page),
        }
    }
}
