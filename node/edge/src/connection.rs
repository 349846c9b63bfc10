//! One WebSocket connection: frames in, strictly in order, frames out, and what others post to its session.
//!
//! The task is one small future. It never waits for a write with other work at hand: frames queue in the [`Outbox`],
//! and reading stops while an operation of this connection (a login, a look into the database) is under way, or while
//! as many messages as allowed have no outcome yet; what the client sends meanwhile stays in its socket.

mod commands;
mod frames;
mod posted;
mod requests;

use crate::arriving::Arriving;
use crate::asking::Asking;
use crate::edge::Edge;
use crate::outbox::Outbox;
use crate::pool::Loss;
use crate::probe::Probe;
use crate::receipt;
use crate::session::Live;
use crate::unread::Unread;
use bytes::Bytes;
use commands::mailbox::{self, MailboxUse};
use frames::Begun;
pub(super) use frames::LOGIN_FRAME_BYTES_MAX;
use futures::future::BoxFuture;
use futures::{FutureExt, Sink, SinkExt, StreamExt};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tim_core::time::{Moment, earliest};
use tim_node_runtime::listener::{Arrival, ClientStream, Flow, LARGE_BYTES, Place, StrangerPlace};
use tim_node_runtime::session::{CloseReason, Input, Mailbox};
use tim_node_runtime::{clock, random};
use tim_node_service::accounts::grants::Grant;
use tim_wire::Encoding;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::{Error, Message, protocol::CloseFrame};

/// A client's WebSocket.
pub(super) type Socket = WebSocketStream<ClientStream>;

/// What an operation does to its connection when it is done.
pub(crate) type Continuation = Box<dyn FnOnce(&mut Connection) + Send>;

/// An operation that later frames wait for.
pub(crate) type Operation = BoxFuture<'static, Continuation>;

/// How long the last frames and the closing handshake may take.
const CLOSE_LIMIT: Duration = Duration::from_secs(2);
/// How long a client that is turned away waits for the close, on average: client libraries come back a fixed time after it, and
/// after a failure all together.
const TURNED_AWAY_MS: u64 = 3_000;
/// Longest text of a close frame, in bytes (RFC 6455).
const CLOSE_TEXT_BYTES_MAX: usize = 123;
/// How long a client that cannot be read has for reading why.
const UNREADABLE_LINGER: Duration = Duration::from_millis(500);

/// A connection, before and after login.
pub(crate) struct Connection {
    pub(crate) edge: Arc<Edge>,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) out: Outbox,
    /// Set by the login.
    pub(crate) live: Option<Box<Live>>,
    /// Set by the login; keeps the session revocable and its login token resumable.
    pub(crate) grant: Option<Grant>,
    /// One after the other: an outcome may begin one while another is under way.
    operations: VecDeque<Queued>,
    /// Frames read so far; an error names the frame by it.
    pub(crate) frame_number: u64,
    opened: Moment,
    armed: Option<Moment>,
    unflushed: bool,
    close_by: Option<Moment>,
    /// Set where the login came at a bad time.
    turned_away: Option<Box<TurnedAway>>,
    probe: Probe,
    /// The handshake came from Tomcat's WebSocket client, which atim uses.
    pub(crate) is_tomcat: bool,
    /// Where the client is, as its socket says.
    pub(crate) address: IpAddr,
    /// Its place among all connections, given back with it.
    _place: Place,
    /// Its place among those that have not logged in.
    unauthenticated: Option<Box<StrangerPlace>>,
    /// What flows over the socket.
    flow: Arc<Flow>,
    /// A big-data frame of which only the beginning has come.
    begun: Option<Box<Begun>>,
    /// What waits for a client that does not read, where it is much.
    unread: Unread,
    /// A frame that is not whole and large enough to be watched.
    arriving: Option<Box<Arriving>>,
    /// A request that is being answered.
    asking: Asking,
    /// The streamed messages that this client writes.
    writers: Option<Box<commands::Writers>>,
    /// Set by `mailboxInfo`, in place of a login.
    mailboxes: Option<Box<MailboxUse>>,
}

/// A client that shall come back later.
struct TurnedAway {
    closes_at: Moment,
    why: String,
}

/// An operation in its turn.
struct Queued {
    work: Operation,
    /// It does not begin before the client has read most of what it was sent.
    waits_for_reader: bool,
}

enum Wake {
    Frame(Bytes),
    Inputs(Vec<Input>),
    Done(Continuation),
    /// A streamed message has its outcome.
    Finished(Continuation),
    /// Mailboxes have queued frames.
    Queued,
    Unreadable(CloseReason),
    /// A stranger has sent more than a login takes.
    Exhausted,
    /// What waits for this client takes memory that others need.
    TooSlow,
    /// The place of this stranger, or the memory of its half frame, is another's.
    Yields,
    Gone,
    /// The client has closed. With `returning`, the close code says that it will log in again.
    Closed {
        returning: bool,
    },
    /// The client has closed, since a frame was larger than it takes.
    SentTooLarge,
}

impl Connection {
    pub(crate) fn new(edge: Arc<Edge>, arrival: &Arrival, place: Place) -> Self {
        Self {
            _place: place,
            unauthenticated: arrival.take_place().map(Box::new),
            address: arrival.remote.ip(),
            flow: Arc::clone(&arrival.flow),
            out: Outbox::new(
                edge.runtime.config.limits.outbound_bytes_max as usize,
                edge.runtime.config.limits.stream_bytes_per_session_max as usize,
            ),
            mailbox: Arc::new(Mailbox::default()),
            live: None,
            grant: None,
            operations: VecDeque::new(),
            frame_number: 0,
            opened: clock::now(),
            armed: None,
            unflushed: false,
            close_by: None,
            turned_away: None,
            probe: Probe::default(),
            is_tomcat: false,
            begun: None,
            arriving: None,
            asking: Asking::default(),
            writers: None,
            mailboxes: None,
            unread: Unread::default(),
            edge,
        }
    }

    /// Runs until the connection ends. Boxes, since a future keeps room for what it was given beside what it makes of it.
    pub(crate) async fn run(mut self: Box<Self>, mut socket: Box<Socket>) {
        self.arm();
        loop {
            match poll_fn(|context| self.poll_wake(&mut socket, context)).await {
                Wake::Frame(frame) => self.frame(frame),
                Wake::Inputs(inputs) => self.inputs(inputs),
                Wake::Done(continuation) => self.done(continuation),
                Wake::Finished(respond) => respond(&mut self),
                Wake::Queued => {}
                Wake::Yields => self.out.close(CloseReason::Yields),
                Wake::Unreadable(reason) => self.unreadable(reason),
                Wake::Exhausted => self.exhausted(),
                Wake::TooSlow => self.out.close(CloseReason::TooSlow),
                Wake::Gone => break,
                Wake::Closed { returning } => {
                    // As any frame of a client does, it confirms the answers before it.
                    if self.out.held_bytes() == 0 && !self.unflushed {
                        commands::seen(&mut self);
                    }
                    // The protocol has no logout command: an unprompted close frame is the logout.
                    let resumes = returning && self.live.as_ref().is_some_and(|live| live.extensions);
                    if self.out.closing().is_none() && !resumes {
                        self.log_out();
                    }
                    break;
                }
                Wake::SentTooLarge => {
                    if let Some(live) = &mut self.live {
                        live.sent_too_large(&self.edge);
                    }
                    break;
                }
            }
            if self.may_close() {
                break;
            }
            self.arm();
        }
        // Messages that were read before the close are stored, as they are without a send hook.
        poll_fn(|context| self.poll_moderation(context)).await;
        self.leave();
        if let Some(reason) = self.out.closing() {
            Box::pin(self.end(socket, reason)).await;
        }
    }

    /// Tells the client why its connection ends, as long as it may take.
    async fn end(mut self: Box<Self>, mut socket: Box<Socket>, reason: CloseReason) {
        let why = self.turned_away.take().map(|turned_away| turned_away.why);
        let why = why.unwrap_or_else(|| reason.text().to_owned());
        let mut unread = std::mem::take(&mut self.unread);
        if reason == CloseReason::TooSlow && !self.flow.is_sending() {
            // What waits is dropped, so nobody needs its memory any more.
            unread = Unread::default();
        }
        let closing = Box::pin(close(&mut socket, &mut self.out, (reason, why)));
        if reason == CloseReason::Yields {
            // What its socket takes now it is told. It has no place any more, so nobody waits for it.
            let _ = closing.now_or_never();
            return;
        }
        tokio::select! {
            biased;
            _ = closing => {}
            // Others need the memory of what it has not read.
            () = poll_fn(|context| unread.poll_yields(context)) => {}
            // A client that does not answer is left behind.
            () = tokio::time::sleep(CLOSE_LIMIT) => {}
        }
    }

    /// Lets later frames wait until the operation is done. Whoever has not logged in is not cut off meanwhile.
    fn begin(&mut self, operation: Operation) {
        self.queue(operation, false);
    }

    /// The same for one that answers with much: it begins when the client has read most of what it was sent before.
    pub(crate) fn begin_when_read(&mut self, operation: Operation) {
        self.queue(operation, true);
    }

    fn queue(&mut self, work: Operation, waits_for_reader: bool) {
        self.operations.push_back(Queued {
            work,
            waits_for_reader,
        });
        self.note_busy();
    }

    fn note_busy(&mut self) {
        if let Some(place) = &mut self.unauthenticated {
            place.set_busy(!self.operations.is_empty());
        }
    }

    /// The operation at hand is done.
    fn done(&mut self, continuation: Continuation) {
        // What goes on is counted anew.
        let frame_bytes = self.live.as_mut().map_or(0, |live| live.pending.end_asking());
        let others = self.operations.len();
        continuation(self);
        if self.operations.len() > others {
            self.note_waiting(frame_bytes, false);
        }
        if self.operations.is_empty() {
            self.asking.end();
        }
        self.note_busy();
    }

    /// Where a frame of that size waits for an operation it takes memory as long: a message as those that wait for the databases.
    pub(crate) fn note_waiting(&mut self, frame_bytes: usize, is_question: bool) {
        let Some(live) = self.live.as_mut().filter(|_| !self.operations.is_empty()) else {
            return;
        };
        match is_question {
            true => self.asking.begin(&self.edge.inbound, frame_bytes),
            false => live.pending.begin_asking(frame_bytes),
        }
    }

    /// Somebody has logged in here.
    pub(crate) fn logged_in(&mut self) {
        self.unauthenticated = None;
        self.flow.lift();
    }

    /// From now on it counts against the limits of mailboxes, and is not evicted for a login.
    fn use_mailboxes(&mut self, mailboxes: MailboxUse) {
        self.unauthenticated = None;
        let frame_bytes_max = self.edge.runtime.config.limits.frame_bytes_max as usize;
        self.flow
            .begin_frames(frame_bytes_max, mailbox::FRAME_BYTES_MAX as usize);
        self.mailboxes = Some(Box::new(mailboxes));
    }

    /// Ends the connection after a pause, in which nothing more is read, and says why in the close frame.
    pub(crate) fn turn_away(&mut self, mut why: String) {
        why.truncate(why.floor_char_boundary(CLOSE_TEXT_BYTES_MAX));
        let pause_ms = random::jittered_ms(TURNED_AWAY_MS);
        self.turned_away = Some(Box::new(TurnedAway {
            closes_at: clock::now().plus_ms(pause_ms),
            why,
        }));
    }

    /// Encoding of answers: as the login chose, before it as the frame at hand.
    pub(crate) fn encoding(&self, frame: Encoding) -> Encoding {
        self.live.as_ref().map_or(frame, |live| live.encoding)
    }

    /// A node that leaves still tells the outcomes of what it has taken, for a bounded time.
    fn may_close(&mut self) -> bool {
        match self.out.closing() {
            None => false,
            Some(CloseReason::Restart) if self.pending() > 0 => {
                let limit = CLOSE_LIMIT.as_millis() as u64;
                let by = *self.close_by.get_or_insert_with(|| clock::now().plus_ms(limit));
                clock::now() >= by
            }
            Some(_) => true,
        }
    }

    fn pending(&self) -> usize {
        self.live.as_ref().map_or(0, |live| live.pending.length())
    }

    fn poll_wake(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Poll<Wake> {
        // First, so that its refusals are written now.
        let _ = self.poll_moderation(context);
        if let Err(error) = self.poll_write(socket, context) {
            tracing::debug!(%error, "a connection broke");
            return Poll::Ready(last_words(socket, context));
        }
        if self.poll_outbound(context).is_ready() {
            return Poll::Ready(Wake::TooSlow);
        }
        let mut inputs = Vec::new();
        if self.mailbox.poll_take(context, &mut inputs).is_ready() {
            return Poll::Ready(Wake::Inputs(inputs));
        }
        if let Some(writers) = &mut self.writers
            && let Poll::Ready(respond) = writers.poll_finished(context)
        {
            return Poll::Ready(Wake::Finished(respond));
        }
        if self.mailboxes.is_some() && mailbox::poll(self, context).is_ready() {
            return Poll::Ready(Wake::Queued);
        }
        if self.asking.poll_yields(context).is_ready() && self.out.closing().is_none() {
            return Poll::Ready(Wake::Yields);
        }
        if !self.operations.is_empty() {
            self.pause_unfinished();
        }
        if let Some(operation) = self.operations.front_mut() {
            // Writing has been tried, so its progress wakes this task.
            if operation.waits_for_reader && self.out.is_behind() {
                return Poll::Pending;
            }
            operation.waits_for_reader = false;
            let continuation = std::task::ready!(operation.work.as_mut().poll(context));
            self.operations.pop_front();
            if self.operations.is_empty() {
                // An idle connection keeps no buffer.
                self.operations = VecDeque::new();
            }
            return Poll::Ready(Wake::Done(continuation));
        }
        if let Some(place) = &self.unauthenticated
            && self.out.closing().is_none()
            && place.poll_yields(context).is_ready()
        {
            return Poll::Ready(Wake::Yields);
        }
        if self.is_deaf() {
            self.pause_unfinished();
            return Poll::Pending;
        }
        self.poll_read(socket, context)
    }

    fn poll_read(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Poll<Wake> {
        loop {
            let Poll::Ready(read) = socket.poll_next_unpin(context) else {
                return self.poll_unfinished(context);
            };
            if matches!(read, Some(Ok(_))) {
                self.probe.answered();
            }
            match read {
                Some(Ok(Message::Binary(frame))) => return Poll::Ready(Wake::Frame(frame)),
                Some(Ok(Message::Text(text))) => return Poll::Ready(Wake::Frame(text.into())),
                Some(Ok(Message::Ping(payload))) => self.flow.controlled(payload.len()),
                Some(Ok(Message::Pong(payload))) => {
                    self.flow.controlled(payload.len());
                    if let Some(receipt) = receipt::given(&payload) {
                        return Poll::Ready(Wake::Inputs(vec![receipt]));
                    }
                }
                Some(Err(error)) => {
                    tracing::debug!(%error, "a connection broke");
                    return Poll::Ready(unreadable(error).map_or(Wake::Gone, Wake::Unreadable));
                }
                Some(Ok(Message::Close(frame))) => return Poll::Ready(closed_with(frame.as_ref())),
                // Only writing knows these.
                Some(Ok(Message::Frame(_))) => {}
                None => return Poll::Ready(Wake::Gone),
            }
        }
    }

    /// Counts what its client has not read among what the node holds for all of them; ready when others need the memory.
    fn poll_outbound(&mut self, context: &Context<'_>) -> Poll<()> {
        if self.out.closing().is_some() {
            self.unread = Unread::default();
            return Poll::Pending;
        }
        while let Poll::Ready(loss) = self.unread.poll_count(&self.out, &self.edge.outbound, context) {
            match loss {
                Loss::Connection => return Poll::Ready(()),
                Loss::Frames => {
                    let dropped = self.out.drop_unstored();
                    self.edge.runtime.metrics.frames_dropped.add(dropped, &[]);
                }
            }
        }
        Poll::Pending
    }

    /// Whether what the client sends stays in its socket just now. Who does not read its answers gets no more of them.
    fn is_deaf(&self) -> bool {
        let most = self.edge.runtime.config.limits.submissions_per_session_max as usize;
        let full = self.live.as_ref().is_some_and(|live| live.pending.is_full(most));
        let ends = self.out.closing().is_some() || self.turned_away.is_some();
        let holds = self.mailboxes.as_deref().is_some_and(MailboxUse::is_busy);
        full || ends || holds || self.out.is_behind() || !self.operations.is_empty()
    }

    /// Writes what waits, as far as the socket takes it.
    fn poll_write(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Result<(), Error> {
        let mut socket = Pin::new(socket);
        let mut written = false;
        if self.probe.is_to_send() && socket.as_mut().poll_ready(context)?.is_ready() {
            socket.as_mut().start_send(Message::Ping(Bytes::new()))?;
            self.probe.sent();
            written = true;
        }
        if self.unflushed {
            // Else what has gone out would go on counting as held by a client for whom something always waits.
            match socket.as_mut().poll_flush(context) {
                Poll::Pending => return Ok(()),
                Poll::Ready(flushed) => flushed?,
            }
            self.unflushed = false;
            self.out.flushed();
            // The system still has some of it to send, and the question is behind that.
            self.probe.waited_for_line(clock::now());
        }
        while let Some(bytes) = self.out.next_bytes() {
            // A large frame takes another way, once everything before it has gone out.
            let is_large = bytes > LARGE_BYTES;
            let may_go_on = match is_large {
                true => socket.as_mut().poll_flush(context),
                false => socket.as_mut().poll_ready(context),
            };
            match may_go_on {
                Poll::Pending => {
                    self.unflushed |= written || is_large;
                    return Ok(());
                }
                Poll::Ready(ready) => ready?,
            }
            if is_large {
                self.out.flushed();
            }
            let Some(frame) = self.out.pop() else { break };
            match is_large {
                true => self.flow.send(frame),
                false => socket.as_mut().start_send(receipt::message(frame))?,
            }
            written = true;
        }
        if written || self.unflushed {
            match socket.poll_flush(context) {
                Poll::Pending => self.unflushed = true,
                Poll::Ready(flushed) => {
                    self.unflushed = false;
                    self.out.flushed();
                    flushed?;
                }
            }
        }
        Ok(())
    }

    /// Makes sure that the wheel wakes this task at its next deadline.
    fn arm(&mut self) {
        let now = clock::now();
        let deadline = match (&self.live, &self.turned_away) {
            (Some(live), _) => live.deadline(&self.edge),
            (None, Some(turned_away)) => turned_away.closes_at,
            (None, None) if self.mailboxes.is_some() => MailboxUse::deadline(now),
            (None, None) => self
                .opened
                .plus_ms(self.edge.runtime.config.sessions.login_timeout_millis),
        };
        let standstill = self.arriving.as_ref().and_then(|arriving| arriving.deadline());
        let earlier = earliest(earliest(self.close_by, standstill), self.probe.deadline());
        let deadline = earliest(earlier, Some(deadline)).unwrap_or(deadline);
        // Never in the past: a deadline that nothing can be done about must not make the task spin.
        let deadline = deadline.max(now.plus_ms(1));
        if self.armed.is_none_or(|armed| deadline < armed || armed <= now) {
            self.edge.wheel.arm(deadline, &self.mailbox);
            self.armed = Some(deadline);
        }
    }

    /// Makes the session's login token unusable, if it has one.
    fn log_out(&mut self) {
        if let Some(grant) = self.grant.take() {
            grant.log_out();
        }
    }

    /// Takes the session out of everything that knows it.
    fn leave(&mut self) {
        if self.out.closing() == Some(CloseReason::LoggedOut) {
            self.log_out();
        }
        self.grant = None;
        self.writers = None;
        self.mailboxes = None;
        if let Some(live) = self.live.take() {
            tracing::debug!(tim.session.id = live.id.0, reason = ?self.out.closing(), "session closed");
            live.save(&self.edge, &self.mailbox);
            live.forget(&self.edge);
            self.edge.runtime.session_closed(live.id);
            self.edge.runtime.streams.session_closed(live.id);
        }
        self.mailbox.close();
    }
}

/// What the close frame of a client says.
fn closed_with(frame: Option<&CloseFrame>) -> Wake {
    match frame {
        Some(frame) if frame.code == CloseCode::Size => Wake::SentTooLarge,
        // Browsers send 1001 when a page is reloaded. Scripts may not send it, so they use 4000.
        _ => Wake::Closed {
            returning: frame.is_some_and(|frame| matches!(u16::from(frame.code), 1001 | 4000)),
        },
    }
}

/// What a client has said before its connection broke: who closes does not always wait until it is read, and writing fails first.
fn last_words(socket: &mut Socket, context: &mut Context<'_>) -> Wake {
    while let Poll::Ready(Some(Ok(message))) = socket.poll_next_unpin(context) {
        if let Message::Close(frame) = message {
            return closed_with(frame.as_ref());
        }
    }
    Wake::Gone
}

/// Why no frame can be read any more, where the client can still be told.
fn unreadable(error: Error) -> Option<CloseReason> {
    match error {
        Error::Capacity(_) => Some(CloseReason::TooLarge),
        Error::Utf8(_) => Some(CloseReason::Malformed),
        Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => None,
        Error::Protocol(_) => Some(CloseReason::Malformed),
        _ => None,
    }
}

async fn close(
    socket: &mut Socket,
    out: &mut Outbox,
    (reason, why): (CloseReason, String),
) -> Result<(), Error> {
    while let Some(frame) = out.pop() {
        // Who does not read would not read this either.
        if reason != CloseReason::TooSlow {
            socket.feed(receipt::message(frame)).await?;
        }
    }
    let frame = CloseFrame {
        code: reason.code().into(),
        reason: why.into(),
    };
    socket.send(Message::Close(Some(frame))).await?;
    if matches!(
        reason,
        CloseReason::TooLarge | CloseReason::LoginTooLarge | CloseReason::Malformed
    ) {
        // What is still unread would reset the connection, and with it what the client is told.
        tokio::time::sleep(UNREADABLE_LINGER).await;
    }
    while let Some(Ok(message)) = socket.next().await {
        if matches!(message, Message::Close(_)) {
            break;
        }
    }
    Ok(())
}
