//! The admin WebSocket of tim 2.1 (`docs/reference/upstream-tim.md#tim-21-admin-websocket`). Console users
//! receive the cluster's presence events, and push to virtual rooms.
//!
//! The connection's task handles frames in order. Events wait in a bounded queue per connection, and a
//! connection that falls further behind is closed, so that it delays no other.

use crate::access::{AdminState, Concerned, Credential, Interface, Observed, address};
use crate::operations;
use crate::problem::Problem;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts as _, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tim_catalogue::administration::NO_SUCH_PATH;
use tim_catalogue::node::OVERLOADED;
use tim_core::id::{AccountId, SessionId, VirtualRoomId};
use tim_core::stream::Frame;
use tim_node_runtime::random;
use tim_node_runtime::session::{Input, Mailbox};
use tim_node_service::Service;
use tim_node_service::presence::feed::{PresenceChange, Watcher};
use tim_wire::server_api::{
    AdmAck, AdmSubBean, AdmSubOnlineBean, AuthBean, SocketFrame, socket_answer, socket_command,
};
use tim_wire::{Encoding, ErrorCode, WireStruct};
use tokio::time::Instant;
use tokio_tungstenite::tungstenite;

/// Timeout for authentication.
const LOGIN_LIMIT: Duration = Duration::from_secs(10);
/// Timeout for writing a frame.
const SEND_LIMIT: Duration = Duration::from_secs(10);
/// How long a client whose input is unreadable gets to read the close reason.
const UNREADABLE_LINGER: Duration = Duration::from_millis(500);
/// Maximum accounts on whose behalf one connection pushes.
const PUSHERS_MAX: usize = 256;
/// Maximum cached pairs of account and room that are already in the audit log. Beyond this, pairs are logged
/// again.
const AUDITED_MAX: usize = 1_024;
/// The `subType` for presence events.
const ONLINE: i8 = 1;
/// `AdmSubOnlineBean.status`.
const HAS_COME: i8 = 1;
const HAS_GONE: i8 = 2;

/// Close codes of RFC 6455 and its registry.
const POLICY: u16 = 1008;
const TOO_LARGE: u16 = 1009;
const TOO_SLOW: u16 = 1013;

/// Upgrades a connection, if this API is enabled and a permit is free.
pub(super) async fn upgrade(State(state): State<AdminState>, request: Request) -> Response {
    if !state.access.config().tim_2_1_websocket {
        let observed = "the tim 2.1 admin WebSocket is disabled (admin.tim_2_1_websocket)";
        return Problem::new(StatusCode::NOT_FOUND, &NO_SUCH_PATH, observed).into_response();
    }
    match try_upgrade(state, request).await {
        Ok(response) => response,
        Err(problem) => problem.into_response(),
    }
}

#[crate::boxed]
async fn try_upgrade(state: AdminState, request: Request) -> Result<Response, Problem> {
    let service = super::access::started(&state)?;
    let (mut parts, _) = request.into_parts();
    let from = address(&parts)?;
    let Ok(place) = Arc::clone(&state.access.sockets).try_acquire_owned() else {
        service.runtime.metrics.limit_reached("admin.websockets_max");
        let observed = "too many open connections (admin.websockets_max)";
        return Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            &OVERLOADED,
            observed,
        ));
    };
    let upgrade = match WebSocketUpgrade::from_request_parts(&mut parts, &state).await {
        Ok(upgrade) => upgrade,
        Err(refused) => return Ok(refused.into_response()),
    };
    // The same frame limit as for clients.
    let most = service.runtime.config.limits.frame_bytes_max as usize;
    Ok(upgrade
        .max_frame_size(most)
        .max_message_size(most)
        .on_upgrade(move |socket| async move {
            AdminSocket::new(state, service, from).run(socket).await;
            drop(place);
        }))
}

/// The state of one connection.
struct AdminSocket {
    state: AdminState,
    service: Arc<Service>,
    from: IpAddr,
    /// A stream session ID for each account that it pushes for, because permissions are looked up once per
    /// publisher and room.
    guests: HashMap<AccountId, SessionId>,
    mailbox: Arc<Mailbox>,
    begun: Instant,
    /// The console user, once authenticated.
    name: Option<String>,
    credential: Option<Credential>,
    /// The accounts and rooms already in the audit log. Frames are too frequent to log each one.
    audited: HashSet<(AccountId, VirtualRoomId)>,
    watcher: Option<Watcher>,
}

/// The next event on a connection.
enum SocketEvent {
    Frame(Option<Result<Message, axum::Error>>),
    News(Option<PresenceChange>),
    Posted(Vec<Input>),
    TooLate,
}

/// Ends the connection, with a close code and reason if the client can still receive them.
struct End(Option<(u16, &'static str)>);

impl AdminSocket {
    fn new(state: AdminState, service: Arc<Service>, from: IpAddr) -> Self {
        Self {
            state,
            service,
            from,
            guests: HashMap::new(),
            mailbox: Arc::default(),
            begun: Instant::now(),
            name: None,
            credential: None,
            audited: HashSet::new(),
            watcher: None,
        }
    }

    #[crate::boxed]
    async fn run(mut self, mut socket: WebSocket) {
        let End(close) = loop {
            let happened = self.next(&mut socket).await;
            if let Err(end) = self.handle(&mut socket, happened).await {
                break end;
            }
        };
        if let Some((code, reason)) = close {
            let close = CloseFrame {
                code,
                reason: reason.into(),
            };
            let _ = tokio::time::timeout(SEND_LIMIT, socket.send(Message::Close(Some(close)))).await;
            if code == TOO_LARGE {
                // Closing with unread input resets the connection, which would discard the close reason.
                tokio::time::sleep(UNREADABLE_LINGER).await;
            }
        }
        for guest in self.guests.into_values() {
            self.service.runtime.sessions.remove_guest(guest);
            self.service.runtime.streams.session_closed(guest);
        }
        self.mailbox.close();
    }

    async fn next(&mut self, socket: &mut WebSocket) -> SocketEvent {
        let late = self.begun + LOGIN_LIMIT;
        let mailbox = Arc::clone(&self.mailbox);
        let is_known = self.name.is_some();
        let posted = async move {
            let mut inputs = Vec::new();
            std::future::poll_fn(|context| mailbox.poll_take(context, &mut inputs)).await;
            inputs
        };
        let news = async {
            match &mut self.watcher {
                Some(watcher) => watcher.next().await.ok(),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            frame = socket.recv() => SocketEvent::Frame(frame),
            news = news => SocketEvent::News(news),
            posted = posted => SocketEvent::Posted(posted),
            () = tokio::time::sleep_until(late), if !is_known => SocketEvent::TooLate,
        }
    }

    #[crate::boxed]
    async fn handle(&mut self, socket: &mut WebSocket, happened: SocketEvent) -> Result<(), End> {
        let access = &self.state.access;
        if self
            .credential
            .as_ref()
            .is_some_and(|used| !access.is_current(used))
        {
            return Err(End(Some((POLICY, "the credential was removed or changed"))));
        }
        match happened {
            SocketEvent::TooLate => Err(End(Some((POLICY, "authentication timed out")))),
            SocketEvent::News(None) => Err(End(Some((TOO_SLOW, "presence events were dropped")))),
            SocketEvent::News(Some(news)) => send(socket, told(&news)).await,
            SocketEvent::Posted(inputs) => {
                for input in inputs {
                    if let Input::PushRefused(room) = input {
                        send(
                            socket,
                            self.push_refused(room.as_str(), ErrorCode::PermissionDenied),
                        )
                        .await?;
                    }
                }
                Ok(())
            }
            SocketEvent::Frame(Some(Ok(Message::Binary(frame)))) => self.frame(socket, frame).await,
            SocketEvent::Frame(Some(Err(error))) => Err(End(unreadable(error))),
            SocketEvent::Frame(Some(Ok(Message::Close(_))) | None) => Err(End(None)),
            // Other WebSocket messages are ignored.
            SocketEvent::Frame(Some(Ok(_))) => Ok(()),
        }
    }

    #[crate::boxed]
    async fn frame(&mut self, socket: &mut WebSocket, frame: Bytes) -> Result<(), End> {
        let Ok(frame) = SocketFrame::read(&frame) else {
            let ack = refusal(ErrorCode::Parameters);
            return send(socket, socket_answer(&ack)).await;
        };
        match frame {
            SocketFrame::Ping => send(socket, SocketFrame::Ping.to_bytes()).await,
            SocketFrame::Auth(bean) => {
                let ack = self.authenticate(bean).await;
                send(socket, socket_answer(&ack)).await
            }
            _ if self.name.is_none() => Err(End(Some((POLICY, "the first frame must authenticate")))),
            SocketFrame::Subscribe(bean) if bean.sub_type == Some(ONLINE) => {
                let observed = Observed::begin(Interface::WebSocket, "watch_online");
                self.watcher
                    .get_or_insert_with(|| Watcher::new(&self.service.presence.feed));
                observed.end(&self.service, None);
                Ok(())
            }
            SocketFrame::Subscribe(_) => {
                let ack = refusal(ErrorCode::Parameters);
                send(socket, socket_answer(&ack)).await
            }
            SocketFrame::Push { room, from, data } => match self.push(&room, &from, data).await {
                Ok(()) => Ok(()),
                Err(code) => send(socket, self.push_refused(&room, code)).await,
            },
            SocketFrame::Other(_) => Ok(()),
        }
    }

    #[crate::boxed]
    async fn authenticate(&mut self, bean: AuthBean) -> AdmAck {
        let name = bean.username.unwrap_or_default();
        let password = bean.password.unwrap_or_default();
        let fits = self
            .state
            .access
            .by_password(&self.service, (&name, &password), self.from);
        match fits.await {
            Ok(credential) => {
                self.credential = Some(credential);
                Concerned::default().log(&name, "open_websocket", "done");
                self.name = Some(name);
                AdmAck {
                    ok: Some(true),
                    ..AdmAck::default()
                }
            }
            Err(problem) => {
                Observed::refused(
                    Interface::WebSocket,
                    &self.service,
                    (None, self.from),
                    problem.name(),
                );
                refusal(problem.wire().0)
            }
        }
    }

    /// Returns the stream session ID of an account that pushes through this connection.
    fn guest(&mut self, account: &AccountId) -> Result<SessionId, ErrorCode> {
        if let Some(guest) = self.guests.get(account) {
            return Ok(*guest);
        }
        if self.guests.len() >= PUSHERS_MAX {
            return Err(ErrorCode::OverEntry);
        }
        let guest = random::session_id();
        self.service
            .runtime
            .sessions
            .insert_guest(guest, Arc::clone(&self.mailbox));
        self.guests.insert(account.clone(), guest);
        Ok(guest)
    }

    fn audit(&mut self, account: &AccountId, room: &VirtualRoomId) {
        if self.audited.len() >= AUDITED_MAX {
            self.audited.clear();
        }
        if self.audited.insert((account.clone(), room.clone())) {
            let name = self.name.as_deref().unwrap_or_default();
            let concerned = Concerned::from(account).room(room.as_str());
            concerned.log(name, "push_into_virtual_room", "begun");
        }
    }

    async fn push(&mut self, room: &str, from: &str, data: Bytes) -> Result<(), ErrorCode> {
        let room = VirtualRoomId::new(room).map_err(|_| ErrorCode::Parameters)?;
        let account = AccountId::new(from).map_err(|_| ErrorCode::Parameters)?;
        let guest = self.guest(&account)?;
        self.audit(&account, &room);
        let key = operations::virtual_room_of(&self.service, &account, room).await;
        let room = key.map_err(|_| ErrorCode::Database)?;
        let frame = Frame {
            id: i64::try_from(random::number() >> 1).unwrap_or(1),
            dtype: None,
            body: data,
        };
        let observed = Observed::begin(Interface::WebSocket, "push_into_virtual_room");
        let is_taken = self.service.runtime.streams.push(guest, account, room, frame);
        observed.end(&self.service, (!is_taken).then_some(OVERLOADED.name));
        is_taken.then_some(()).ok_or(ErrorCode::Overload)
    }

    fn push_refused(&self, room: &str, code: ErrorCode) -> Bytes {
        socket_answer(&AdmAck {
            tim_type: Some(socket_command::PUSH.cast_signed()),
            n: Some(room.to_owned()),
            t: Some(i64::from(tim_node_runtime::server_number(
                &self.service.runtime.name,
            ))),
            ..refusal(code)
        })
    }
}

/// Returns the close code and reason for a read error.
fn unreadable(error: axum::Error) -> Option<(u16, &'static str)> {
    let error = error.into_inner();
    match error.downcast_ref::<tungstenite::Error>()? {
        tungstenite::Error::Capacity(_) => Some((TOO_LARGE, "a frame is larger than limits.frame_bytes_max")),
        _ => None,
    }
}

fn refusal(code: ErrorCode) -> AdmAck {
    AdmAck {
        ok: Some(false),
        errcode: Some(code.number()),
        ..AdmAck::default()
    }
}

fn told(news: &PresenceChange) -> Bytes {
    let bean = AdmSubOnlineBean {
        node: Some(news.account.as_str().to_owned()),
        status: Some(if news.online { HAS_COME } else { HAS_GONE }),
    };
    SocketFrame::Subscribe(AdmSubBean {
        sub_type: Some(ONLINE),
        bs: Some(bean.encode_payload(Encoding::Thrift)),
    })
    .to_bytes()
}

/// Writes a frame. A failure or timeout ends the connection.
async fn send(socket: &mut WebSocket, frame: Bytes) -> Result<(), End> {
    match tokio::time::timeout(SEND_LIMIT, socket.send(Message::Binary(frame))).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(End(None)),
        Err(_) => Err(End(Some((TOO_SLOW, "the client is not reading frames")))),
    }
}
