//! Executes typed lines.

use super::Session;
use super::contacts::NO_PEER;
use super::encrypted::NO_KEYS;
use super::selection::Selection;
use crate::chat::command::{self, Line, RoomLine};
use std::time::Instant;
use tim_app::transcript;
use tim_client::messenger::Chat;

impl Session<'_> {
    /// Sends a message or runs a command.
    pub(super) async fn typed(&mut self, line: &str) {
        let peer = self.peer_node.clone();
        let outcome = match command::read(line) {
            read if self.selection == Selection::Failed && read.acts_on_conversation() => {
                return self.note(&format!(
                    "ignored, because you are not in the conversation that you chose; select one with /chat, /room \
                     join or /room, and repeat: {line}"
                ));
            }
            line if !self.has_peer() && line.needs_peer(self.room.is_some()) => return self.note(NO_PEER),
            Line::Text(text) => return self.queue(text),
            Line::Back(number) => match (number.or(self.transcript.last_sent(&self.chat())), &self.room) {
                (Some(number), None) => self.client.revoke(&peer, number).await.map(|_| ()),
                (Some(number), Some(room)) => self.client.revoke_in_room(room, number).await.map(|_| ()),
                (None, _) => {
                    return self.note("no message sent here yet; use /back NUMBER to revoke an earlier one");
                }
            },
            // The number would select a different message, in the direct chat with the peer.
            Line::Burn(_) if self.room.is_some() => {
                return self.note(&format!(
                    "/burn is not available in rooms; /room returns to the chat with {}",
                    self.peer
                ));
            }
            Line::Burn(number) => self.client.burn(&peer, number).await.map(|_| ()),
            Line::History(count) => return self.history(count).await,
            Line::Archive(id) => return self.archive(id.as_deref()),
            Line::Keys(line) => return self.keys_command(line).await,
            Line::Name(line) => return self.name_command(line).await,
            Line::Password | Line::DeleteAccount if self.address.is_some() => {
                return self
                    .note("this applies to your local account; use it in a chat with a local account");
            }
            Line::Password => return self.ask_new_password(),
            Line::DeleteAccount => return self.ask_deletion(),
            Line::Friends => self.client.request_roster().await,
            Line::Contact(line) => return self.contact_command(line).await,
            Line::Room(line) => return self.rooms(line).await,
            Line::Status(text) => self.client.tell_status(None, &text).await,
            Line::Help => return command::HELP.iter().for_each(|line| self.note(line)),
            Line::Quit => {
                self.input_ended = Some(Instant::now());
                self.has_quit = true;
                return;
            }
            Line::Wrong(why) => return self.note(&why),
        };
        match outcome {
            Ok(()) => self.note(&format!("done: {line}")),
            Err(error) => self.note(&format!("{line}: {error}")),
        }
    }

    /// The line goes to the current conversation, even if the user switches before it is sent.
    fn queue(&mut self, text: String) {
        let line = transcript::Line {
            chat: self.chat(),
            id: tim_client::new_message_id(),
            text,
            must_encrypt: self.requires_encryption(),
        };
        self.transcript.queue(line);
    }

    async fn rooms(&mut self, line: RoomLine) {
        let is_private = !matches!(line, RoomLine::NewOpen(_));
        let asked = match (line, self.room.clone()) {
            (RoomLine::New(topic) | RoomLine::NewOpen(topic), _) if !self.requires_encryption() => {
                if let Some(keys) = &mut self.keys {
                    keys.new_rooms.push_back(false);
                }
                self.selection = Selection::creating();
                self.client.create_room(&topic, is_private).await
            }
            (RoomLine::NewOpen(_), _) => {
                self.selection = Selection::Failed;
                return self.note("this chat creates only encrypted rooms, which are private; omit --open");
            }
            (RoomLine::New(topic) | RoomLine::NewEncrypted(topic), _) => {
                let Some(keys) = &mut self.keys else {
                    self.selection = Selection::Failed;
                    return self.note(NO_KEYS);
                };
                keys.new_rooms.push_back(true);
                self.selection = Selection::creating();
                self.client.create_room(&topic, true).await
            }
            (RoomLine::Join(room), _) => {
                let room = self.accounts.node(&room).to_owned();
                if self.address.is_some() {
                    return self.enter_room(&room).await;
                }
                self.joining = Some(room.clone());
                self.selection = Selection::joining();
                self.client.join_room(&room, "").await
            }
            (RoomLine::Decline(room), _) => return self.decline_invitation(&room).await,
            (RoomLine::List, _) => self.client.request_rooms().await,
            (RoomLine::Add(_) | RoomLine::Remove(_) | RoomLine::Continue | RoomLine::Leave, None) => {
                return self.note("no room is selected; create one with /room new TOPIC");
            }
            (RoomLine::Add(account), Some(room)) => return self.change_member(&room, &account, true).await,
            (RoomLine::Remove(account), Some(room)) => {
                return self.change_member(&room, &account, false).await;
            }
            (RoomLine::Continue, Some(room)) => return self.continue_room(&room).await,
            (RoomLine::Leave, Some(room)) => self.client.leave_room(&room).await,
            (RoomLine::Back, _) => {
                self.select(None);
                return self.note(&format!("now chatting with {}", self.peer));
            }
        };
        if let Err(error) = asked {
            self.selection.give_up();
            self.note(&error.to_string());
        }
    }

    /// Switches to a room.
    pub(super) fn talk_in(&mut self, room: &str) {
        self.note(&format!(
            "now chatting in room {room}; others can ask to join with /room join {room}"
        ));
        self.select(Some(room));
    }

    /// Completes a switch to a room, or with `None` to the peer.
    pub(super) fn select(&mut self, room: Option<&str>) {
        self.room = room.map(str::to_owned);
        self.selection = Selection::Made;
    }

    async fn change_member(&mut self, room: &str, name: &str, is_added: bool) {
        let account = self.resolve(name).await;
        let change = async {
            let encryption = match &self.keys {
                Some(keys) if keys.encryption.is_encrypted(&Chat::Room(room.to_owned())).await? => {
                    Some(&keys.encryption)
                }
                _ => None,
            };
            match (encryption, is_added) {
                (Some(encryption), true) => {
                    encryption.add_members(room, std::slice::from_ref(&account)).await
                }
                (Some(encryption), false) => encryption.remove_member(room, &account).await,
                (None, true) => Ok(self.client.pull_into_room(room, &account).await?),
                (None, false) => Ok(self.client.kick_from_room(room, &account).await?),
            }
        };
        if let Err(error) = change.await {
            self.note(&format!("{name}: {error}"));
        }
    }
}
