//! Performs actions on real nodes.

use crate::action::{
    Call, Chat, Device, Marker, OPEN, PRIVATE, Request, Role, RoomNumber, RoomRequest, Setting, Text, USERS,
    User, has_file,
};
use crate::state::Model;
use crate::subject::Subject;
use crate::support::http;
use crate::support::messenger::{in_room, request, with_peer};
use crate::support::raw::{self, Raw};
use futures::FutureExt as _;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use tim_wire::extension::message::{ATTACHMENT, EDIT, REACTION};
use tim_wire::extension::{TimRequest, TimResponse};
use tim_wire::structs::{business, message_kind, node_kind, operation};
use tim_wire::{
    Command, Encoding, Tid, TimAck, TimMessage, TimMessageList, TimNodes, TimReq, TimRoomBean, WireStruct,
};

fn text(marker: Marker) -> String {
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

/// What the devices have received since it was last taken.
#[derive(Default)]
pub(crate) struct Received {
    pub(crate) markers: BTreeSet<(User, Device, Marker)>,
    pub(crate) errors: Vec<(User, Device, TimAck)>,
    /// The pages of command 21.
    pub(crate) pages: Vec<Vec<TimMessage>>,
}

/// The accounts and rooms of one history.
pub(crate) struct Driver<'a> {
    pub(crate) subject: &'a Subject,
    names: Vec<String>,
    pub(crate) accounts: Vec<String>,
    pub(crate) rooms: Vec<String>,
    pub(crate) online: BTreeMap<(User, Device), Raw>,
    /// The `mid` of each message, from its echo.
    pub(crate) mids: BTreeMap<Marker, i64>,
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
            let body = json!({"founder": accounts[room], "topic": "topic", "private": room == PRIVATE});
            let (_, made) = subject.call(0, Role::Admin, ("POST", "/rooms"), body).await;
            rooms.push(made["room"].as_str().unwrap().to_owned());
        }
        Self {
            subject,
            paths: Vec::new(),
            names,
            accounts,
            rooms,
            online: BTreeMap::new(),
            mids: BTreeMap::new(),
            received: Received::default(),
        }
    }

    /// Logs a device in, unless it is online, and fetches its offline messages.
    pub(crate) async fn connect(&mut self, user: User, device: Device) {
        if self.online.contains_key(&(user, device)) {
            return;
        }
        let (port, name) = (self.subject.sites[device as usize].client_port, &self.names[user]);
        let mut client = match device {
            Device::Classic => {
                let mut client = Raw::connect(port).await;
                client.login(name, "secret").await;
                client
            }
            Device::Modern => Raw::messenger(port, name, Some("phone"), Encoding::Json).await,
        };
        for message in client.offline().await {
            self.note(user, device, &message.encode_payload(Encoding::Json));
        }
        self.online.insert((user, device), client);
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

    /// Reads and confirms all frames that have arrived.
    pub(crate) async fn receive(&mut self) {
        for (&(user, device), client) in &mut self.online {
            while let Some(frame) = tokio::task::unconstrained(client.next()).now_or_never() {
                let frame = frame.expect("the connection stays open");
                let (payload, encoding) = (&frame.payload, client.encoding);
                self.received
                    .markers
                    .extend(markers(payload).into_iter().map(|marker| (user, device, marker)));
                match frame.command() {
                    Some(Command::Ack) => {
                        let ack = TimAck::decode_payload(payload, encoding).unwrap();
                        self.received
                            .errors
                            .extend((!ack.ok).then_some((user, device, ack)));
                    }
                    Some(Command::Message) => {
                        let message = TimMessage::decode_payload(payload, encoding).unwrap();
                        if message.od_type == operation::NORMAL {
                            self.mids
                                .insert(message.id.unwrap() as Marker, message.mid.unwrap());
                        }
                    }
                    Some(Command::PullMessages) => {
                        let page = TimMessageList::decode_payload(payload, encoding).unwrap();
                        self.received.pages.push(page.message_list.unwrap_or_default());
                    }
                    _ => {}
                }
                if let Some(sync_id) = frame.sync_id {
                    client.confirm(sync_id).await;
                }
            }
        }
    }

    /// Sends a request, and waits until the node has processed it. Returns the response if it is one of command 98.
    pub(crate) async fn send(
        &mut self,
        model: &Model,
        marker: Marker,
        (user, device): (User, Device),
        given: Request,
    ) -> Option<TimResponse> {
        let mut frame = self.frame(model, marker, (user, device), given);
        let client = self.online.get_mut(&(user, device)).unwrap();
        if let (Request::Send(_, within), Frame::Message(_, message)) = (given, &mut frame)
            && has_file(marker, within)
        {
            let port = self.subject.sites[device as usize].client_port;
            message.extend = upload(client, port, message)
                .await
                .map(|id| [(ATTACHMENT.to_owned(), id)].into());
        }
        match frame {
            Frame::Extension(request) => {
                let response = client.try_call(*request).await;
                self.note(user, device, &response.encode_payload(Encoding::Json));
                return Some(response);
            }
            Frame::Message(command, message) => client.send_struct(command, &*message).await,
            Frame::Request(command, request) => client.send_struct(command, &request).await,
            Frame::Nodes(nodes) => client.send_struct(Command::Nodes, &nodes).await,
        }
        client.call(request("info")).await;
        None
    }

    fn frame(&self, model: &Model, marker: Marker, (user, device): (User, Device), given: Request) -> Frame {
        let name = |chat: Chat| match chat {
            Chat::Room(room) => &self.rooms[room],
            Chat::Direct(..) => &self.accounts[chat.peer_of(user).unwrap()],
        };
        let in_chat = |op, chat| match chat {
            Chat::Room(_) => in_room(op, name(chat)),
            Chat::Direct(..) => with_peer(op, name(chat)),
        };
        let message = |od_type, (chat, within): (Chat, Option<RoomNumber>)| {
            let mut message = TimMessage::direct(name(chat), od_type);
            message.room_tid = within.map(|room| Tid::of(&self.rooms[room]));
            if let Chat::Room(_) = chat {
                (message.ms_type, message.room_tid) = (message_kind::ROOM, message.to_tid.take());
            }
            // Only the modern device numbers its edits, reactions and erasures.
            message.id = (od_type == operation::NORMAL || device == Device::Modern).then_some(marker as i64);
            message.data_string = Some(text(marker));
            Box::new(message)
        };
        let on = |command, od_type, target: Marker| {
            let (chat, within) = model.sent[&target];
            let mut message = message(od_type, (chat, within.filter(|_| od_type != operation::BURN)));
            message.mid = Some(self.mids[&target]);
            Frame::Message(command, message)
        };
        let roster =
            |rtype, peer: User, size| business(rtype, (&self.accounts[peer], None), notice(marker, size));
        match given {
            Request::AddFriend(peer, size) => roster(business::ADD_ROSTER, peer, Some(size)),
            Request::RemoveFriend(peer) => roster(business::REMOVE_ROSTER, peer, None),
            Request::Block(peer) => roster(business::BLOCK_ROSTER, peer, None),
            Request::Send(chat, within) => {
                Frame::Message(Command::Message, message(operation::NORMAL, (chat, within)))
            }
            Request::Edit(target) => on(Command::Message, EDIT, target),
            Request::React(target) => on(Command::Message, REACTION, target),
            Request::Revoke(target) => on(Command::RevokeMessage, operation::REVOKE, target),
            Request::Burn(target) => on(Command::BurnMessage, operation::BURN, target),
            Request::MarkRead(target) => extension(TimRequest {
                mid: Some(self.mids[&target]),
                ..in_chat("read", model.sent[&target].0)
            }),
            Request::Download(target) => extension(TimRequest {
                mid: Some(self.mids[&target]),
                ..in_chat("download", model.sent[&target].0)
            }),
            Request::History(chat) if device == Device::Modern => extension(TimRequest {
                limit: Some(100),
                ..in_chat("history", chat)
            }),
            Request::History(chat) => {
                let request = TimReq {
                    rtype: Some(if matches!(chat, Chat::Room(_)) { 2 } else { 1 }),
                    node: Some(name(chat).clone()),
                    req_int: Some(0),
                    req_int2: Some(100),
                    ..TimReq::default()
                };
                Frame::Request(Command::PullMessages, request)
            }
            Request::List => extension(request("conversations")),
            Request::In(room, request) => self.room_frame(marker, &self.rooms[room], request),
        }
    }

    fn room_frame(&self, marker: Marker, room: &str, given: RoomRequest) -> Frame {
        let account = |user: User| self.accounts[user].clone();
        let membership = |rtype, target: Option<User>, size| {
            business(rtype, (room, target.map(account)), notice(marker, size))
        };
        let mut details = TimRoomBean::default();
        match given {
            RoomRequest::Join(size) => return membership(business::ADD_ROOM, None, Some(size)),
            RoomRequest::Add(user, size) => return membership(business::PULL_ROOM, Some(user), Some(size)),
            RoomRequest::Reject(user) => return membership(business::REFUSE_ROOM, Some(user), None),
            RoomRequest::Remove(user) => return membership(business::KICK_ROOM, Some(user), None),
            RoomRequest::Ban(user) => return membership(business::BLOCK_ROOM_MEMBER, Some(user), None),
            RoomRequest::Leave => return membership(business::LEAVE_ROOM, None, None),
            RoomRequest::BlockRoom => return membership(business::BLOCK_ROOM, None, None),
            RoomRequest::Dissolve => return membership(business::CANCEL_ROOM, None, None),
            RoomRequest::Mute(user, on) => {
                let (account, seconds) = (Some(account(user)), Some(mute_seconds(marker, on)));
                return extension(TimRequest {
                    account,
                    seconds,
                    ..in_room("muteMember", room)
                });
            }
            RoomRequest::Configure(setting, on) => {
                let [closed, history_hidden] =
                    [Setting::Closed, Setting::HistoryHidden].map(|one| (one == setting).then_some(on));
                return extension(TimRequest {
                    closed,
                    history_hidden,
                    ..in_room("configureRoom", room)
                });
            }
            RoomRequest::SetManager(user) => details.managers = Some(Vec::from_iter(user.map(account))),
            RoomRequest::Transfer(user) => details.founder = Some(account(user)),
            RoomRequest::Describe(true) => details.cover = Some("x".repeat(40_000)),
            RoomRequest::Describe(false) => details.label = Some("x".repeat(40_000)),
        }
        Frame::Nodes(TimNodes {
            ntype: node_kind::MODIFY_ROOM,
            roommap: Some([(room.to_owned(), details)].into()),
            ..TimNodes::default()
        })
    }

    /// Returns the status and the body of the admin API's response.
    pub(crate) async fn call(&self, model: &Model, marker: Marker, role: Role, call: Call) -> (u16, Value) {
        let account = |user: User| &self.accounts[user];
        let room = |room: RoomNumber| format!("/rooms/{}", self.rooms[room]);
        let history = |chat| self.history_path(chat);
        let (method, path, body) = match call {
            Call::Greet(user, peer) => {
                let path = format!(
                    "/accounts/{}/roster/{}?text={}",
                    account(user),
                    account(peer),
                    text(marker)
                );
                ("PUT", path, Value::Null)
            }
            Call::AddMember(number, user) => ("PUT", room(number) + "/members/" + account(user), Value::Null),
            Call::HandOver(number, user) => ("PATCH", room(number), json!({"founder": account(user)})),
            Call::Silence(number, user, on) => (
                "PUT",
                room(number) + "/muted/" + account(user),
                json!({"seconds": mute_seconds(marker, on)}),
            ),
            Call::Set(number, Setting::Closed, on) => {
                ("PATCH", room(number) + "/settings", json!({"closed": on}))
            }
            Call::Set(number, Setting::HistoryHidden, on) => {
                ("PATCH", room(number) + "/settings", json!({"historyHidden": on}))
            }
            Call::ReadMessages(chat) => ("GET", history(chat), Value::Null),
            Call::DeleteMessage(target) => (
                "DELETE",
                format!("{}/{}", history(model.sent[&target].0), self.mids[&target]),
                Value::Null,
            ),
            Call::DeleteRoom(number) => ("DELETE", room(number) + "?removeMembers=true", Value::Null),
            Call::DeleteAccount(user) => ("DELETE", format!("/accounts/{}", account(user)), Value::Null),
        };
        self.subject.call(marker % 2, role, (method, &path), body).await
    }

    /// Returns the admin API's path of a conversation's history.
    pub(crate) fn history_path(&self, chat: Chat) -> String {
        match chat {
            Chat::Direct(one, other) => format!(
                "/accounts/{}/history/{}",
                self.accounts[one], self.accounts[other]
            ),
            Chat::Room(room) => format!("/rooms/{}/history", self.rooms[room]),
        }
    }
}

/// Uploads a message's text as a file, and returns its ID. Returns `None` if the sender may not write to the conversation.
async fn upload(client: &mut Raw, port: u16, message: &TimMessage) -> Option<String> {
    let content = message.data_string.clone()?;
    let request = TimRequest {
        peer: message.to_node().map(str::to_owned),
        room: message.room_tid.as_ref().map(|room| room.node.clone()),
        name: Some("file".to_owned()),
        size: Some(content.len() as i64),
        ..request("upload")
    };
    let attachment = client.try_call(request).await.attachment?;
    let (status, _) = http::request(port, "PUT", &attachment.path, content.as_bytes())
        .await
        .unwrap();
    assert_eq!(status, 201);
    Some(attachment.id)
}

enum Frame {
    Message(Command, Box<TimMessage>),
    Request(Command, TimReq),
    Nodes(TimNodes),
    Extension(Box<TimRequest>),
}

fn extension(request: TimRequest) -> Frame {
    Frame::Extension(Box::new(request))
}

fn business(rtype: i32, (node, node2): (&str, Option<String>), req_str: Option<String>) -> Frame {
    let request = TimReq {
        rtype: Some(rtype),
        node: Some(node.to_owned()),
        node2,
        req_str,
        ..TimReq::default()
    };
    Frame::Request(Command::Business, request)
}

fn notice(marker: Marker, size: Option<Text>) -> Option<String> {
    size.map(|size| text(marker) + &" ".repeat(if size == Text::Short { 0 } else { 2_000 }))
}

/// A mute outlasts its history, and no two end at the same time.
fn mute_seconds(marker: Marker, on: bool) -> i64 {
    i64::from(on) * 3_600 * marker as i64
}
