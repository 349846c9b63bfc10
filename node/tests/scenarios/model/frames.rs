//! Turns requests into frames.

use crate::model::action::{
    Chat, Device, Marker, Policy, Request, RoomNumber, RoomRequest, SETTINGS, Text, USERS, User, is_burnable,
    mentioned,
};
use crate::model::driver::{Driver, LAPTOP, text};
use crate::model::hook::CENSORED;
use crate::model::state::Model;
use crate::support::messenger::{in_room, request, with_peer};
use std::collections::BTreeMap;
use tim_wire::extension::TimRequest;
use tim_wire::extension::message::{ADDED_MENTIONS, BURNABLE, EDIT, EVERYONE, MENTIONS, REACTION, REPLY_TO};
use tim_wire::structs::{business, message_kind, node_kind, operation};
use tim_wire::{Command, Tid, TimMessage, TimNodes, TimReq, TimRoomBean};

/// Small, so that responses have several pages.
const PAGE: i32 = 4;
/// A link outlasts its history, also with a wrong clock.
pub(crate) const LINK_SECONDS: i64 = 7 * 86_400;

impl Driver<'_> {
    pub(crate) fn name(&self, user: User, chat: Chat) -> &str {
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

    /// Returns the text that a client sends in a message or an edit.
    pub(crate) fn content(&self, marker: Marker) -> String {
        match self.subject.policy {
            Policy::Plain | Policy::Assigned => text(marker),
            Policy::Strict | Policy::Tight => text(marker) + &text(CENSORED),
        }
    }

    /// Returns the quote and the mentions of the message `id`, which is written from step `marker` on.
    pub(crate) fn extend(
        &self,
        model: &Model,
        (marker, id): (Marker, Marker),
        chat: Chat,
    ) -> BTreeMap<String, String> {
        let quote = model
            .quoted(marker, chat)
            .map(|quoted| (REPLY_TO.to_owned(), self.mids[&quoted].to_string()));
        let mark =
            (model.policy.is_strict() && is_burnable(id)).then(|| (BURNABLE.to_owned(), "1".to_owned()));
        quote
            .into_iter()
            .chain(self.mentions(MENTIONS, id))
            .chain(mark)
            .collect()
    }

    /// Returns the entry of `extend` with the users that a step mentions.
    fn mentions(&self, key: &str, marker: Marker) -> Option<(String, String)> {
        let accounts = Vec::from_iter(
            mentioned(marker)
                .into_iter()
                .map(|user| self.accounts[user].as_str()),
        );
        let value = match accounts.len() {
            0 => return None,
            USERS => EVERYONE.to_owned(),
            _ => accounts.join(","),
        };
        Some((key.to_owned(), value))
    }

    /// Returns the request that precedes a step's [`frame`](Self::frame).
    pub(crate) fn prelude(
        &self,
        model: &Model,
        marker: Marker,
        user: User,
        given: Request,
    ) -> Option<TimRequest> {
        Some(match given {
            Request::Forward(target, chat) => {
                let to = self.in_chat("", user, chat);
                TimRequest {
                    mid: Some(self.mids[&target]),
                    to_peer: to.peer,
                    to_room: to.room,
                    ..self.in_chat("copyAttachment", user, model.sent[&target].0)
                }
            }
            Request::Start(chat, id) => TimRequest {
                message_id: Some(id as i64),
                extend: Some(self.extend(model, (marker, id), chat)),
                ..self.in_chat("startMessage", user, chat)
            },
            Request::Finish(_) => piece(marker, self.content(marker).len(), ".".to_owned()),
            _ => return None,
        })
    }

    pub(crate) fn message(
        &self,
        (marker, user, device): (Marker, User, Device),
        od_type: i8,
        (chat, within): (Chat, Option<RoomNumber>),
    ) -> Box<TimMessage> {
        let mut message = TimMessage::direct(self.name(user, chat), od_type);
        message.room_tid = within.map(|room| Tid::of(&self.rooms[room]));
        if let Chat::Room(_) = chat {
            message.ms_type = message_kind::ROOM;
            message.room_tid = message.to_tid.take();
        }
        // Only the modern device numbers its edits, reactions and erasures.
        message.id = (od_type == operation::NORMAL || device == Device::Modern).then_some(marker as i64);
        message.data_string = Some(match od_type {
            operation::NORMAL | EDIT => self.content(marker),
            _ => text(marker),
        });
        Box::new(message)
    }

    pub(crate) fn frame(
        &self,
        model: &Model,
        marker: Marker,
        (user, device): (User, Device),
        given: Request,
    ) -> Frame {
        let message = |od_type, place| self.message((marker, user, device), od_type, place);
        let on = |command, od_type, target: Marker| {
            let (chat, within) = model.sent[&target];
            let mut message = message(od_type, (chat, within.filter(|_| od_type != operation::BURN)));
            message.mid = Some(self.mids[&target]);
            let added = self.mentions(ADDED_MENTIONS, marker).filter(|_| od_type == EDIT);
            message.extend = added.map(|entry| [entry].into());
            Frame::Message(command, message)
        };
        let send = |chat, within| {
            let mut message = message(operation::NORMAL, (chat, within));
            message.extend =
                Some(self.extend(model, (marker, marker), chat)).filter(|extend| !extend.is_empty());
            Frame::Message(Command::Message, message)
        };
        let roster =
            |rtype, peer: User, size| business(rtype, (&self.accounts[peer], None), notice(marker, size));
        match given {
            Request::AddFriend(peer, size) => roster(business::ADD_ROSTER, peer, Some(size)),
            Request::RemoveFriend(peer) => roster(business::REMOVE_ROSTER, peer, None),
            Request::Block(peer) => roster(business::BLOCK_ROSTER, peer, None),
            Request::Send(chat, within) => send(chat, within),
            Request::Forward(_, chat) => send(chat, None),
            Request::Stream(chat, within) => {
                Frame::Message(Command::Message, message(operation::STREAM, (chat, within)))
            }
            Request::Signal(chat) => Frame::Message(
                Command::Message,
                message(operation::APPLICATION_FIRST, (chat, None)),
            ),
            Request::Edit(target) => on(Command::Message, EDIT, target),
            Request::React(target) => on(Command::Message, REACTION, target),
            Request::Unreact(target) => {
                let mut message = message(REACTION, model.sent[&target]);
                message.mid = Some(self.mids[&target]);
                message.data_string = None;
                Frame::Message(Command::Message, message)
            }
            Request::Revoke(target) => on(Command::RevokeMessage, operation::REVOKE, target),
            Request::Burn(target) => on(Command::BurnMessage, operation::BURN, target),
            Request::History(chat) if device == Device::Classic => {
                let request = TimReq {
                    rtype: Some(if matches!(chat, Chat::Room(_)) { 2 } else { 1 }),
                    node: Some(self.name(user, chat).to_owned()),
                    req_int: Some(0),
                    req_int2: Some(100),
                    ..TimReq::default()
                };
                Frame::Request(Command::PullMessages, request)
            }
            Request::Export => Frame::Nodes(TimNodes {
                ntype: node_kind::ROOM_INFO,
                nodelist: Some(self.rooms.clone()),
                ..TimNodes::default()
            }),
            Request::In(room, request) => self.room_frame(marker, &self.rooms[room], request),
            _ => extension(self.extension(model, marker, user, given)),
        }
    }

    fn extension(&self, model: &Model, marker: Marker, user: User, given: Request) -> TimRequest {
        let in_chat = |op, chat| self.in_chat(op, user, chat);
        let at = |op, target: Marker| TimRequest {
            mid: Some(self.mids[&target]),
            ..in_chat(op, model.sent[&target].0)
        };
        let mut request = match given {
            Request::Start(_, id) => piece(id, 0, self.content(id)),
            Request::Finish(_) => request("finishMessage"),
            Request::Type(chat) => in_chat("typing", chat),
            Request::Watch(None) => request("watch"),
            Request::Watch(Some(room)) => in_chat("watch", Chat::Room(room)),
            Request::RemoveReaction(target, _) => at("removeReaction", target),
            Request::Pin(target, _) => at("pinMessage", target),
            Request::MarkRead(target) => at("read", target),
            Request::MuteChat(target, _) | Request::MarkUnread(target) => {
                in_chat("preferences", model.sent[&target].0)
            }
            Request::Clear(target) => at("clearHistory", target),
            Request::Hide(chat) => in_chat("hide", chat),
            Request::Download(target) => at("download", target),
            // The writer of an abandoned message finds its `mid` in history.
            Request::History(chat) | Request::Newer(chat, _) | Request::Abandon(chat) => {
                in_chat("history", chat)
            }
            Request::Search(chat) => chat.map_or_else(|| request("search"), |chat| in_chat("search", chat)),
            Request::Report(target) => at("report", target),
            Request::ReportChat(chat) => in_chat("report", chat),
            Request::Pins(chat) => in_chat("pins", chat),
            Request::Receipts(chat) => in_chat("receipts", chat),
            Request::Find(_) => request("findAccount"),
            Request::Forget => request("removeDevice"),
            Request::List => request("conversations"),
            Request::Mentions => request("mentions"),
            _ => unreachable!("{given:?} has another command"),
        };
        match given {
            Request::Finish(_) => request.message_id = Some(marker as i64),
            Request::RemoveReaction(_, author) => request.account = Some(self.accounts[author].clone()),
            Request::Pin(_, on) => request.pinned = Some(on),
            Request::MuteChat(_, on) => request.muted = Some(on),
            Request::MarkUnread(_) => request.marked_unread = Some(true),
            Request::Mentions => request.limit = Some(PAGE),
            Request::History(_) => request.limit = Some(100),
            Request::Newer(chat, after) => {
                let mid = model.quoted(after + 1, chat).map_or(0, |last| self.mids[&last]);
                request.after = Some(mid);
                request.limit = Some(PAGE);
            }
            Request::Search(_) => {
                request.text = Some(needle(marker));
                request.limit = Some(PAGE);
            }
            Request::Find(other) => request.name = Some(self.names[other].clone()),
            Request::Report(_) | Request::ReportChat(_) => request.reason = Some("spam".to_owned()),
            Request::Forget => request.device = Some(LAPTOP.to_owned()),
            _ => {}
        }
        request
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
            RoomRequest::Accept => return extension(in_room("acceptInvitation", room)),
            RoomRequest::Decline => return extension(in_room("declineInvitation", room)),
            RoomRequest::Invitations => return extension(in_room("invitations", room)),
            RoomRequest::RevokeLinks => return extension(in_room("revokeLinks", room)),
            RoomRequest::CreateLink => {
                return extension(TimRequest {
                    seconds: Some(LINK_SECONDS),
                    ..in_room("createLink", room)
                });
            }
            RoomRequest::Follow(link) => {
                return extension(TimRequest {
                    token: Some(self.tokens[&link].clone()),
                    ..request("joinByLink")
                });
            }
            RoomRequest::Mute(user, on) => {
                let account = Some(account(user));
                let seconds = Some(mute_seconds(marker, on));
                return extension(TimRequest {
                    account,
                    seconds,
                    ..in_room("muteMember", room)
                });
            }
            RoomRequest::Configure(setting, on) => {
                let [closed, history_hidden, announcement] =
                    SETTINGS.map(|one| (one == setting).then_some(on));
                return extension(TimRequest {
                    closed,
                    history_hidden,
                    announcement,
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

fn piece(id: Marker, offset: usize, text: String) -> TimRequest {
    TimRequest {
        message_id: Some(id as i64),
        offset: Some(offset as i64),
        text: Some(text),
        ..request("appendMessage")
    }
}

/// Returns a step's search term. It matches all texts, or those whose number starts with one digit.
pub(crate) fn needle(marker: Marker) -> String {
    if marker.is_multiple_of(2) {
        "~MARKER".to_owned()
    } else {
        format!("~Marker{}", 1.max(marker / 12))
    }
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
