//! A client's only task. It owns the socket and the clock, and drives the session state machine.

mod serve;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tim_wire::extension::TimResponse;
use tim_wire::{TimAck, TimMessage, TimReq};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use self::serve::Ended;
use crate::backoff::{Attempt, Backoff, after_refusal};
use crate::connection::{LoggedIn, Socket};
use crate::login::Login;
use crate::session::{Outgoing, Session, Waiting};
use crate::{CloseReason, Confirmation, ConnectError, Event, Options, RequestError};

/// Stands in for the index of the address in use while there is no connection.
pub(crate) const DISCONNECTED: usize = usize::MAX;

/// A command from the client's handle.
#[derive(Debug)]
pub(crate) enum Order {
    /// Send a message, and keep it until its outcome.
    Send(Outgoing),
    /// Send a frame once, without resending it.
    Frame(Bytes),
    /// Request history.
    History {
        request: TimReq,
        waiting: Waiting<Vec<TimMessage>>,
    },
    /// Run an operation on a virtual room.
    VirtualRoom {
        request: TimReq,
        waiting: Waiting<TimAck>,
    },
    /// Send a request of command 98.
    Call {
        id: i64,
        frame: Bytes,
        waiting: Waiting<TimResponse>,
    },
    /// Set a flag when a reader stops the streamed message with this ID on the current connection.
    WatchStop {
        id: i64,
        is_stopped: watch::Sender<bool>,
    },
    /// Send this request of command 98 after each rewind, in place of the previous one.
    KeepPush { id: i64, frame: Bytes },
    /// Confirm a delivery.
    Confirm(Confirmation),
    /// See [`Session::report_duplicates`].
    ReportDuplicates,
    /// Close the client.
    Close(oneshot::Sender<()>),
}

/// Logs in, starts the task, and returns the account ID and the rewind epoch.
pub(crate) async fn start(
    options: Options,
    login: Login,
    orders: mpsc::Receiver<Order>,
    events: mpsc::Sender<Event>,
    connected: Arc<AtomicUsize>,
) -> Result<(String, watch::Receiver<i64>), ConnectError> {
    let mut last_error = ConnectError::NoAddress;
    for address in 0..options.server.addresses.len() {
        match login.open(&options, address).await {
            Ok((address, socket, LoggedIn { node, rewind_epoch })) => {
                connected.store(address, Ordering::Relaxed);
                let mut driver = Driver::new(options, login.returning(), address, orders, events, connected);
                driver.session.connected(node.clone());
                let rewind_epochs = driver.session.rewinds.start(rewind_epoch);
                tokio::spawn(driver.run(socket));
                return Ok((node, rewind_epochs));
            }
            Err(error) if error.may_heal() => last_error = error,
            Err(error) => return Err(error),
        }
    }
    Err(last_error)
}

struct Driver {
    options: Options,
    login: Login,
    session: Session,
    /// Index of the address in use.
    address: usize,
    orders: mpsc::Receiver<Order>,
    events: mpsc::Sender<Event>,
    /// The index of the address in use, shared with the handles.
    connected: Arc<AtomicUsize>,
    /// Connections in a row that broke within [`QUICK_BREAK`].
    quick_breaks: u32,
    /// Notified once the connection has closed.
    closing: Option<oneshot::Sender<()>>,
}

impl Driver {
    fn new(
        options: Options,
        login: Login,
        address: usize,
        orders: mpsc::Receiver<Order>,
        events: mpsc::Sender<Event>,
        connected: Arc<AtomicUsize>,
    ) -> Self {
        let session = Session::new(&options);
        Self {
            options,
            login,
            session,
            address,
            orders,
            events,
            connected,
            quick_breaks: 0,
            closing: None,
        }
    }

    async fn run(mut self, mut socket: Socket) {
        let reason = loop {
            let begun = Instant::now();
            let ended = self.serve(socket).await;
            let quick = begun.elapsed() < QUICK_BREAK;
            self.quick_breaks = if quick {
                self.quick_breaks.saturating_add(1)
            } else {
                0
            };
            self.connected.store(DISCONNECTED, Ordering::Relaxed);
            self.session.disconnected();
            match self.find_another(ended).await {
                Ok(next) => socket = next,
                Err(reason) => break reason,
            }
            self.connected.store(self.address, Ordering::Relaxed);
        };
        self.end(reason).await;
    }

    /// Reconnects after a disconnect, or returns why the client must end.
    async fn find_another(&mut self, ended: Ended) -> Result<Socket, CloseReason> {
        let (reason, draining) = match ended {
            Ended::ByApplication => return Err(CloseReason::ByApplication),
            Ended::ForcedLogout => return Err(CloseReason::ForcedLogout),
            Ended::ForHome(opened) => {
                let attempt = Attempt {
                    number: 1,
                    wait: Duration::ZERO,
                    address: opened.0,
                };
                self.tell_reconnecting(&attempt, "the first host is available again");
                self.login.partner().inspect(|partner| partner.logged_in(false));
                return Ok(self.adopt(*opened));
            }
            Ended::Lost { reason, draining } => (reason, draining),
        };
        let Some(policy) = self.options.reconnect else {
            return Err(CloseReason::Lost(reason));
        };
        let addresses = self.options.server.addresses.len();
        let mut backoff = Backoff::new(policy, addresses, self.address.min(addresses - 1))
            .draining(draining)
            // A single short-lived connection does not increase the backoff.
            .after_quick_breaks(self.quick_breaks.saturating_sub(1));
        let mut reason = reason;
        let mut refusals = 0;
        while let Some(mut attempt) = backoff.next(rand::random()) {
            let requested = after_refusal(&reason, &mut refusals, rand::random());
            attempt.wait = attempt.wait.max(requested.unwrap_or_default());
            self.tell_reconnecting(&attempt, &reason);
            match self.attempt(attempt).await? {
                Ok(opened) => return Ok(self.adopt(opened)),
                Err(error) if error.may_heal() => reason = error.to_string(),
                Err(ConnectError::LoginRefused(rejection)) if rejection.is_device_removed() => {
                    self.login.note_removal(attempt.address);
                    return Err(CloseReason::ForcedLogout);
                }
                Err(error) => return Err(CloseReason::Lost(error.to_string())),
            }
        }
        Err(CloseReason::Lost(reason))
    }

    fn adopt(&mut self, (address, socket, logged_in): (usize, Socket, LoggedIn)) -> Socket {
        self.address = address;
        self.session.connected(logged_in.node);
        self.session
            .observe_rewind_epoch(logged_in.rewind_epoch, Instant::now());
        socket
    }

    /// Only the latest attempt is of interest, so a slow application does not make these pile up.
    fn tell_reconnecting(&mut self, attempt: &Attempt, reason: &str) {
        let events = &mut self.session.output.events;
        events.pop_back_if(|event| matches!(event, Event::Reconnecting { .. }));
        let wait = attempt.wait;
        let attempt = attempt.number;
        events.push_back(Event::Reconnecting {
            attempt,
            wait,
            reason: reason.to_owned(),
        });
    }

    /// Waits and connects, and meanwhile handles the commands that need no connection.
    async fn attempt(
        &mut self,
        attempt: Attempt,
    ) -> Result<Result<(usize, Socket, LoggedIn), ConnectError>, CloseReason> {
        let options = self.options.clone();
        let login = self.login.clone();
        let mut opening = Box::pin(async move {
            tokio::time::sleep(attempt.wait).await;
            login.open(&options, attempt.address).await
        });
        loop {
            let deadline = self.session.deadline().unwrap_or_else(|| Instant::now() + IDLE);
            let events = &mut self.session.output.events;
            let has_events = !events.is_empty();
            tokio::select! {
                opened = &mut opening => return Ok(opened),
                order = self.orders.recv() => match order {
                    Some(Order::Close(done)) => {
                        self.closing = Some(done);
                        return Err(CloseReason::ByApplication);
                    }
                    Some(order) => self.take_offline(order),
                    None => return Err(CloseReason::ByApplication),
                },
                () = hand_over(&self.events, events), if has_events => {}
                () = tokio::time::sleep_until(deadline) => self.session.tick(Instant::now()),
            }
        }
    }

    /// Handles a command while disconnected. Messages wait for the next connection, and other requests fail.
    fn take_offline(&mut self, order: Order) {
        match order {
            Order::Send(outgoing) => self.session.send(outgoing, false, Instant::now()),
            Order::History { waiting, .. } => drop(waiting.send(Err(RequestError::Disconnected))),
            Order::VirtualRoom { waiting, .. } => drop(waiting.send(Err(RequestError::Disconnected))),
            Order::Call { waiting, .. } => drop(waiting.send(Err(RequestError::Disconnected))),
            Order::KeepPush { id, frame } => self.session.rewinds.keep_push(id, frame),
            Order::ReportDuplicates => self.session.report_duplicates(),
            Order::Frame(_) | Order::WatchStop { .. } | Order::Confirm(_) | Order::Close(_) => {}
        }
    }

    /// Delivers the remaining events, as far as the application takes them within the close timeout.
    async fn end(mut self, reason: CloseReason) {
        self.session.output.events.push_back(Event::Closed(reason));
        let handing_over = async {
            while let Some(event) = self.session.output.events.pop_front() {
                if self.events.send(event).await.is_err() {
                    break;
                }
            }
        };
        // An application that has stopped taking events must not keep the task alive. It sees the queue end.
        let _ = tokio::time::timeout(self.options.limits.close_timeout, handing_over).await;
        if let Some(done) = self.closing.take() {
            let _ = done.send(());
        }
    }
}

/// A connection that ends sooner suggests a recurring problem, such as two devices that keep evicting each
/// other.
const QUICK_BREAK: Duration = Duration::from_secs(5);

/// How long to sleep when nothing is due.
const IDLE: Duration = Duration::from_secs(3600);

/// Waits for room, and passes as many events as fit to the application. Discards them if it has dropped its
/// receiver. Cancel-safe.
async fn hand_over(application: &mpsc::Sender<Event>, events: &mut VecDeque<Event>) {
    match application.reserve().await {
        Ok(permit) => {
            if let Some(event) = events.pop_front() {
                permit.send(event);
            }
            hand_over_now(application, events);
        }
        Err(_) => events.clear(),
    }
}

/// Passes as many events as fit to the application, without waiting.
fn hand_over_now(application: &mpsc::Sender<Event>, events: &mut VecDeque<Event>) {
    while !events.is_empty() {
        let Ok(permit) = application.try_reserve() else {
            return;
        };
        if let Some(event) = events.pop_front() {
            permit.send(event);
        }
    }
}
