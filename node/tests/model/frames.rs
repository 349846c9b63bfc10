//! Turns requests into frames.

use crate::action::{Chat, Device, Marker, Request, RoomNumber, RoomRequest, Setting, Text, User};
use crate::driver::{Driver, text};
use crate::state::Model;
use crate::support::messenger::{in_room, request, with_peer};
use tim_wire::extension::TimRequest;
use tim_wire::extension::message::{EDIT, REACTION, REPLY_TO};
use tim_wire::structs::{business, message_kind, node_kind, operation};
use tim_wire::{Command, Tid, TimMessage, TimNodes, TimReq, TimRoomBean};

impl Driver<'_> {
    fn name(&self, user: User, chat: Chat) -> &str {
        match chat {
            Chat::Room(room) => &self.rooms[room],
            Chat::Direct(..) => &self.accounts[chat.peer_of(user).unwrap()],
        }
    }

    pub(crate) fn in_chat(&self, op: &str, user: User, chat: Chat) -> TimRequest {
        match chat {
            Chat::Room(_) => in_room(op, self.name(user, chat)),
            Chat::Direct(..) => with_peer(op, self.name(user, chat)),
        }
    }

    fn message(
        &self,
        (marker, user, device): (Marker, User, Device),
        od_type: i8,
        (chat, within): (Chat, Option<RoomNumber>),
    ) -> Box<TimMessage> {
        let mut message = TimMessage::direct(self.name(user, chat), od_type);
        message.room_tid = within.map(|room| Tid::of(&self.rooms[room]));
        if let Chat::Room(_) = chat {
            (message.ms_type, message.room_tid) = (message_kind::ROOM, message.to_tid.take());
        }
        // Only the modern device numbers its edits, reactions and erasures.
        message.id = (od_type == operation::NORMAL || device == Device::Modern).then_some(marker as i64);
        message.data_string = Some(text(marker));
        Box::new(message)
    }

    pub(crate) fn frame(
        &self,
        model: &Model,
        marker: Marker,
        (user, device): (User, Device),
        given: Request,
    ) -> Frame {
        let in_chat = |op, chat| self.in_chat(op, user, chat);
        let message = |od_type, place| self.message((marker, user, device), od_type, place);
        let on = |command, od_type, target: Marker| {
            let (chat, within) = model.sent[&target];
            let mut message = message(od_type, (chat, within.filter(|_| od_type != operation::BURN)));
            message.mid = Some(self.mids[&target]);
            Frame::Message(command, message)
        };
        let at = |op, target: Marker| TimRequest {
            mid: Some(self.mids[&target]),
            ..in_chat(op, model.sent[&target].0)
        };
        let roster =
            |rtype, peer: User, size| business(rtype, (&self.accounts[peer], None), notice(marker, size));
        match given {
            Request::AddFriend(peer, size) => roster(business::ADD_ROSTER, peer, Some(size)),
            Request::RemoveFriend(peer) => roster(business::REMOVE_ROSTER, peer, None),
            Request::Block(peer) => roster(business::BLOCK_ROSTER, peer, None),
            Request::Send(chat, within) => {
                let mut message = message(operation::NORMAL, (chat, within));
                let quoted = model.quoted(marker, chat).map(|quoted| self.mids[&quoted]);
                message.extend = quoted.map(|mid| [(REPLY_TO.to_owned(), mid.to_string())].into());
                Frame::Message(Command::Message, message)
            }
            Request::Stream(chat, within) => {
                Frame::Message(Command::Message, message(operation::STREAM, (chat, within)))
            }
            Request::Type(chat) => extension(in_chat("typing", chat)),
            Request::Edit(target) => on(Command::Message, EDIT, target),
            Request::React(target) => on(Command::Message, REACTION, target),
            Request::Revoke(target) => on(Command::RevokeMessage, operation::REVOKE, target),
            Request::Burn(target) => on(Command::BurnMessage, operation::BURN, target),
            Request::MarkRead(target) => extension(at("read", target)),
            Request::Download(target) => extension(at("download", target)),
            Request::MuteChat(target, on) => extension(TimRequest {
                muted: Some(on),
                ..in_chat("preferences", model.sent[&target].0)
            }),
            Request::History(chat) if device == Device::Modern => extension(TimRequest {
                limit: Some(100),
                ..in_chat("history", chat)
            }),
            Request::History(chat) => {
                let request = TimReq {
                    rtype: Some(if matches!(chat, Chat::Room(_)) { 2 } else { 1 }),
                    node: Some(self.name(user, chat).to_owned()),
                    req_int: Some(0),
                    req_int2: Some(100),
                    ..TimReq::default()
                };
                Frame::Request(Command::PullMessages, request)
            }
            Request::Receipts(chat) => extension(in_chat("receipts", chat)),
            Request::Export => Frame::Nodes(TimNodes {
                ntype: node_kind::ROOM_INFO,
                nodelist: Some(self.rooms.clone()),
                ..TimNodes::default()
            }),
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
}

pub(crate) enum Frame {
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
pub(crate) fn mute_seconds(marker: Marker, on: bool) -> i64 {
    i64::from(on) * 3_600 * marker as i64
}
