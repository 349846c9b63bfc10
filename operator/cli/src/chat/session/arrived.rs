//! Handles and displays client events.

use super::selection::Selection;
use super::{MARK_READ_MAX, Session};
use crate::terminal::{Colour, Painted, sanitize};
use std::time::{Duration, Instant};
use tim_app::Item;
use tim_app::transcript::{Entry, Kind};
use tim_client::Event;
use tim_client::messenger::{Chat, Update};
use tim_client::wire::structs::{business, node_kind, operation};
use tim_client::wire::{Command, ErrorCode, TimAck, TimMessage, TimNodes, TimPresence};

/// A shorter wait is not reported.
const NOTICEABLE: Duration = Duration::from_millis(300);
const BACKEND_LABEL: &str = "(backend)";

impl Session<'_> {
    pub(super) async fn event(&mut self, event: Event) {
        match event {
            Event::Message { message, .. } => self.message(&message, false).await,
            Event::Echo(message) => self.echo(&message).await,
            Event::OfflineBatch { messages, .. } => {
                for message in &messages {
                    self.message(message, true).await;
                }
            }
            Event::OfflineEnd => {
                self.offline_shown = true;
                self.check_invitations().await;
            }
            Event::Reconnecting {
                attempt,
                wait,
                reason,
            } => {
                self.lost.get_or_insert_with(Instant::now);
                self.note(&reconnecting(attempt, wait, &reason));
            }
            Event::Connected { .. } => {
                // The terminal shows no typing or receipts. An older node refuses this, and sends them.
                let client = self.client.clone();
                tokio::spawn(async move { client.watch(None).await.ok() });
                if let Some(lost) = self.lost.take() {
                    let standby = usize::from(self.client.is_on_standby());
                    let host = self
                        .address
                        .as_ref()
                        .map(|address| address.hosts[standby].as_str());
                    let place = host
                        .or(self.client.data_center())
                        .map(|name| format!(" to {}", sanitize(name)));
                    self.note(&format!(
                        "reconnected{} after {:.1} s",
                        place.unwrap_or_default(),
                        lost.elapsed().as_secs_f64()
                    ));
                    self.transcript.release();
                    self.client.request_offline().await.ok();
                    // Requests of the lost connection get no acknowledgement.
                    if let Some(address) = &mut self.address {
                        address.has_asked = address.is_answered;
                    }
                    self.is_changing_password = false;
                    self.selection.give_up();
                    if let Some(keys) = &mut self.keys {
                        keys.new_rooms.clear();
                    }
                }
            }
            Event::Ack(ack) => self.ack(&ack).await,
            Event::Frame(_) => match self.client.updates(&event).pop() {
                // A streamed message is shown once it is stored.
                Some(Update::Piece { .. }) => {}
                Some(Update::Rewind) => self.rewound().await,
                Some(Update::Changed {
                    chat: Some(Chat::Room(_)),
                }) => self.check_invitations().await,
                Some(Update::Changed { chat: None }) => {
                    self.check_invitations().await;
                    self.start_encryption().await;
                }
                Some(Update::Keys) => {
                    self.reload_names().await;
                    self.start_encryption().await;
                }
                // The peer may have accepted the friend request or enabled encryption.
                _ => self.start_encryption().await,
            },
            Event::Presence(presence) => self.presence(&presence),
            Event::Nodes(nodes) => self.friends(&nodes),
            _ => {}
        }
    }

    async fn rewound(&mut self) {
        self.transcript.rewind();
        self.note("the server may have lost recent data; /history shows the messages that it still has");
        self.check_invitations().await;
        self.transcript.release();
    }

    /// Shows an action of this account that is not the response to a line typed here.
    async fn echo(&mut self, message: &TimMessage) {
        if message.od_type != operation::BUSINESS {
            if let Some(item) = self.receive(message, "you").await {
                let text = sanitize(&self.describe(&item.protection, content(&item)));
                self.terminal.result(format!("you (other device): {text}"));
            }
        } else if let (Some(business::FRIEND), Some(friend)) = (message.bn_type, message.to_node()) {
            self.notice(business::FRIEND, friend).await;
        }
    }

    async fn message(&mut self, message: &TimMessage, waited: bool) {
        let from = message.from_node().unwrap_or_default().to_owned();
        if message.od_type == operation::BUSINESS {
            if let (Some(_), Some(room)) = (&self.address, message.room_node()) {
                // The first message from the room pins it if this fails.
                tokio::time::timeout(MARK_READ_MAX, self.pin_room(room))
                    .await
                    .ok();
            }
            return match message.room_node() {
                Some(room) => self.room_notice(message.bn_type.unwrap_or_default(), room, &from),
                // An own action arrives like this if the device must confirm it.
                None if from == self.client.node() => self.echo(message).await,
                None => self.notice(message.bn_type.unwrap_or_default(), &from).await,
            };
        }
        let name = if message.is_from_backend() {
            BACKEND_LABEL.to_owned()
        } else {
            self.accounts.of(&from)
        };
        if let Some(item) = self.receive(message, &name).await {
            let remark = if waited { "   (offline message)" } else { "" };
            self.show(&item, message.room_node(), remark);
        }
    }

    /// Adds a delivery to the transcript. Shows a change by `name`, and returns a new message.
    async fn receive(&mut self, message: &TimMessage, name: &str) -> Option<Item> {
        let Entry { kind, item } = self.transcript.receive(message)?;
        let room = message.room_node();
        let mid = item.mid.unwrap_or_default();
        match kind {
            Kind::Message => {
                // Another run may have sent a kept line.
                if item.sender == self.client.node() {
                    self.remove_kept(item.id);
                }
                return Some(item);
            }
            Kind::Edit => self.show(&item, room, "   (edited)"),
            Kind::WithheldEdit(chat) => {
                let connection = self.connection();
                if let Ok(Some(item)) = connection.fetch(&chat, mid).await {
                    self.show(&item, room, "   (edited)");
                }
            }
            Kind::Reaction => {
                let room = self.room_label(room);
                self.note(&match item.text.as_deref().unwrap_or_default() {
                    "" => format!("{room}{name} removed a reaction to #{mid}"),
                    text => format!("{room}{name} reacted to #{mid} with {text}"),
                });
            }
            Kind::Revoke => self.note(&format!("{name} revoked message #{mid}")),
            Kind::Burn => self.note(&format!("{name} burnt message #{mid}")),
        }
        None
    }

    pub(super) fn show(&self, item: &Item, room: Option<&str>, remark: &str) {
        let room = self.room_label(room);
        let name = match &item.displayed_author {
            Some(author) => format!("{} {BACKEND_LABEL}", self.accounts.of(author)),
            None if item.is_backend => BACKEND_LABEL.to_owned(),
            None => self.accounts.of(&item.sender),
        };
        let text = self.describe(&item.protection, content(item));
        let number = item.mid.map_or_else(String::new, |mid| format!("#{mid} "));
        let said = sanitize(&format!("{room}{number}{name}: {text}"));
        self.terminal
            .result(format!("{said}{}", Painted::new(remark, Colour::Quiet)));
    }

    fn room_label(&self, room: Option<&str>) -> String {
        room.map_or_else(String::new, |room| format!("[{}] ", self.accounts.of(room)))
    }

    fn presence(&self, presence: &TimPresence) {
        let from = presence.from_tid.as_ref().map(|tid| tid.node.as_str());
        let name = self.accounts.of(from.unwrap_or_default());
        match (&presence.status, presence.offline) {
            (_, Some(true)) => self.note(&format!("{name} went offline")),
            (Some(status), _) => self.note(&format!("{name}: {status}")),
            _ => {}
        }
    }

    fn friends(&self, nodes: &TimNodes) {
        let friends = nodes.nodelist.iter().flatten();
        let names: Vec<String> = friends.map(|node| self.accounts.of(node)).collect();
        if nodes.ntype == node_kind::ROSTER {
            self.note(&format!("friends: {}", names.join(", ")));
        } else if nodes.ntype == node_kind::USER_ROOMS {
            self.note(&format!("rooms: {}", names.join(", ")));
        }
    }

    async fn notice(&mut self, kind: i32, from: &str) {
        let name = self.accounts.of(from);
        match kind {
            business::ADD_ROSTER if from == self.peer_node => {
                self.befriend().await;
                self.transcript.release();
            }
            business::ADD_ROSTER => self.note(&format!(
                "{name} sent a friend request; answer with /chat, /decline or /block"
            )),
            business::FRIEND => {
                if from != self.peer_node || !std::mem::replace(&mut self.friends_said, true) {
                    self.note(&format!("you and {name} are friends"));
                }
                self.queue_kept();
                self.transcript.release();
            }
            _ => {}
        }
    }

    fn room_notice(&mut self, kind: i32, room: &str, from: &str) {
        let name = self.accounts.of(from);
        match kind {
            business::ADD_ROOM => self.note(&format!(
                "{name} wants to join room {room}; to agree, type /room add {name} in that room"
            )),
            business::PASS_ROOM if self.joining.as_deref() == Some(room) => {
                self.joining = None;
                self.talk_in(room);
            }
            business::PASS_ROOM | business::PULL_ROOM => {
                self.note(&format!(
                    "you joined room {room}; switch to it with /room join {room}"
                ));
            }
            business::REFUSE_ROOM => self.note(&format!("{name} declined your request to join room {room}")),
            business::KICK_ROOM => {
                // The user may be typing a line for the room.
                if self.room.take_if(|current| current == room).is_some() && !self.selection.is_pending() {
                    self.selection = Selection::Failed;
                }
                self.note(&format!("{name} has removed you from room {room}"));
            }
            _ => {}
        }
    }

    async fn ack(&mut self, ack: &TimAck) {
        let operation = ack.t.and_then(|t| i32::try_from(t).ok());
        let is_business = ack.tim_type == Command::Business.tim_type();
        if self.is_changing_password && is_business && (operation == Some(business::MODIFY_AUTH) || !ack.ok) {
            return self.password_changed(ack);
        }
        let encrypts_room = operation == Some(business::NEW_ROOM)
            && (self.keys.as_mut()).is_some_and(|keys| keys.new_rooms.pop_front() == Some(true));
        if ack.ok {
            return match (operation, &ack.n) {
                (Some(business::NEW_ROOM), Some(room)) if encrypts_room => self.encrypt_room(room).await,
                (Some(business::KICK_ROOM), _) => self.note("member removed"),
                (Some(business::NEW_ROOM), Some(room)) => self.talk_in(room),
                (Some(business::LEAVE_ROOM), Some(room)) => {
                    self.room = self.room.take().filter(|talked_in| talked_in != room);
                    self.note(&format!("you have left room {room}"));
                }
                (Some(business::PULL_ROOM), _) => {
                    self.note("member added; a non-friend may first have to accept an invitation")
                }
                _ => {}
            };
        }
        // Joining a room that the user is already in just switches to it.
        let already = ack.error.as_ref().and_then(|error| error.code) == Some(ErrorCode::HasExist.number());
        if let (Some(business::ADD_ROOM), true, Some(room)) = (operation, already, self.joining.take()) {
            return self.talk_in(&room);
        }
        if matches!(operation, Some(business::NEW_ROOM | business::ADD_ROOM)) {
            self.selection.give_up();
        }
        // An error without a command means that a line was too large, which its own rejection reports.
        if ack.tim_type == 0 {
            return;
        }
        // A room error arrives twice: with its operation and names, and without.
        if ack.tim_type == Command::Business.tim_type() && operation.is_none() {
            return;
        }
        let error = ack.error.clone().unwrap_or_default();
        let is_temporary = error
            .code
            .and_then(ErrorCode::from_number)
            .is_some_and(ErrorCode::is_temporary);
        if operation == Some(business::ADD_ROSTER) {
            self.set_asked(!is_temporary, !is_temporary);
        }
        match error.code.and_then(ErrorCode::from_number) {
            // Already friends.
            Some(ErrorCode::Repeated) => {}
            Some(ErrorCode::Account) if operation == Some(business::ADD_ROSTER) => self.peer_is_missing(),
            _ => {
                let info = error.info.unwrap_or_default();
                self.note(&format!("refused: {} {info}", error.code.unwrap_or_default()));
            }
        }
    }
}

/// Returns the message's text, prefixed with the number that it replies to and its attachment's name.
pub(super) fn content(item: &Item) -> String {
    let parts = [
        item.is_forwarded.then(|| "(forwarded)".to_owned()),
        item.reply_to.map(|mid| format!("(reply to #{mid})")),
        item.attachment
            .as_ref()
            .map(|file| format!("(file {})", file.name)),
        item.text.clone(),
        item.is_incomplete.then(|| "(incomplete)".to_owned()),
    ];
    let text = parts
        .into_iter()
        .flatten()
        .reduce(|text, part| format!("{text} {part}"));
    text.unwrap_or_else(|| "(no text)".to_owned())
}

/// Describes a lost connection or a failed reconnect attempt.
fn reconnecting(attempt: u32, wait: Duration, reason: &str) -> String {
    let what = if attempt <= 1 {
        "connection lost"
    } else {
        "reconnect failed"
    };
    let next = if wait < NOTICEABLE {
        "reconnecting".to_owned()
    } else {
        format!("next attempt in {:.1} s", wait.as_secs_f64())
    };
    format!("{what} ({}); {next}", reason.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reconnect_notice_shows_reason_and_delay() {
        assert_eq!(
            reconnecting(1, Duration::ZERO, "closed by the server with 1012 "),
            "connection lost (closed by the server with 1012); reconnecting"
        );
        assert_eq!(
            reconnecting(5, Duration::from_millis(1_533), "Connection refused"),
            "reconnect failed (Connection refused); next attempt in 1.5 s"
        );
    }
}
