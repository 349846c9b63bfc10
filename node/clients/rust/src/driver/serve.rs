//! Serves one connection until it ends.
//!
//! Reading and writing run concurrently, or a server that is slow to read could deadlock with this client.
//! Reading pauses while the application's event queue is full, and commands pause while the socket accepts no
//! frames, so every queue is bounded.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, pending};
use futures::stream::SplitSink;
use futures::{Sink as _, SinkExt as _, StreamExt as _};
use tim_wire::frame::empty_client_frame;
use tim_wire::{Command, Encoding};
use tokio::time::{Instant, Sleep, sleep_until, timeout};
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{Error, Message};

use super::{Driver, Order, hand_over, hand_over_now};
use crate::connection::{LoggedIn, Socket, message_bytes};
use crate::login::PARTNER;
use crate::session::Output;

/// Commands handled before the socket is polled again.
const ORDERS_PER_TURN: usize = 64;
/// No further commands are taken while this many frames wait to be written.
const FRAMES_MAX: usize = 256;

/// Before a return to the first host, the partner has this long to respond to what was sent.
const DRAIN_MIN: Duration = Duration::from_millis(200);
const DRAIN_MAX: Duration = Duration::from_secs(2);

/// How a connection ended.
pub(super) enum Ended {
    ByApplication,
    ForcedLogout,
    /// The address's first host has accepted a login, at the server address with this index.
    ForHome(Box<(usize, Socket, LoggedIn)>),
    Lost {
        reason: String,
        /// The server announced that it is going away.
        draining: bool,
    },
}

impl Ended {
    fn lost(reason: impl ToString) -> Self {
        Self::Lost {
            reason: reason.to_string(),
            draining: false,
        }
    }
}

/// Sends periodic pings, and detects an unresponsive server.
struct Heartbeat {
    interval: Duration,
    next: Instant,
    /// Pings since the last frame from the server.
    silent: u32,
    silent_max: u32,
}

impl Heartbeat {
    /// Makes a silent host fail within 8 s, by default.
    fn hurry(&mut self) {
        const INTERVAL: Duration = Duration::from_secs(2);
        if self.interval > INTERVAL {
            self.interval = INTERVAL;
            self.next = self.next.min(Instant::now() + INTERVAL);
        }
    }

    /// Queues a ping if one is due. Returns whether the connection is still alive.
    fn beat(&mut self, encoding: Encoding, frames: &mut VecDeque<Bytes>) -> bool {
        let now = Instant::now();
        if now < self.next {
            return true;
        }
        self.next = now + self.interval;
        self.silent += 1;
        frames.push_back(empty_client_frame(Command::Ping, encoding));
        self.silent <= self.silent_max
    }
}

impl Driver {
    pub(super) async fn serve(&mut self, socket: Socket) -> Ended {
        let (mut sink, mut stream) = socket.split();
        let mut heartbeat = Heartbeat {
            interval: self.options.ping_interval,
            next: Instant::now() + self.options.ping_interval,
            silent: 0,
            silent_max: self.options.silent_pings_max,
        };
        let mut alarm = Box::pin(sleep_until(heartbeat.next));
        let mut unflushed = false;
        let is_at_partner = self.address == PARTNER;
        let mut way_home = self.way_home();
        // The login there, and when it was made. No further commands are taken from then on.
        let mut home: Option<(Box<_>, Instant)> = None;
        loop {
            let drain = if self.session.is_idle() {
                DRAIN_MIN
            } else {
                DRAIN_MAX
            };
            let leave_at = home.as_ref().map(|(_, since)| *since + drain);
            if let Some((opened, _)) = home.take_if(|(_, since)| since.elapsed() >= drain) {
                self.say_goodbye(&mut sink).await;
                return Ended::ForHome(opened);
            }
            if self.login.partner().is_some_and(|partner| partner.has_target()) {
                heartbeat.hurry();
            }
            self.set_alarm(
                alarm.as_mut(),
                leave_at.map_or(heartbeat.next, |at| at.min(heartbeat.next)),
            );
            let Output { frames, events, .. } = &mut self.session.output;
            let has_events = !events.is_empty();
            let takes_orders = frames.len() < FRAMES_MAX && home.is_none();
            let writes = unflushed || !frames.is_empty();
            tokio::select! {
                message = stream.next(), if !has_events => {
                    heartbeat.silent = 0;
                    if let Some(ended) = self.receive(message) {
                        return ended;
                    }
                }
                written = write(&mut sink, frames, &mut unflushed), if writes => {
                    if let Err(error) = written {
                        return Ended::lost(error);
                    }
                }
                () = hand_over(&self.events, events), if has_events => {}
                order = self.orders.recv(), if takes_orders => {
                    if self.take(order) {
                        self.say_goodbye(&mut sink).await;
                        return Ended::ByApplication;
                    }
                }
                opened = &mut way_home, if is_at_partner && home.is_none() => home = Some((opened, Instant::now())),
                () = alarm.as_mut() => {
                    self.session.tick(Instant::now());
                    if !heartbeat.beat(self.options.encoding, &mut self.session.output.frames) {
                        return Ended::lost("the server stopped responding");
                    }
                }
            }
        }
    }

    fn way_home(&self) -> BoxFuture<'static, Box<(usize, Socket, LoggedIn)>> {
        if self.address != PARTNER {
            return Box::pin(pending());
        }
        let login = self.login.clone();
        let options = self.options.clone();
        Box::pin(async move { Box::new(login.await_home(&options).await) })
    }

    /// Resets the timer only when necessary, because that costs more than handling a frame.
    fn set_alarm(&self, mut alarm: Pin<&mut Sleep>, heartbeat: Instant) {
        let due = self
            .session
            .deadline()
            .map_or(heartbeat, |deadline| deadline.min(heartbeat));
        if alarm.is_elapsed() || due < alarm.deadline() {
            alarm.as_mut().reset(due);
        }
    }

    /// Handles the result of a read. Returns how the connection ended, if it did.
    fn receive(&mut self, message: Option<Result<Message, Error>>) -> Option<Ended> {
        let message = match message {
            Some(Ok(Message::Close(frame))) => {
                if frame.as_ref().is_some_and(|frame| frame.code == CloseCode::Size) {
                    self.session.frame_was_too_large();
                }
                let draining = frame
                    .as_ref()
                    .is_some_and(|frame| frame.code == CloseCode::Restart);
                let reason = frame.map_or_else(
                    || "closed by the server".to_owned(),
                    |frame| format!("closed by the server with {} {}", frame.code, frame.reason),
                );
                return Some(Ended::Lost {
                    reason: reason.trim_end().to_owned(),
                    draining,
                });
            }
            Some(Ok(message)) => message,
            Some(Err(error)) => return Some(Ended::lost(error)),
            None => return Some(Ended::lost("closed by the server")),
        };
        let bytes = message_bytes(message)?;
        if let Err(error) = self.session.receive(bytes, Instant::now()) {
            return Some(Ended::lost(error));
        }
        hand_over_now(&self.events, &mut self.session.output.events);
        if self.session.output.is_device_removed {
            self.login.note_removal(self.address);
        }
        self.session.output.forced_logout.then_some(Ended::ForcedLogout)
    }

    /// Handles a command and those queued behind it. Returns whether the client is closing.
    fn take(&mut self, order: Option<Order>) -> bool {
        let Some(mut order) = order else {
            return true;
        };
        let now = Instant::now();
        for further in (0..ORDERS_PER_TURN).rev() {
            match order {
                Order::Send(outgoing) => self.session.send(outgoing, true, now),
                Order::Frame(frame) => self.session.send_once(frame),
                Order::History { request, waiting } => self.session.request_history(&request, waiting, now),
                Order::VirtualRoom { request, waiting } => {
                    self.session.operate_room(&request, waiting, now);
                }
                Order::Call { id, frame, waiting } => self.session.call(id, frame, waiting, now),
                Order::WatchStop { id, is_stopped } => self.session.watch_stop(id, is_stopped),
                Order::KeepPush { id, frame } => self.session.rewinds.keep_push(id, frame),
                Order::Confirm(confirmation) => self.session.confirm(confirmation),
                Order::ReportDuplicates => self.session.report_duplicates(),
                Order::Close(done) => {
                    self.closing = Some(done);
                    return true;
                }
            }
            // A dequeued command must be handled, so none is dequeued in the last iteration.
            match (further > 0).then(|| self.orders.try_recv()) {
                Some(Ok(next)) => order = next,
                _ => break,
            }
        }
        false
    }

    /// Writes the remaining frames and closes, within the close timeout.
    async fn say_goodbye(&mut self, sink: &mut SplitSink<Socket, Message>) {
        let frames = &mut self.session.output.frames;
        let goodbye = async {
            write(sink, frames, &mut true).await?;
            sink.close().await
        };
        // The server also notices a connection that ends without a close frame.
        let _ = timeout(self.options.limits.close_timeout, goodbye).await;
    }
}

/// Writes frames as the socket accepts them, and flushes. Cancel-safe: unwritten frames stay in `frames`.
async fn write(
    sink: &mut SplitSink<Socket, Message>,
    frames: &mut VecDeque<Bytes>,
    unflushed: &mut bool,
) -> Result<(), Error> {
    poll_fn(|context| poll_write(sink, frames, unflushed, context)).await
}

fn poll_write(
    sink: &mut SplitSink<Socket, Message>,
    frames: &mut VecDeque<Bytes>,
    unflushed: &mut bool,
    context: &mut Context<'_>,
) -> Poll<Result<(), Error>> {
    let mut sink = Pin::new(sink);
    while !frames.is_empty() {
        ready!(sink.as_mut().poll_ready(context))?;
        if let Some(frame) = frames.pop_front() {
            *unflushed = true;
            sink.as_mut().start_send(Message::Binary(frame))?;
        }
    }
    ready!(sink.as_mut().poll_flush(context))?;
    *unflushed = false;
    Poll::Ready(Ok(()))
}
