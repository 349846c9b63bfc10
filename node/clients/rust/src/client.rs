//! The application's handle to a client.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, ready};
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use rand::Rng as _;
use tim_wire::frame::{client_frame, empty_client_frame};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Encoding, TimMessage, TimNodes, TimPresence, TimReq, WireStruct};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use crate::connection::LoginKeys;
use crate::driver::{self, DISCONNECTED, Order};
use crate::login::{Login, PARTNER};
use crate::session::Outgoing;
use crate::{
    Address, Confirmation, ConnectError, Events, Options, RequestError, SendError, Sent, Server, route,
    telemetry,
};

/// `TimReq.rtype` for the history of a direct conversation.
const HISTORY_OF_ACCOUNT: i32 = 1;

type Outcome = oneshot::Receiver<Result<Sent, SendError>>;

/// A logged-in client. It is cheap to clone, and closes its connection when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Client {
    orders: mpsc::Sender<Order>,
    in_flight: Arc<Semaphore>,
    /// The index of the address in use, or [`DISCONNECTED`].
    connected: Arc<AtomicUsize>,
    /// The data centre's name for each address, where known.
    data_centers: Arc<[Option<String>]>,
    server: Arc<Server>,
    pub(crate) login: Login,
    node: Arc<str>,
    pub(crate) rewind_epochs: watch::Receiver<i64>,
    pub(crate) encoding: Encoding,
    sent_frame_bytes_max: usize,
}

impl Client {
    /// Logs in at the first address that accepts, and returns the client and its events.
    ///
    /// # Errors
    /// The error of the last address. A permanent login refusal is returned at once.
    pub async fn connect(options: Options) -> Result<(Self, Events), ConnectError> {
        Self::start(options, Login::default()).await
    }

    #[tim_macros::boxed]
    pub(crate) async fn start(options: Options, login: Login) -> Result<(Self, Events), ConnectError> {
        let server = Arc::new(options.server.clone());
        let limits = options.limits;
        let encoding = options.encoding;
        let (orders, order_queue) = mpsc::channel(limits.commands_max.max(1));
        let (event_queue, events) = mpsc::channel(limits.events_max.max(1));
        let connected = Arc::new(AtomicUsize::new(DISCONNECTED));
        let (node, rewind_epochs) = driver::start(
            options,
            login.clone(),
            order_queue,
            event_queue,
            connected.clone(),
        )
        .await?;
        let client = Self {
            orders,
            in_flight: Arc::new(Semaphore::new(
                limits.in_flight_max.clamp(1, Semaphore::MAX_PERMITS),
            )),
            connected,
            data_centers: Arc::default(),
            server,
            login,
            node: node.into(),
            rewind_epochs,
            encoding,
            sent_frame_bytes_max: limits.sent_frame_bytes_max,
        };
        Ok((client, Events { queue: events }))
    }

    /// Like [`Self::connect`], but fails over to the server's other data centres, in the order of
    /// [`route`](crate::route()).
    ///
    /// The list is fetched once, and a server that has none is used as by [`Self::connect`]. Login tokens are
    /// valid in one data centre only, so use a password or a JWT.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_with_failover(options: Options) -> Result<(Self, Events), ConnectError> {
        Self::start_with_failover(options, None).await
    }

    #[tim_macros::boxed]
    pub(crate) async fn start_with_failover(
        mut options: Options,
        keys: LoginKeys,
    ) -> Result<(Self, Events), ConnectError> {
        let name = options.credentials.auth().name.unwrap_or_default();
        let listed = route(&options.server, &name).await;
        let data_centers = route::extend(&mut options.server, listed.unwrap_or_default()).into();
        let (client, events) = Self::start(options, Login::new(keys)).await?;
        Ok((
            Self {
                data_centers,
                ..client
            },
            events,
        ))
    }

    /// The data centre of the current connection, if [`Self::connect_with_failover`] has found its address in
    /// the route.
    #[must_use]
    pub fn data_center(&self) -> Option<&str> {
        self.data_centers
            .get(self.connected.load(Ordering::Relaxed))?
            .as_deref()
    }

    /// The server and address of the current connection.
    pub(crate) fn address(&self) -> Option<(Arc<Server>, Address)> {
        let index = self.connected.load(Ordering::Relaxed);
        let (server, index) = match index {
            PARTNER => (self.login.partner_server()?, 0),
            _ => (Arc::clone(&self.server), index),
        };
        let address = server.addresses.get(index)?.clone();
        Some((server, address))
    }

    /// The server of each host.
    pub(crate) fn servers(&self) -> Vec<Server> {
        let mut servers = vec![Server::clone(&self.server)];
        servers.extend(self.login.partner_server().map(Arc::unwrap_or_clone));
        servers
    }

    /// The host of the current connection: 1 for an address's partner, and otherwise 0.
    pub(crate) fn host(&self) -> Option<usize> {
        let index = self.connected.load(Ordering::Relaxed);
        (index != DISCONNECTED).then_some(usize::from(index == PARTNER))
    }

    /// Returns the logged-in account's ID.
    #[must_use]
    pub fn node(&self) -> &str {
        &self.node
    }

    /// Returns the server's rewind epoch, which changes when the server may have lost data. Compare it only
    /// for equality.
    ///
    /// Save it with anything that holds a `mid`, to notice a [rewind](crate::messenger::Update::Rewind)
    /// between two runs. It is 0 without [`Self::connect_messenger`].
    #[must_use]
    pub fn rewind_epoch(&self) -> i64 {
        *self.rewind_epochs.borrow()
    }

    /// Returns whether the client is currently connected.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Relaxed) != DISCONNECTED
    }

    /// Returns whether the client has closed because another device or an administrator has removed this
    /// named device. Erase the account's data on it. An address's standby is not trusted with that.
    #[must_use]
    pub fn was_removed(&self) -> bool {
        self.login.was_removed()
    }

    /// Sends a message and waits for its echo, across reconnects.
    ///
    /// # Errors
    /// See [`SendError::advice`].
    pub async fn send_message(&self, message: TimMessage) -> Result<Sent, SendError> {
        match self.courier() {
            Some(courier) => Ok(courier.send(message).await?.0),
            None => self.submit(message).await?.await,
        }
    }

    /// Like [`Self::send_message`], and also returns the echo. It has the stored content, which a send hook
    /// may have replaced.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn send_for_echo(&self, message: TimMessage) -> Result<(Sent, TimMessage), SendError> {
        match self.courier() {
            Some(courier) => courier.send(message).await,
            None => self.send_directly(message).await,
        }
    }

    /// Bypasses an address's outbox.
    pub(crate) async fn send_directly(&self, message: TimMessage) -> Result<(Sent, TimMessage), SendError> {
        let (mut outgoing, outcome) = self.outgoing(message)?;
        let (sender, echo) = oneshot::channel();
        outgoing.echo = Some(sender);
        let sent = self.enqueue(outgoing, outcome).await?.await?;
        Ok((sent, echo.await.map_err(|_| SendError::Closed)?))
    }

    /// Sends a text to an account and waits for its echo.
    ///
    /// # Errors
    /// As [`Self::send_message`].
    pub async fn send_text(&self, to: &str, text: &str) -> Result<Sent, SendError> {
        let data_string = Some(text.to_owned());
        self.send_message(TimMessage {
            data_string,
            ..TimMessage::direct(to, operation::NORMAL)
        })
        .await
    }

    /// Queues a message, and returns a receipt that resolves to its outcome, so that several can be in
    /// flight. Messages are sent in the order of these calls. A message without an ID gets one.
    /// An address's [outbox](crate::encryption::Encryption::waiting_writes) does not keep it.
    ///
    /// # Errors
    /// The message is too large or the client is closed. Nothing was sent.
    pub async fn submit(&self, message: TimMessage) -> Result<Receipt, SendError> {
        let (outgoing, outcome) = self.outgoing(message)?;
        self.enqueue(outgoing, outcome).await
    }

    fn outgoing(&self, mut message: TimMessage) -> Result<(Outgoing, Outcome), SendError> {
        let id = *message.id.get_or_insert_with(new_message_id);
        let command = match message.od_type {
            operation::REVOKE => Command::RevokeMessage,
            operation::BURN => Command::BurnMessage,
            _ => Command::Message,
        };
        let span = telemetry::send(&message);
        let frame = self.frame(command, &message)?;
        let (receipt, outcome) = oneshot::channel();
        let outgoing = Outgoing {
            id,
            tim_type: command.tim_type(),
            frame,
            receipt,
            echo: None,
            span,
        };
        Ok((outgoing, outcome))
    }

    async fn enqueue(&self, outgoing: Outgoing, outcome: Outcome) -> Result<Receipt, SendError> {
        let id = outgoing.id;
        let permit = self
            .in_flight
            .clone()
            .acquire_owned()
            .await
            .map_err(|_| SendError::Closed)?;
        self.orders
            .send(Order::Send(outgoing))
            .await
            .map_err(|_| SendError::Closed)?;
        Ok(Receipt {
            id,
            outcome,
            _permit: permit,
        })
    }

    /// Sends transient data to an account's online sessions. It gets no echo and is never resent.
    ///
    /// # Errors
    /// There is no connection. A rejection arrives as an [`crate::Event::Ack`].
    pub async fn send_stream(&self, to: &str, data: Bytes) -> Result<(), SendError> {
        let message = TimMessage {
            // Identifies the message in a rejection, so that no other message is failed for it.
            id: Some(new_message_id()),
            data_binary: Some(data),
            ..TimMessage::direct(to, operation::STREAM)
        };
        let _entered = telemetry::send(&message);
        self.send_frame(self.frame(Command::Message, &message)?).await
    }

    /// Sends or accepts a friend request. The other account gets a notice, and so does this one once both
    /// have requested.
    ///
    /// # Errors
    /// There is no connection. A rejection arrives as an [`crate::Event::Ack`].
    pub async fn add_friend(&self, node: &str, greeting: &str) -> Result<(), SendError> {
        self.send_business(TimReq {
            rtype: Some(business::ADD_ROSTER),
            node: Some(node.to_owned()),
            req_str: Some(greeting.to_owned()),
            ..TimReq::default()
        })
        .await
    }

    /// Requests the friend list, which arrives as an [`crate::Event::Nodes`]. An empty list gets no response.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_roster(&self) -> Result<(), SendError> {
        self.send_business(TimReq {
            rtype: Some(business::ROSTER),
            ..TimReq::default()
        })
        .await
    }

    /// Sends a roster or room operation.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn send_business(&self, request: TimReq) -> Result<(), SendError> {
        match self.courier() {
            Some(courier) => courier.send_business(request).await,
            None => self.send_frame(self.frame(Command::Business, &request)?).await,
        }
    }

    /// Queries or changes profiles and rooms.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn send_nodes(&self, nodes: &TimNodes) -> Result<(), SendError> {
        match self.courier() {
            Some(courier) => courier.send_nodes(nodes).await,
            None => self.send_frame(self.frame(Command::Nodes, nodes)?).await,
        }
    }

    /// Sends a presence to the accounts that it names, or to all friends if it names none.
    ///
    /// # Errors
    /// There is no connection.
    pub async fn send_presence(&self, presence: &TimPresence) -> Result<(), SendError> {
        let named = presence.to_tid.is_some() || presence.to_list.is_some();
        let command = if named {
            Command::Presence
        } else {
            Command::BroadcastPresence
        };
        self.send_frame(self.frame(command, presence)?).await
    }

    /// Requests the offline messages. They arrive as [`crate::Event::OfflineBatch`]es, followed by an
    /// [`crate::Event::OfflineEnd`].
    ///
    /// # Errors
    /// There is no connection.
    pub async fn request_offline(&self) -> Result<(), SendError> {
        self.send_frame(empty_client_frame(Command::OfflineMessages, self.encoding))
            .await
    }

    /// Returns the messages with an account up to number `mid`, or the latest without it, newest first. A
    /// page of large messages may be shorter than requested. The history has ended when a page holds nothing
    /// but `mid` itself.
    ///
    /// # Errors
    /// See [`RequestError`].
    pub async fn history(
        &self,
        node: &str,
        mid: Option<i64>,
        limit: u32,
    ) -> Result<Vec<TimMessage>, RequestError> {
        self.pull(HISTORY_OF_ACCOUNT, node, mid, limit).await
    }

    /// Requests a page of history. `rtype` selects the kind of conversation.
    pub(crate) async fn pull(
        &self,
        rtype: i32,
        node: &str,
        mid: Option<i64>,
        limit: u32,
    ) -> Result<Vec<TimMessage>, RequestError> {
        let request = TimReq {
            rtype: Some(rtype),
            node: Some(node.to_owned()),
            req_int: Some(mid.unwrap_or(0)),
            req_int2: Some(i64::from(limit)),
            ..TimReq::default()
        };
        let (waiting, answer) = oneshot::channel();
        let order = Order::History { request, waiting };
        self.order(order).await?;
        answer.await.unwrap_or(Err(RequestError::Closed))
    }

    /// Confirms a delivery. Use it with [`Confirm::ByApplication`](crate::Confirm::ByApplication).
    pub async fn confirm(&self, confirmation: Confirmation) {
        // A closed client has nothing to confirm.
        let _ = self.orders.send(Order::Confirm(confirmation)).await;
    }

    /// Sends a raw frame, for commands that have no method here.
    ///
    /// # Errors
    /// There is no connection, or the frame is too large.
    pub async fn send_frame(&self, frame: Bytes) -> Result<(), SendError> {
        let frame = self.checked(frame)?;
        if !self.is_connected() {
            return Err(if self.orders.is_closed() {
                SendError::Closed
            } else {
                SendError::Disconnected
            });
        }
        self.orders
            .send(Order::Frame(frame))
            .await
            .map_err(|_| SendError::Closed)
    }

    /// Closes the connection gracefully. Messages without an outcome fail with [`SendError::Closed`].
    pub async fn close(self) {
        let (done, closed) = oneshot::channel();
        if self.orders.send(Order::Close(done)).await.is_ok() {
            // Completes when the driver replies or ends.
            let _ = closed.await;
        }
    }

    /// Queues a command for the driver task.
    pub(crate) async fn order(&self, order: Order) -> Result<(), RequestError> {
        self.orders.send(order).await.map_err(|_| RequestError::Closed)
    }

    /// Like [`Self::order`], but drops the command if the queue is full.
    pub(crate) fn try_order(&self, order: Order) {
        drop(self.orders.try_send(order));
    }

    pub(crate) fn frame(&self, command: Command, payload: &impl WireStruct) -> Result<Bytes, SendError> {
        self.checked(client_frame(
            command,
            self.encoding,
            &payload.encode_payload(self.encoding),
        ))
    }

    pub(crate) fn checked(&self, frame: Bytes) -> Result<Bytes, SendError> {
        let length = frame.len();
        let limit = self.sent_frame_bytes_max;
        if length > limit {
            Err(SendError::TooLarge { length, limit })
        } else {
            Ok(frame)
        }
    }
}

/// Returns an ID for a message that the application may send again.
///
/// It is positive, because some servers treat other numbers as absent.
///
/// IDs count up from the time of the first one, with random bits below the milliseconds, so that the server's
/// index on them is written at one place.
#[must_use]
pub fn new_message_id() -> i64 {
    const CHANCE_BITS: u32 = 21;
    static NEXT: LazyLock<AtomicI64> = LazyLock::new(|| {
        let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let milliseconds = i64::try_from(since_1970.as_millis()).unwrap_or(0);
        let chance = rand::rng().random_range(1..1 << CHANCE_BITS);
        AtomicI64::new((milliseconds << CHANCE_BITS) & i64::MAX | chance)
    });
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Resolves to the outcome of a message. Dropping it does not cancel the message.
#[derive(Debug)]
pub struct Receipt {
    id: i64,
    outcome: Outcome,
    /// The message's in-flight permit, released with the receipt.
    _permit: OwnedSemaphorePermit,
}

impl Receipt {
    /// Returns the message's ID.
    #[must_use]
    pub const fn id(&self) -> i64 {
        self.id
    }
}

impl Future for Receipt {
    type Output = Result<Sent, SendError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Poll::Ready(ready!(Pin::new(&mut self.outcome).poll(context)).unwrap_or(Err(SendError::Closed)))
    }
}
