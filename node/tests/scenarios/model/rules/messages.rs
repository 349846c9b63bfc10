//! Writing, changing and reading messages.

use super::Denial::{self, Code, NoSuchMessage, Refused, Skipped};
use super::{Ruling, only_if, require};
use crate::model::action::{Chat, Device, Marker, Policy, Request, RoomNumber, User, has_file, is_burnable};
use crate::model::state::{Message, Model, Stream};

impl Model {
    /// Stores a message without checking the permission.
    pub(super) fn append(
        &mut self,
        id: Marker,
        author: User,
        (chat, within): (Chat, Option<RoomNumber>),
    ) -> &mut Message {
        let witnesses = self.participants(chat);
        self.store(id, author, witnesses.clone());
        self.sent.insert(id, (chat, within));
        self.authors.insert(id, (author, None));
        let message = Message {
            id,
            chat,
            within,
            author,
            witnesses,
            text: id,
            reactions: [].into(),
            quote: self.quoted(id, chat),
            file: None,
            is_incomplete: false,
        };
        self.messages.entry(id).or_insert(message)
    }

    pub(super) fn send(
        &mut self,
        marker: Marker,
        user: User,
        (chat, within): (Chat, Option<RoomNumber>),
    ) -> Ruling {
        self.may_write(user, chat, within)?;
        self.append(marker, user, (chat, within)).file = has_file(marker, within).then_some(marker);
        Ok(())
    }

    /// The copy outlasts the original.
    pub(super) fn forward(&mut self, marker: Marker, user: User, target: Marker, chat: Chat) -> Ruling {
        only_if(matches!(chat, Chat::Room(_)) || chat.peer_of(user).is_some())?;
        let file = self.file_of(user, target)?;
        self.may_write(user, chat, None)?;
        self.append(marker, user, (chat, None)).file = Some(file);
        Ok(())
    }

    pub(super) fn start_stream(
        &mut self,
        marker: Marker,
        writer: (User, Device),
        chat: Chat,
        id: Marker,
    ) -> Ruling {
        only_if(self.stream.is_none() && id > marker && !self.hook_refuses(id))?;
        self.may_write(writer.0, chat, None)?;
        let quote = self.quoted(marker, chat);
        self.stream = Some(Stream {
            id,
            writer,
            chat,
            quote,
        });
        Ok(())
    }

    pub(super) fn end_stream(&mut self, marker: Marker, writer: (User, Device), request: Request) -> Ruling {
        let stream = self
            .stream
            .take_if(|stream| (stream.id, stream.writer) == (marker, writer));
        let is_incomplete = matches!(request, Request::Abandon(_));
        let stream = stream.ok_or(if is_incomplete { Skipped } else { Refused })?;
        let message = self.append(marker, writer.0, (stream.chat, None));
        message.quote = stream.quote;
        message.is_incomplete = is_incomplete;
        Ok(())
    }

    pub(super) fn may_read(&self, user: User, chat: Chat) -> Ruling {
        only_if(matches!(chat, Chat::Room(_)) || chat.peer_of(user).is_some())?;
        require(self.participants(chat).contains(&user))
    }

    pub(super) fn file_of(&self, user: User, target: Marker) -> Result<Marker, Denial> {
        self.place_of(user, target)?;
        let message = self
            .messages
            .get(&target)
            .filter(|message| self.can_read(user, message));
        message.and_then(|message| message.file).ok_or(Refused)
    }

    pub(crate) fn may_write(&self, user: User, chat: Chat, within: Option<RoomNumber>) -> Ruling {
        if let Chat::Room(room) = chat {
            return require(self.rooms[room].may_speak(user));
        }
        let peer = chat.peer_of(user).ok_or(Skipped)?;
        match within.map(|room| &self.rooms[room]) {
            Some(room) if !room.may_speak(user) || !room.members.contains(&peer) => Err(Code(4105)),
            Some(_) if self.blocks(peer, user) => Err(Code(4110)),
            Some(_) => Ok(()),
            None => require(peer == user || self.may_message(user, peer)),
        }
    }

    /// A user can name the messages of rooms, and those of its own direct conversations with accounts that
    /// exist.
    fn place_of(&self, user: User, target: Marker) -> Result<(Chat, Option<RoomNumber>), Denial> {
        let (chat, within) = *self.sent.get(&target).ok_or(Skipped)?;
        only_if(
            matches!(chat, Chat::Room(_))
                || chat
                    .peer_of(user)
                    .is_some_and(|peer| !self.deleted.contains(&peer)),
        )?;
        Ok((chat, within))
    }

    pub(super) fn annotate(
        &mut self,
        marker: Marker,
        user: User,
        request: Request,
        target: Marker,
    ) -> Ruling {
        let (chat, within) = self.place_of(user, target)?;
        self.may_write(user, chat, within)?;
        let message = self
            .messages
            .get(&target)
            .filter(|message| self.has_access(user, message));
        let mut message = message.ok_or(NoSuchMessage)?.clone();
        let mut recipients = self.participants(chat);
        let replaced = if request == Request::Edit(target) {
            require(message.is_by(user))?;
            message.is_incomplete = false;
            recipients.retain(|recipient| self.has_access(*recipient, &message));
            Some(std::mem::replace(&mut message.text, marker))
        } else {
            message.reactions.insert(user, marker)
        };
        self.texts.retain(|marker, _| Some(*marker) != replaced);
        self.store(marker, user, recipients);
        self.messages.insert(target, message);
        Ok(())
    }

    /// Whether users may burn, revoke as leaders and dissolve rooms.
    pub(super) fn may_erase_others(&self) -> bool {
        self.policy != Policy::Tight
    }

    /// An author can always revoke its message.
    pub(super) fn may_erase(&self, user: User, request: Request, target: Marker) -> Ruling {
        let (chat, _) = self.place_of(user, target)?;
        only_if(!self.has_ended(chat))?;
        let burns_received =
            request == Request::Burn(target) && chat.peer_of(user).is_some_and(|peer| peer != user);
        if burns_received && !self.may_erase_others() {
            return Err(Code(4107));
        }
        let may_burn = request == Request::Burn(target)
            && chat
                .peer_of(user)
                .is_some_and(|peer| self.may_message(user, peer));
        let missing = if may_burn { NoSuchMessage } else { Refused };
        let message = self.messages.get(&target).ok_or(missing)?;
        let author = message.author;
        match (request, chat) {
            (Request::Burn(_), Chat::Room(_)) => Err(Skipped),
            (Request::Burn(_), _) => {
                require(author == user || !self.policy.is_strict() || is_burnable(target))?;
                let is_welcome = message.within.is_some() && !self.blocks(author, user);
                require(
                    chat.peer_of(user) == Some(author)
                        && (author == user || is_welcome || self.may_message(user, author)),
                )
            }
            _ if message.is_by(user) => Ok(()),
            (_, Chat::Room(room)) => {
                let room = &self.rooms[room];
                require(self.may_erase_others())?;
                require(room.members.contains(&user) && room.rank(user) > room.rank(author))
            }
            (_, Chat::Direct(..)) => Err(Refused),
        }
    }

    /// An author can always remove its reaction.
    pub(super) fn unreact(&mut self, user: User, device: Device, target: Marker) -> Ruling {
        let (chat, _) = self.place_of(user, target)?;
        let has_cleared = self.has_cleared(user, chat, target);
        let message = self.messages.get_mut(&target).ok_or(Skipped)?;
        let reaction = message.reactions.remove(&user).ok_or(Skipped)?;
        // The reaction of a lost account does not belong to the next owner of its name.
        let is_own = self
            .texts
            .remove(&reaction)
            .is_some_and(|text| has_cleared || text.recipients.contains(&user));
        only_if(is_own && device == Device::Modern)
    }

    /// Leaders moderate reactions also while they cannot write.
    pub(super) fn remove_reaction(&mut self, user: User, target: Marker, author: User) -> Ruling {
        let (Chat::Room(room), _) = self.place_of(user, target)? else {
            return Err(Skipped);
        };
        only_if(!self.deleted.contains(&author))?;
        let room = &self.rooms[room];
        require(room.is_led_by(user) && (author == user || room.rank(user) > room.rank(author)))?;
        let message = self.messages.get_mut(&target).ok_or(NoSuchMessage)?;
        let removed = message.reactions.remove(&author);
        self.texts.retain(|marker, _| Some(*marker) != removed);
        Ok(())
    }

    /// A user can report any message of another that it can read.
    pub(super) fn report(&mut self, user: User, target: Marker) -> Ruling {
        let (chat, _) = self.place_of(user, target)?;
        self.may_read(user, chat)?;
        let message = self
            .messages
            .get(&target)
            .filter(|message| self.can_read(user, message));
        let message = message.ok_or(NoSuchMessage)?;
        require(message.author != user)?;
        let room = matches!(chat, Chat::Room(_)).then_some(chat);
        self.reports
            .insert((user, Some(message.author), room, Some(message.text), message.file));
        Ok(())
    }

    /// It needs neither friendship nor membership.
    pub(super) fn report_chat(&mut self, user: User, chat: Chat) -> Ruling {
        if matches!(chat, Chat::Room(_)) {
            require(!self.has_ended(chat))?;
            self.reports.insert((user, None, Some(chat), None, None));
        } else {
            let peer = chat.peer_of(user).ok_or(Skipped)?;
            require(peer != user && !self.deleted.contains(&peer))?;
            self.reports.insert((user, Some(peer), None, None, None));
        }
        Ok(())
    }

    /// Unpinning needs no message and, in a direct conversation, no friendship.
    pub(super) fn pin(&mut self, user: User, target: Marker, on: bool) -> Ruling {
        match self.place_of(user, target)?.0 {
            Chat::Room(room) => require(self.rooms[room].is_led_by(user))?,
            chat if on => self.may_write(user, chat, None)?,
            Chat::Direct(..) => {}
        }
        if on {
            let message = self
                .messages
                .get(&target)
                .filter(|message| self.can_read(user, message));
            self.pins.insert(message.ok_or(NoSuchMessage)?.id);
        } else {
            self.pins.remove(&target);
        }
        Ok(())
    }

    pub(super) fn hide(&mut self, marker: Marker, user: User, chat: Chat) -> Ruling {
        only_if(matches!(chat, Chat::Room(_)) || self.sent.values().any(|place| place.0 == chat))?;
        only_if(self.participants(chat).is_disjoint(&self.deleted))?;
        self.may_read(user, chat)?;
        self.hidden.insert((user, chat), marker);
        Ok(())
    }

    /// The user also stops being a recipient of the messages' edits and reactions so far.
    fn clear(&mut self, user: User, chat: Chat, target: Marker) {
        let position = self.cleared.entry((user, chat)).or_default();
        *position = target.max(*position);
        let messages = self
            .messages
            .range(..=target)
            .filter(|(_, message)| message.chat == chat);
        for marker in messages.flat_map(|(_, message)| message.markers()) {
            self.texts
                .entry(marker)
                .and_modify(|text| _ = text.recipients.remove(&user));
        }
    }

    pub(super) fn set_own_state(&mut self, user: User, request: Request, target: Marker) -> Ruling {
        let (chat, _) = self.place_of(user, target)?;
        require(self.participants(chat).contains(&user))?;
        match request {
            Request::MuteChat(_, true) => _ = self.muted_chats.insert((user, chat)),
            Request::MuteChat(_, false) => _ = self.muted_chats.remove(&(user, chat)),
            Request::Clear(_) => self.clear(user, chat, target),
            Request::MarkUnread(_) => _ = self.marked_unread.insert((user, chat)),
            _ => {
                if self.read.get(&(user, chat)) < Some(&target) {
                    self.marked_unread.remove(&(user, chat));
                }
                let position = self.read.entry((user, chat)).or_default();
                *position = target.max(*position);
            }
        }
        Ok(())
    }
}
