//! A frame-level client that sends exactly what the test specifies.

use super::{WAIT_TIMEOUT, http};
use bytes::Bytes;
use futures::{SinkExt, StreamExt};
use std::time::Duration;
use tim_wire::frame::{SMALL_FRAME_BYTES, client_frame, confirmation_frame, empty_client_frame};
use tim_wire::structs::{business, operation};
use tim_wire::{
    Command, Encoding, ServerFrame, TimAck, TimAuth, TimError, TimMessage, TimMessageList, TimReq, WireStruct,
};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream};

pub const DOMAIN: &str = "tlnet.top";

#[derive(Debug)]
pub struct Raw {
    socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    pub encoding: Encoding,
    /// Whether it behaves like atim, which pads payloads with zeros and accepts no frame above 8 KiB.
    pub is_like_atim: bool,
    /// Frames that arrived while the test waited for another.
    waiting: Vec<ServerFrame>,
    /// The close code and reason, if the close arrived while the test waited for a frame.
    ended: Option<(u16, String)>,
}

pub fn auth(name: &str, password: &str) -> TimAuth {
    TimAuth {
        name: Some(name.to_owned()),
        pwd: Some(password.to_owned()),
        domain: Some(DOMAIN.to_owned()),
        resource: Some("android".to_owned()),
        termtyp: Some(1),
        ..TimAuth::default()
    }
}

/// Posts a frame to `/tim2`, and returns the ack.
pub async fn post(port: u16, command: Command, encoding: Encoding, auth: &TimAuth) -> TimAck {
    let frame = client_frame(command, encoding, &auth.encode_payload(encoding));
    let (code, body) = http::request(port, "POST", "/tim2", &frame).await.unwrap();
    assert_eq!(code, 200);
    assert_eq!(body.first(), Some(&Command::Ack.number()), "{body:?}");
    TimAck::decode_payload(&Bytes::copy_from_slice(&body[1..]), encoding).unwrap()
}

/// Registers an account, and returns its ID.
pub async fn register(port: u16, name: &str, password: &str) -> String {
    let ack = post(port, Command::Register, Encoding::Thrift, &auth(name, password)).await;
    assert!(ack.ok, "{ack:?}");
    ack.n.unwrap()
}

/// Runs a future while these clients keep reading. A client that does not read misses the node's liveness
/// pings.
pub async fn while_there<T>(clients: &mut [&mut Raw], something: impl Future<Output = T>) -> T {
    let stay = futures::future::join_all(clients.iter_mut().map(|client| client.stays()));
    let mut something = std::pin::pin!(something);
    tokio::select! {
        done = &mut something => done,
        _ = stay => something.await,
    }
}

impl Raw {
    pub async fn connect(port: u16) -> Self {
        Self::connect_at(port, "/tim").await
    }

    pub async fn connect_at(port: u16, path: &str) -> Self {
        // A delivery that is still looking for sessions would reach this one live, and not among its offline
        // messages.
        super::virtual_time::settle();
        let url = format!("ws://127.0.0.1:{port}{path}");
        let (socket, _) = tokio_tungstenite::connect_async_with_config(url, None, true)
            .await
            .unwrap();
        Self::on(socket)
    }

    /// Connects with a fixed, small receive buffer, so that the kernel accepts little that the test does not
    /// read.
    pub async fn connect_with_small_window(port: u16) -> Self {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4 << 10).unwrap();
        let stream = socket.connect(([127, 0, 0, 1], port).into()).await.unwrap();
        let url = format!("ws://127.0.0.1:{port}/tim");
        let upgraded = tokio_tungstenite::client_async(url, MaybeTlsStream::Plain(stream)).await;
        Self::on(upgraded.unwrap().0)
    }

    /// Waits until a large frame has filled the receive buffer and the node has stopped writing.
    pub async fn await_stall(&self) {
        let MaybeTlsStream::Plain(stream) = self.socket.get_ref() else {
            panic!("not a plain connection");
        };
        let node = stream.peer_addr().unwrap();
        let client = stream.local_addr().unwrap();
        let addresses = format!(":{:04X} 0100007F:{:04X} ", node.port(), client.port());
        // The node's end of the connection runs the zero-window probe timer, number 4, once nothing more can
        // be sent.
        let is_stalled = |line: &str| {
            let timer = line.split_whitespace().nth(5);
            line.contains(&addresses) && timer.is_some_and(|timer| timer.starts_with("04:"))
        };
        let stalled = async {
            while !std::fs::read_to_string("/proc/net/tcp")
                .unwrap()
                .lines()
                .any(is_stalled)
            {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(WAIT_TIMEOUT, stalled)
            .await
            .expect("a stall in time");
    }

    pub fn on(socket: WebSocketStream<MaybeTlsStream<TcpStream>>) -> Self {
        Self {
            socket,
            encoding: Encoding::Thrift,
            is_like_atim: false,
            waiting: Vec::new(),
            ended: None,
        }
    }

    pub async fn send(&mut self, frame: Bytes) {
        self.socket.send(Message::Binary(frame)).await.unwrap();
    }

    /// Sends frames in one write.
    pub async fn send_together(&mut self, frames: Vec<Bytes>) {
        for frame in frames {
            self.socket.feed(Message::Binary(frame)).await.unwrap();
        }
        self.socket.flush().await.unwrap();
    }

    /// Sends a frame as a WebSocket text message.
    pub async fn send_as_text(&mut self, frame: &Bytes) {
        let text = std::str::from_utf8(frame).unwrap();
        self.socket.send(Message::text(text)).await.unwrap();
    }

    /// Sends a frame as one WebSocket message in several fragments.
    pub async fn send_fragmented(&mut self, frame: &Bytes, fragment_bytes: usize) {
        let count = frame.len().div_ceil(fragment_bytes);
        for (place, fragment) in frame.chunks(fragment_bytes).enumerate() {
            let kind = if place == 0 { Data::Binary } else { Data::Continue };
            let fragment = Bytes::copy_from_slice(fragment);
            let fragment = Frame::message(fragment, OpCode::Data(kind), place + 1 == count);
            self.socket.send(Message::Frame(fragment)).await.unwrap();
        }
    }

    /// Sends a WebSocket ping, and returns the payload of the pong.
    pub async fn websocket_ping(&mut self, payload: &'static [u8]) -> Bytes {
        let ping = Message::Ping(Bytes::from_static(payload));
        self.socket.send(ping).await.unwrap();
        loop {
            let message = tokio::time::timeout(WAIT_TIMEOUT, self.socket.next()).await;
            match message.expect("a pong in time").unwrap().unwrap() {
                Message::Pong(payload) => return payload,
                Message::Binary(frame) => self.waiting.push(ServerFrame::parse(frame).unwrap()),
                other => panic!("{other:?}"),
            }
        }
    }

    pub async fn send_struct(&mut self, command: Command, payload: &impl WireStruct) {
        let mut payload = payload.encode_payload(self.encoding).to_vec();
        if self.is_like_atim {
            // atim sends its whole buffer, which grows by doubling.
            payload.resize(payload.len().next_power_of_two(), 0);
        }
        self.send(client_frame(command, self.encoding, &payload)).await;
    }

    pub async fn login(&mut self, name: &str, password: &str) -> TimAck {
        self.send_struct(Command::Auth, &auth(name, password)).await;
        let ack = self.ack(Command::Auth).await;
        assert!(ack.ok, "{ack:?}");
        ack
    }

    /// Returns the ack of a login that was sent. A transient failure arrives as a close with code 1013, which
    /// is converted to an ack.
    pub async fn login_answer(&mut self) -> TimAck {
        loop {
            let message = tokio::time::timeout(WAIT_TIMEOUT, self.socket.next())
                .await
                .expect("the end of the login in time");
            match message.unwrap().unwrap() {
                Message::Binary(frame) => {
                    let frame = ServerFrame::parse(frame).unwrap();
                    assert_eq!(frame.command(), Some(Command::Ack));
                    return TimAck::decode_payload(&frame.payload, self.encoding).unwrap();
                }
                Message::Close(frame) => {
                    let frame = frame.unwrap();
                    assert_eq!(u16::from(frame.code), 1013, "{frame:?}");
                    let (code, info) = frame.reason.split_once(' ').unwrap();
                    let error = TimError {
                        code: Some(code.parse().unwrap()),
                        info: Some(info.to_owned()),
                    };
                    return TimAck::failure_of(Command::Auth.tim_type(), error);
                }
                _ => {}
            }
        }
    }

    /// Returns the next frame, or `None` once the server has closed.
    pub async fn next(&mut self) -> Option<ServerFrame> {
        if !self.waiting.is_empty() {
            return Some(self.waiting.remove(0));
        }
        self.receive().await
    }

    async fn receive(&mut self) -> Option<ServerFrame> {
        loop {
            let message = tokio::time::timeout(WAIT_TIMEOUT, self.socket.next()).await;
            let message =
                message.unwrap_or_else(|_| panic!("no frame in time; unread: {:?}", self.waiting))?;
            match message.ok()? {
                Message::Binary(frame) => {
                    assert!(!self.is_like_atim || frame.len() <= SMALL_FRAME_BYTES);
                    return Some(ServerFrame::parse(frame).unwrap());
                }
                Message::Text(_) => panic!("clients ignore text frames"),
                Message::Close(frame) => {
                    self.ended = frame.map(|frame| (u16::from(frame.code), frame.reason.to_string()));
                    return None;
                }
                _ => {}
            }
        }
    }

    /// Reads until the connection closes, which answers WebSocket pings, and queues the frames.
    async fn stays(&mut self) {
        while let Some(frame) = self.receive().await {
            self.waiting.push(frame);
        }
    }

    /// Waits until the server closes, and returns the close code.
    pub async fn closed(&mut self) -> Option<u16> {
        self.closed_because().await.map(|(code, _)| code)
    }

    /// Waits until the server closes, and returns the close code and reason.
    pub async fn closed_because(&mut self) -> Option<(u16, String)> {
        if let Some(ended) = self.ended.take() {
            return Some(ended);
        }
        loop {
            let message = tokio::time::timeout(WAIT_TIMEOUT, self.socket.next())
                .await
                .expect("the end in time")?;
            if let Message::Close(frame) = message.ok()? {
                return frame.map(|frame| (u16::from(frame.code), frame.reason.to_string()));
            }
        }
    }

    /// Returns the next frame that fits. Others stay queued.
    pub async fn frame_where(&mut self, fits: impl Fn(&ServerFrame) -> bool) -> ServerFrame {
        if let Some(place) = self.waiting.iter().position(&fits) {
            return self.waiting.remove(place);
        }
        loop {
            let frame = self.receive().await.expect("the connection stays open");
            if fits(&frame) {
                return frame;
            }
            self.waiting.push(frame);
        }
    }

    /// Returns the next frame of a command.
    pub async fn frame(&mut self, command: Command) -> ServerFrame {
        self.frame_where(|frame| frame.command() == Some(command)).await
    }

    /// Returns the next ack of a command.
    pub async fn ack(&mut self, command: Command) -> TimAck {
        let encoding = self.encoding;
        let frame = self
            .frame_where(|frame| {
                frame.command() == Some(Command::Ack)
                    && TimAck::decode_payload(&frame.payload, encoding)
                        .is_ok_and(|ack| ack.tim_type == command.tim_type())
            })
            .await;
        TimAck::decode_payload(&frame.payload, encoding).unwrap()
    }

    /// Removes and returns an ack of a command that is already queued.
    pub fn waiting_ack(&mut self, command: Command) -> Option<TimAck> {
        let encoding = self.encoding;
        let decoded = |frame: &ServerFrame| {
            let ack = TimAck::decode_payload(&frame.payload, encoding).ok()?;
            (frame.command() == Some(Command::Ack) && ack.tim_type == command.tim_type()).then_some(ack)
        };
        let place = self.waiting.iter().position(|frame| decoded(frame).is_some())?;
        decoded(&self.waiting.remove(place))
    }

    /// Returns the next message, and confirms it if the node requests that.
    pub async fn message(&mut self) -> TimMessage {
        let (message, sync_id) = self.unconfirmed_message().await;
        if let Some(sync_id) = sync_id {
            self.confirm(sync_id).await;
        }
        message
    }

    /// Returns the next message and its sync ID, without confirming it.
    pub async fn unconfirmed_message(&mut self) -> (TimMessage, Option<i32>) {
        let frame = self.frame(Command::Message).await;
        let message = TimMessage::decode_payload(&frame.payload, self.encoding).unwrap();
        (message, frame.sync_id)
    }

    pub async fn confirm(&mut self, sync_id: i32) {
        let frame = confirmation_frame(sync_id, self.encoding);
        self.send(frame).await;
    }

    /// Skips messages up to the next notice of a business type, and returns it.
    pub async fn notice(&mut self, business_type: i32) -> TimMessage {
        self.skip_to(|message| message.bn_type == Some(business_type))
            .await
    }

    pub async fn add_friend(&mut self, account: &str) {
        let request = TimReq {
            rtype: Some(business::ADD_ROSTER),
            node: Some(account.to_owned()),
            req_str: Some("hi".to_owned()),
            ..TimReq::default()
        };
        self.send_struct(Command::Business, &request).await;
    }

    pub async fn say(&mut self, to: &str, text: &str) {
        self.say_with_id(to, text, None).await;
    }

    pub async fn say_with_id(&mut self, to: &str, text: &str, id: Option<i64>) {
        let mut message = TimMessage::direct(to, operation::NORMAL);
        message.data_string = Some(text.to_owned());
        message.id = id;
        self.send_struct(Command::Message, &message).await;
    }

    pub async fn ping(&mut self) {
        let frame = empty_client_frame(Command::Ping, self.encoding);
        self.send(frame).await;
        self.frame(Command::Ping).await;
    }

    pub async fn ask_offline(&mut self) {
        let frame = empty_client_frame(Command::OfflineMessages, self.encoding);
        self.send(frame).await;
    }

    /// Whether this device has offline messages. It does not confirm them.
    pub async fn has_missed_something(&mut self) -> bool {
        self.ask_offline().await;
        let answers = [Some(Command::OfflineMessages), Some(Command::OfflineEnd)];
        let answer = self.frame_where(|frame| answers.contains(&frame.command())).await;
        answer.command() == Some(Command::OfflineMessages)
    }

    /// Fetches and confirms all offline messages.
    pub async fn offline(&mut self) -> Vec<TimMessage> {
        self.ask_offline().await;
        let mut all = Vec::new();
        loop {
            let frame = self
                .frame_where(|frame| {
                    matches!(
                        frame.command(),
                        Some(Command::OfflineMessages | Command::OfflineEnd)
                    )
                })
                .await;
            if frame.command() == Some(Command::OfflineEnd) {
                return all;
            }
            let list = TimMessageList::decode_payload(&frame.payload, self.encoding).unwrap();
            all.extend(list.message_list.unwrap_or_default());
            self.confirm(frame.sync_id.expect("batches are confirmed")).await;
        }
    }

    /// Returns a page of history, which may span several frames.
    pub async fn pull(&mut self, request: &TimReq) -> Vec<TimMessage> {
        self.send_struct(Command::PullMessages, request).await;
        let mut page = Vec::new();
        loop {
            let frame = self.frame(Command::PullMessages).await;
            assert_eq!(frame.sync_id, None);
            let list = TimMessageList::decode_payload(&frame.payload, self.encoding).unwrap();
            let messages = list.message_list.unwrap();
            page.extend(messages);
            if list.id.is_none() {
                return page;
            }
        }
    }

    /// Drops the queued frames of a command.
    pub fn forget(&mut self, command: Command) {
        self.waiting.retain(|frame| frame.number != command.number());
    }

    /// Whether no frame of a command arrives within `wait`. Use it only for frames that must not arrive.
    pub async fn silent(&mut self, command: Command, wait: Duration) -> bool {
        tokio::time::timeout(wait, self.frame(command)).await.is_err()
    }

    /// Closes with a code, and waits for the server's close.
    pub async fn close_with(mut self, code: u16) {
        let frame = CloseFrame {
            code: code.into(),
            reason: "".into(),
        };
        let _ = self.socket.close(Some(frame)).await;
        let answered = async { while let Some(Ok(_)) = self.socket.next().await {} };
        tokio::time::timeout(WAIT_TIMEOUT, answered)
            .await
            .expect("the end in time");
    }

    pub async fn close(mut self) {
        self.disconnect().await;
    }

    /// As [`Self::close`], for a client that its owner replaces later.
    pub async fn disconnect(&mut self) {
        let _ = self.socket.close(None).await;
    }
}
