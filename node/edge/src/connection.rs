//! One WebSocket connection: handles incoming frames strictly in order, writes outgoing frames, and receives
//! the inputs that other tasks post to its session.
//!
//! The task is one small future, and never blocks on a write: outgoing frames queue in the [`Outbox`].
//! Reading pauses while an operation of this connection (such as a login) runs, or while the maximum number
//! of messages awaits an outcome. Further input then stays in the socket. The messenger's queries run in the
//! [`background`] instead.

mod attendance;
mod background;
mod closing;
mod commands;
mod confirmations;
mod frames;
mod login_watch;
mod posted;
mod requests;
mod socket;
mod typing;

use crate::edge::Edge;
use crate::outbox::Outbox;
use crate::partial_frame::PartialFrame;
use crate::payloads::Form;
use crate::probe::Probe;
use crate::request_share::RequestShare;
use crate::session::{Batch, Live};
use crate::unread::Unread;
use attendance::Attendance;
use background::Background;
use bytes::Bytes;
use commands::guest::{self, GuestSession};
use commands::mailbox::{self, MailboxUse};
pub(super) use frames::LOGIN_FRAME_BYTES_MAX;
use frames::PartialBigData;
use futures::future::BoxFuture;
use login_watch::LoginWatch;
use socket::last_words;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use tim_core::id::SessionId;
use tim_core::time::{Moment, earliest};
use tim_node_runtime::clock::{self, Now};
use tim_node_runtime::listener::{Arrival, ClientStream, Flow, Permit, UnauthenticatedPermit};
use tim_node_runtime::session::{CloseReason, Input, Mailbox};
use tim_node_service::accounts::grants::Grant;
use tim_node_service::{TenantSession, Turns};
use tim_wire::Encoding;
use tokio_tungstenite::WebSocketStream;

/// The longest wait of a login for its presence owner. The registration is retried afterwards.
const REGISTRATION_TIMEOUT_MS: u64 = 1_000;

/// A client's WebSocket.
pub(super) type Socket = WebSocketStream<ClientStream>;

/// The function that a finished operation applies to its connection.
pub(crate) type Continuation = Box<dyn FnOnce(&mut Connection) + Send>;

/// An operation that later frames wait for.
pub(crate) type Operation = BoxFuture<'static, Continuation>;

/// A connection, before and after login.
pub(crate) struct Connection {
    pub(crate) edge: Arc<Edge>,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) out: Outbox,
    /// Set by the login.
    pub(crate) live: Option<Box<Live>>,
    /// Set by the login; keeps the session revocable and its login token resumable.
    pub(crate) grant: Option<Grant>,
    /// Set by the login if tenants are on.
    pub(crate) tenant_session: Option<Box<TenantSession>>,
    /// Run in order. A message's outcome may queue one while another is running.
    operations: VecDeque<Queued>,
    background: Background,
    typing: typing::TypingRequests,
    /// Frames read so far. Errors identify a frame by this number.
    pub(crate) frame_number: u64,
    /// The time of the current batch, once something has needed it.
    now: Option<Now>,
    /// Set while the task runs, once the socket has no more input. Its waker is then registered.
    is_drained: bool,
    opened: Moment,
    armed: Option<Moment>,
    unflushed: bool,
    close_by: Option<Moment>,
    /// Set from the start of a login until the next read.
    login_watch: Option<Box<LoginWatch>>,
    /// Set from the login until presence lookups find the session.
    registering_until: Option<Moment>,
    /// Set if the client was rejected temporarily.
    turned_away: Option<Box<Rejection>>,
    probe: Probe,
    /// The handshake came from Tomcat's WebSocket client, which atim uses.
    pub(crate) is_tomcat: bool,
    /// The handshake came from a [local client](crate::local_client).
    pub(crate) is_local: bool,
    /// It has subscribed or pushed to a virtual room, whose frames are not stored.
    uses_virtual_rooms: bool,
    /// The client's address.
    pub(crate) address: IpAddr,
    /// The connection permit, released on drop.
    _place: Permit,
    /// The permit for an unauthenticated connection, until login.
    unauthenticated: Option<Box<UnauthenticatedPermit>>,
    flow: Arc<Flow>,
    /// A big-data frame whose remaining messages have not arrived yet.
    begun: Option<Box<PartialBigData>>,
    /// Memory accounting for output that the client has not read.
    unread: Unread,
    /// An incomplete frame that is large enough to be tracked.
    arriving: Option<Box<PartialFrame>>,
    /// Memory accounting for the current request.
    asking: RequestShare,
    /// The streamed messages that this client writes.
    writers: Option<Box<commands::Writers>>,
    /// Set by `mailboxInfo`, in place of a login.
    mailboxes: Option<Box<MailboxUse>>,
    /// Set by a guest's login, in place of `live`.
    guest: Option<Box<GuestSession>>,
    /// The rooms that the session or the guest attends.
    attended: Vec<Attendance>,
}

/// A temporary rejection, after which the client should reconnect.
struct Rejection {
    closes_at: Moment,
    why: String,
}

/// A queued operation.
struct Queued {
    work: Operation,
    /// It does not start until the client has read most of its pending output.
    waits_for_reader: bool,
    /// It does not start until the background requests have been answered.
    waits_for_background: bool,
}

enum Wake {
    Frame(Bytes),
    Inputs(Vec<Input>),
    Done(Continuation),
    /// A streamed message or a background request has its outcome.
    Finished(Continuation),
    /// Mailboxes, an attended room or a timer may have queued frames.
    Queued,
    Unreadable(CloseReason),
    /// An unauthenticated client has exceeded the size limit for logins.
    Exhausted,
    /// The client's unread output takes memory that other connections need.
    TooSlow,
    /// The connection is evicted, to free its unauthenticated permit or the memory of its incomplete frame.
    Yields,
    Gone,
    /// The client has closed. `returning` is set if the close code means that it will log in again.
    Closed {
        returning: bool,
    },
    /// The client has closed because it received a frame that was too large for it.
    SentTooLarge,
}

impl Connection {
    pub(crate) fn new(edge: Arc<Edge>, arrival: &Arrival, place: Permit) -> Self {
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
            tenant_session: None,
            operations: VecDeque::new(),
            background: Background::default(),
            typing: typing::TypingRequests::default(),
            frame_number: 0,
            now: None,
            is_drained: false,
            opened: clock::now(),
            armed: None,
            unflushed: false,
            close_by: None,
            login_watch: None,
            registering_until: None,
            turned_away: None,
            probe: Probe::default(),
            is_tomcat: false,
            is_local: false,
            uses_virtual_rooms: false,
            begun: None,
            arriving: None,
            asking: RequestShare::default(),
            writers: None,
            mailboxes: None,
            guest: None,
            attended: Vec::new(),
            unread: Unread::default(),
            edge,
        }
    }

    /// Runs until the connection ends. The arguments are boxed, because a future stores both its arguments
    /// and the locals that they are moved into.
    pub(crate) async fn run(mut self: Box<Self>, mut socket: Box<Socket>) {
        self.arm();
        loop {
            match poll_fn(|context| self.poll_turn(&mut socket, context)).await {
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
                    // Like any client frame, it confirms the responses before it.
                    if (self.out.held_bytes() == 0 || self.out.is_deferred()) && !self.unflushed {
                        self.seen(&[]);
                    }
                    // The protocol has no logout command: an unprompted close frame is the logout.
                    let resumes = self
                        .live
                        .as_ref()
                        .is_some_and(|live| live.resumes_after_close(returning));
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
            self.end(socket, reason).await;
        }
    }

    /// Marks the connection as authenticated. It neither reads nor writes until its session is registered, so
    /// a user is reachable once the login is acknowledged, and a logout cannot overtake the registration.
    pub(crate) fn logged_in(&mut self) {
        self.registering_until = Some(clock::now().plus_ms(REGISTRATION_TIMEOUT_MS));
        self.unauthenticated = None;
        self.flow.lift();
    }

    /// Makes the connection count against the mailbox limits instead, so that it is not evicted as
    /// unauthenticated.
    fn use_mailboxes(&mut self, mailboxes: MailboxUse) {
        self.unauthenticated = None;
        let frame_bytes_max = self.edge.runtime.config.limits.frame_bytes_max as usize;
        self.flow
            .begin_frames(frame_bytes_max, mailbox::FRAME_BYTES_MAX as usize);
        self.mailboxes = Some(Box::new(mailboxes));
    }

    /// Marks the connection as a guest's. It has no [`Live`], without which no command of an account runs.
    fn admit_guest(&mut self, guest: GuestSession) {
        self.unauthenticated = None;
        let frame_bytes_max = self.edge.runtime.config.limits.frame_bytes_max as usize;
        self.flow
            .begin_frames(frame_bytes_max, guest::FRAME_BYTES_MAX as usize);
        self.guest = Some(Box::new(guest));
    }

    /// Returns the ID of the session or the guest.
    fn session_id(&self) -> Option<SessionId> {
        let of_guest = self.guest.as_ref().map(|guest| guest.id);
        self.live.as_ref().map(|live| live.id).or(of_guest)
    }

    /// Returns the encoding and the size limits of the session or the guest.
    fn form(&self) -> Option<Form> {
        let of_guest = self.guest.as_ref().map(|guest| guest.form);
        self.live.as_ref().map(|live| live.form()).or(of_guest)
    }

    /// Returns the encoding for responses: the login's, or that of the current frame before login.
    pub(crate) fn encoding(&self, frame: Encoding) -> Encoding {
        self.form().map_or(frame, |form| form.encoding)
    }

    /// Returns the time of the current batch, which ends when the task looks for more work.
    pub(crate) fn now(&mut self) -> Now {
        *self.now.get_or_insert_with(Now::read)
    }

    /// Returns the session and its surroundings, after login.
    pub(crate) fn session(&mut self) -> Option<(&mut Live, Batch<'_>)> {
        let now = self.now();
        let batch = Batch::new(&self.edge, &self.mailbox, &mut self.out, now);
        Some((self.live.as_mut()?, batch))
    }

    /// See [`Live::seen`].
    fn seen(&mut self, confirmed: &[u32]) {
        if let Some((live, mut batch)) = self.session() {
            live.seen(&mut batch, confirmed);
        }
    }

    /// Returns the session's places in its tenant's window, if fairness is on.
    fn turns(&mut self) -> Option<&mut Turns> {
        self.tenant_session.as_mut()?.turns.as_mut()
    }

    /// [`Self::poll_wake`], and passes the tenant's turn on before the task sleeps.
    fn poll_turn(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Poll<Wake> {
        self.now = None;
        let wake = self.poll_wake(socket, context);
        self.is_drained &= wake.is_ready();
        let messages = self.live.as_ref().map_or(0, |live| live.pending.in_lanes());
        let has_operation = !self.operations.is_empty();
        if let Some(turns) = self.turns().filter(|_| wake.is_pending()) {
            turns.pause(messages, has_operation);
        }
        wake
    }

    fn poll_wake(&mut self, socket: &mut Socket, context: &mut Context<'_>) -> Poll<Wake> {
        // First, so that its refusals are written now.
        let _ = self.poll_moderation(context);
        self.registering_until.take_if(|until| *until <= clock::now());
        if self.registering_until.is_none()
            && let Err(error) = self.poll_write(socket, context)
        {
            tracing::debug!(%error, "a connection broke");
            return Poll::Ready(last_words(socket, context));
        }
        if self.poll_outbound(context).is_ready() {
            return Poll::Ready(Wake::TooSlow);
        }
        if self.end_lag() {
            return Poll::Ready(Wake::Queued);
        }
        let mut inputs = Vec::new();
        if self.mailbox.poll_take(context, &mut inputs).is_ready() {
            return Poll::Ready(if inputs.is_empty() && self.live.is_some() {
                self.timer(socket, context)
            } else {
                Wake::Inputs(inputs)
            });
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
        if let Poll::Ready(wake) = self.poll_background(context) {
            return Poll::Ready(wake);
        }
        if !self.operations.is_empty() {
            self.pause_unfinished();
        }
        if let Some(operation) = self.operations.front_mut() {
            // Writing has been tried, so its progress wakes this task.
            if (operation.waits_for_reader && self.out.is_behind())
                || (operation.waits_for_background && !self.background.is_empty())
            {
                return Poll::Pending;
            }
            operation.waits_for_reader = false;
            if let Some(watch) = self.login_watch.as_mut().filter(|_| self.live.is_none()) {
                watch.poll(socket, context);
            }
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
        self.poll_frames(socket, context)
    }

    /// Arms the timer wheel for this connection's next deadline.
    fn arm(&mut self) {
        let now = self.now().moment;
        let deadline = match (&self.live, &self.guest, &self.turned_away) {
            (Some(live), ..) => live.deadline(&self.edge),
            (None, Some(guest), _) => guest.deadline(&self.edge),
            (None, None, Some(turned_away)) => turned_away.closes_at,
            (None, None, None) if self.mailboxes.is_some() => MailboxUse::deadline(now),
            (None, None, None) => self
                .opened
                .plus_ms(self.edge.runtime.config.sessions.login_timeout_millis),
        };
        let standstill = self.arriving.as_ref().and_then(|arriving| arriving.deadline());
        let earlier = earliest(earliest(self.close_by, standstill), self.probe.deadline());
        let earlier = earliest(earlier, self.registering_until);
        let deadline = earliest(earlier, Some(deadline)).unwrap_or(deadline);
        // Always in the future, so that an overdue deadline cannot make the task spin.
        let deadline = deadline.max(now.plus_ms(1));
        if self.armed.is_none_or(|armed| deadline < armed || armed <= now) {
            self.edge.wheel.arm(deadline, &self.mailbox);
            self.armed = Some(deadline);
        }
    }
}
