//! Performs actions on real nodes.

use crate::model::action::{
    Chat, Device, Marker, OPEN, PRIVATE, Request, RoomNumber, RoomRequest, USERS, User, has_file,
};
use crate::model::checker::BATCH_PAUSE;
use crate::model::frames::Frame;
use crate::model::signals::Signal;
use crate::model::state::Model;
use crate::model::subject::Subject;
use crate::support::http;
use crate::support::messenger::{messenger_auth, request};
use crate::support::raw::{self, Raw};
use futures::FutureExt as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use tim_wire::extension::message::{
    ADDED_MENTIONS, ATTACHMENT, ENCRYPTED_PLACEHOLDER, KEY_EPOCH, MENTIONS, REACTION,
};
use tim_wire::extension::{self, TimEvent, TimRequest, TimResponse, event, login};
use tim_wire::structs::{business, operation};
use tim_wire::{
    Command, Encoding, ServerFrame, TimAck, TimAuth, TimMessage, TimMessageList, TimNodes, TimReq, WireStruct,
};

/// The IDs of the devices with credentials.
pub(crate) const LAPTOP: &str = "laptop";
pub(crate) const BOT: &str = "bot";

pub(crate) fn text(marker: Marker) -> String {
    format!("~marker{marker}~")
}

/// Finds the markers in data of any encoding.
pub(crate) fn markers(data: &[u8]) -> Vec<Marker> {
    let data = String::from_utf8_lossy(data);
    let numbers = data
        .split("~marker")
        .skip(1)
        .filter_map(|rest| rest.split_once('~'));
    numbers.map(|(number, _)| number.parse().unwrap()).collect()
}

/// The frames and notifications that the devices have received since the last check.
#[derive(Default)]
pub(crate) struct Received {
    pub(crate) markers: BTreeSet<(User, Device, Marker)>,
    pub(crate) errors: Vec<(User, Device, TimAck)>,
    /// A push notification is filed under the modern device.
    pub(crate) signals: BTreeSet<(User, Device, Signal)>,
    /// The `mid` in the acknowledgement of a revoke or burn.
    pub(crate) erased: Option<i64>,
    /// The IDs of the messages, edits, reactions and erasures.
    pub(crate) ids: BTreeSet<(User, Device, i64)>,
    /// The pages of command 21.
    pub(crate) pages: Vec<Vec<TimMessage>>,
    /// The frames of command 42.
    pub(crate) nodes: Vec<TimNodes>,
}

/// The accounts and rooms of one history.
pub(crate) struct Driver<'a> {
    pub(crate) subject: &'a Subject,
    pub(crate) names: Vec<String>,
    pub(crate) accounts: Vec<String>,
    pub(crate) rooms: Vec<String>,
    pub(crate) online: BTreeMap<(User, Device), Raw>,
    /// The latest `watch` of each device since its login.
    pub(crate) watched: BTreeMap<(User, Device), Option<RoomNumber>>,
    /// The rewind epoch that each device has learnt last, from its login or from an event.
    pub(crate) epochs: BTreeMap<(User, Device), Option<i64>>,
    /// The `mid` of each message, from its echo.
    pub(crate) mids: BTreeMap<Marker, i64>,
    /// The frame that the latest step has sent, if it was a message.
    pub(crate) last_message: Option<(Command, Box<TimMessage>)>,
    /// The links and credentials.
    pub(crate) tokens: BTreeMap<Marker, String>,
    pub(crate) received: Received,
    /// The download paths that users have obtained, with their messages.
    pub(crate) paths: Vec<(User, Marker, String)>,
}

impl<'a> Driver<'a> {
    pub(crate) async fn start(subject: &'a Subject) -> Self {
        static NEXT: AtomicUsize = AtomicUsize::new(0);
        let name = |_| format!("user{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let names: Vec<String> = (0..USERS).map(name).collect();
        let accounts = futures::future::join_all(
            names
                .iter()
                .map(|name| raw::register(subject.sites[0].client_port, name, "secret")),
        )
        .await;
        let mut rooms = Vec::new();
        for room in [PRIVATE, OPEN] {
            rooms.push(subject.create_room(room, &accounts[room]).await);
        }
        Self {
            names,
            ..Self::new(subject, accounts, rooms)
        }
    }

    /// The caller logs the devices in.
    pub(crate) fn new(subject: &'a Subject, accounts: Vec<String>, rooms: Vec<String>) -> Self {
        Self {
            subject,
            paths: Vec::new(),
            names: Vec::new(),
            accounts,
            rooms,
            online: BTreeMap::new(),
            watched: BTreeMap::new(),
            epochs: BTreeMap::new(),
            mids: BTreeMap::new(),
            last_message: None,
            tokens: BTreeMap::new(),
            received: Received::default(),
        }
    }

    /// Logs a device in, unless it is online, and fetches its offline messages.
    pub(crate) async fn connect(&mut self, user: User, device: Device) {
        if self.online.contains_key(&(user, device)) {
            return;
        }
        let port = self.subject.sites[device as usize].client_port;
        let name = &self.names[user];
        let mut client = Raw::connect(port).await;
        let epoch = match device {
            Device::Classic => client.login(name, "secret").await.t2,
            Device::Modern => {
                let auth = messenger_auth(name, Some("phone"));
                client.encoding = Encoding::Json;
                client.accepted(Command::Auth, &auth).await.t2
            }
        };
        self.watched.remove(&(user, device));
        self.epochs.insert((user, device), epoch);
        for message in client.offline().await {
            self.note(user, device, &message.encode_payload(Encoding::Json));
        }
        self.online.insert((user, device), client);
    }

    pub(crate) async fn register_push(&self, user: User) {
        let port = self.subject.sites[Device::Modern as usize].client_port;
        let mut client = Raw::messenger(port, &self.names[user], Some("tablet"), Encoding::Thrift).await;
        client.offline().await;
        let registration = TimRequest {
            provider: Some("web".to_owned()),
            address: Some(self.subject.push.endpoint(&self.names[user])),
            ..request("registerPush")
        };
        client.call(registration).await;
        client.close_with(1000).await;
    }

    pub(crate) async fn remember(&mut self, marker: Marker, user: User) {
        let port = self.subject.sites[marker % 2].client_port;
        let mut client = Raw::messenger(port, &self.names[user], Some(LAPTOP), Encoding::Thrift).await;
        let token = client.call(request("deviceCredential")).await.token;
        self.tokens.insert(marker, token.unwrap());
        client.close_with(1000).await;
    }

    /// Returns the account that a credential logs in to.
    pub(crate) async fn log_in(&self, marker: Marker, credential: Marker) -> Option<User> {
        let token = self.tokens[&credential].clone();
        let device = if token.starts_with("tim-bot-") {
            BOT
        } else {
            LAPTOP
        };
        let mut extend = messenger_auth("", Some(device)).extend;
        extend
            .get_or_insert_default()
            .insert(login::CREDENTIAL.to_owned(), token);
        let auth = TimAuth {
            extend,
            ..TimAuth::default()
        };
        let mut client = Raw::connect(self.subject.sites[marker % 2].client_port).await;
        client.send_struct(Command::Auth, &auth).await;
        let ack = client.login_answer().await;
        client.close_with(1000).await;
        ack.ok.then(|| self.user(&ack.n.unwrap()))
    }

    pub(crate) async fn disconnect(&mut self, user: User, device: Device) {
        if let Some(client) = self.online.remove(&(user, device)) {
            client.close_with(1000).await;
        }
    }

    fn note(&mut self, user: User, device: Device, data: &[u8]) {
        let found = markers(data).into_iter().map(|marker| (user, device, marker));
        self.received.markers.extend(found);
    }

    pub(crate) fn user(&self, account: &str) -> User {
        self.accounts.iter().position(|one| one == account).unwrap()
    }

    /// Returns the conversation that a frame to `user` names.
    pub(crate) fn chat(&self, user: User, peer: Option<&str>, room: Option<&str>) -> Chat {
        match room {
            Some(room) => Chat::Room(self.rooms.iter().position(|one| one == room).unwrap()),
            None => Chat::between(user, self.user(peer.unwrap())),
        }
    }

    /// Reads and confirms all frames that have arrived, and takes the push notifications.
    pub(crate) async fn receive(&mut self) {
        let mut frames = Vec::new();
        for (&receiver, client) in &mut self.online {
            while let Some(frame) = tokio::task::unconstrained(client.next()).now_or_never() {
                let frame = frame.expect("the connection stays open");
                if let Some(sync_id) = frame.sync_id {
                    client.confirm(sync_id).await;
                }
                frames.push((receiver, frame, client.encoding));
            }
        }
        for ((user, device), frame, encoding) in frames {
            let signal = self.decode((user, device), &frame, encoding);
            if !matches!(signal, Some(Signal::Transient(_) | Signal::Piece(..))) {
                self.note(user, device, &frame.payload);
            }
            self.received
                .signals
                .extend(signal.map(|signal| (user, device, signal)));
        }
        while let Some(push) = self.subject.push.try_next() {
            assert!(
                push.body.is_empty() && markers(format!("{push:?}").as_bytes()).is_empty(),
                "{push:?}"
            );
            let user = self.names.iter().position(|name| *name == push.device);
            self.received
                .signals
                .extend(user.map(|user| (user, Device::Modern, Signal::Wake)));
        }
    }

    fn decode(
        &mut self,
        (user, device): (User, Device),
        frame: &ServerFrame,
        encoding: Encoding,
    ) -> Option<Signal> {
        let payload = &frame.payload;
        match frame.command() {
            _ if frame.number == extension::COMMAND => {
                let event = TimResponse::decode_payload(payload, encoding)
                    .unwrap()
                    .event
                    .unwrap();
                // It only tells an address's devices to ask for their standby's credential.
                if event.kind == event::CHANGED && event.peer.is_none() && event.room.is_none() {
                    assert!(self.accounts[user].starts_with("tim1"), "{event:?}");
                    return None;
                }
                if event.kind != event::REWIND {
                    return Some(self.signal_of(user, &event));
                }
                self.epochs.insert((user, device), event.rewind_epoch);
            }
            Some(Command::Ack) => match TimAck::decode_payload(payload, encoding).unwrap() {
                ack if !ack.ok => self.received.errors.push((user, device, ack)),
                ack => self.received.erased = ack.t2,
            },
            Some(Command::Message) => {
                let message = TimMessage::decode_payload(payload, encoding).unwrap();
                self.received.ids.extend(message.id.map(|id| (user, device, id)));
                match message.od_type {
                    operation::NORMAL => {
                        _ = self
                            .mids
                            .insert(message.id.unwrap() as Marker, message.mid.unwrap())
                    }
                    operation::STREAM => return Some(Signal::Transient(markers(payload)[0])),
                    operation::REVOKE | operation::BURN => {
                        return Some(Signal::Erased(message.od_type, message.mid.unwrap()));
                    }
                    REACTION if markers(payload).is_empty() => {
                        return Some(Signal::Unreacted(message.mid.unwrap()));
                    }
                    operation::BUSINESS => return Some(Signal::Notice(message.bn_type.unwrap())),
                    _ => {}
                }
            }
            Some(Command::PullMessages) => {
                let page = TimMessageList::decode_payload(payload, encoding).unwrap();
                self.received.pages.push(page.message_list.unwrap_or_default());
            }
            Some(Command::Nodes) => {
                let nodes = TimNodes::decode_payload(payload, encoding).unwrap();
                self.received.nodes.push(nodes);
            }
            _ => {}
        }
        None
    }

    fn signal_of(&self, user: User, event: &TimEvent) -> Signal {
        let actor = || self.user(event.account.as_ref().unwrap());
        if event.kind == event::PROFILE {
            return Signal::Profile(actor());
        }
        let chat = self.chat(user, event.peer.as_deref(), event.room.as_deref());
        match event.kind.as_str() {
            event::CHANGED => Signal::Changed(chat),
            event::READ => Signal::Read(chat, actor(), event.mid.unwrap()),
            event::TYPING => Signal::Typing(chat, actor()),
            event::PINS => Signal::Pins(chat),
            event::PIECE => Signal::Piece(chat, actor(), event.message_id.unwrap() as Marker),
            event::DISCARDED => Signal::Discarded(chat, actor(), event.message_id.unwrap() as Marker),
            _ => panic!("{event:?}"),
        }
    }

    /// Sends a request, and waits until the node has processed it. Returns the response if it is one of
    /// command 98.
    pub(crate) async fn send(
        &mut self,
        model: &Model,
        marker: Marker,
        (user, device): (User, Device),
        given: Request,
    ) -> Option<TimResponse> {
        let mut frame = self.frame(model, marker, (user, device), given);
        if let Request::Abandon(_) = given {
            self.disconnect(user, device).await;
            tokio::time::sleep(BATCH_PAUSE).await;
            self.connect(user, device).await;
        }
        let prelude = self.prelude(model, marker, user, given);
        let client = self.online.get_mut(&(user, device)).unwrap();
        let mut file = None;
        if let Some(prelude) = prelude {
            let response = client.try_call(prelude).await;
            if response.error.is_some() && !matches!(given, Request::Finish(_)) {
                return Some(response);
            }
            file = response.attachment.map(|copy| copy.id);
        }
        match (given, &mut frame) {
            (_, Frame::Message(Command::Message, message)) if self.subject.federation.is_some() => {
                encrypt(client, message).await
            }
            (Request::Send(_, within), Frame::Message(_, message)) if has_file(marker, within) => {
                file = upload(client, self.subject.sites[device as usize].client_port, message).await;
            }
            (Request::Export, _) => {
                for rtype in [
                    business::ROSTER,
                    business::BLOCK_ROSTER_LIST,
                    business::USER_ROOMS,
                    business::BLOCK_ROOM_LIST,
                ] {
                    let list = TimReq {
                        rtype: Some(rtype),
                        ..TimReq::default()
                    };
                    client.send_struct(Command::Business, &list).await;
                }
            }
            _ => {}
        }
        match frame {
            Frame::Extension(request) => {
                return Some(self.exchange(marker, (user, device), given, *request).await);
            }
            Frame::Message(command, mut message) => {
                if let Some(id) = file {
                    message
                        .extend
                        .get_or_insert_default()
                        .insert(ATTACHMENT.to_owned(), id);
                }
                client.send_struct(command, &*message).await;
                self.last_message = Some((command, message));
            }
            Frame::Request(command, request) => client.send_struct(command, &request).await,
            Frame::Nodes(nodes) => client.send_struct(Command::Nodes, &nodes).await,
        }
        client.call(request("info")).await;
        None
    }

    /// Joins the pages of a response, and keeps what later steps refer to.
    async fn exchange(
        &mut self,
        marker: Marker,
        (user, device): (User, Device),
        given: Request,
        mut request: TimRequest,
    ) -> TimResponse {
        let client = self.online.get_mut(&(user, device)).unwrap();
        let mut items = Vec::new();
        let mut response = loop {
            let mut page = client.try_call(request.clone()).await;
            items.extend(page.messages.take().into_iter().flatten());
            match given {
                Request::Search(_) | Request::Mentions if page.more == Some(true) => {
                    request.token = page.token
                }
                Request::Newer(..) if page.more == Some(true) => {
                    request.after = items.last().unwrap().message.mid
                }
                _ => break page,
            }
        };
        let mid = match given {
            Request::Abandon(_) => items.first().and_then(|item| item.message.mid),
            _ => response.mid,
        };
        self.mids.extend(mid.map(|mid| (marker, mid)));
        if let Request::Watch(room) = given {
            self.watched.insert((user, device), room);
        }
        if let Request::In(_, RoomRequest::CreateLink) = given {
            self.tokens
                .extend(response.token.clone().map(|token| (marker, token)));
        }
        response.messages = Some(items);
        self.note(user, device, &response.encode_payload(Encoding::Json));
        response
    }
}

/// Returns a request for a message's conversation.
fn about(op: &str, message: &TimMessage) -> TimRequest {
    TimRequest {
        peer: message.to_node().map(str::to_owned),
        room: message.room_tid.as_ref().map(|room| room.node.clone()),
        ..request(op)
    }
}

/// Makes a message's text its ciphertext. Nodes check only the key epoch.
async fn encrypt(client: &mut Raw, message: &mut TimMessage) {
    let epoch = client.try_call(about("conversationKeys", message)).await.epoch;
    let extend = message.extend.get_or_insert_default();
    extend.extend(epoch.map(|epoch| (KEY_EPOCH.to_owned(), epoch)));
    extend.remove(MENTIONS);
    extend.remove(ADDED_MENTIONS);
    message.data_binary = message
        .data_string
        .replace(ENCRYPTED_PLACEHOLDER.to_owned())
        .map(Into::into);
}

/// Uploads a message's text as a file, and returns its ID. Returns `None` if the sender may not write to the
/// conversation.
async fn upload(client: &mut Raw, port: u16, message: &TimMessage) -> Option<String> {
    let content = text(message.id? as Marker);
    let request = TimRequest {
        name: Some("file".to_owned()),
        size: Some(content.len() as i64),
        ..about("upload", message)
    };
    let attachment = client.try_call(request).await.attachment?;
    let (status, _) = http::request(port, "PUT", &attachment.path, content.as_bytes())
        .await
        .unwrap();
    assert_eq!(status, 201);
    Some(attachment.id)
}
