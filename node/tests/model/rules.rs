//! Who may do what, and what it changes.

use crate::action::{
    Action, Call, Chat, Marker, OPEN, PRIVATE, Request, Role, RoomNumber, RoomRequest, Setting, Text, USERS,
    User, has_file,
};
use crate::state::{Message, Model, Relation, Stored, Switch};
use std::collections::BTreeSet;

/// Why an action has no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denial {
    /// Any error.
    Refused,
    /// An error with this code.
    Code(i32),
    /// Error 4104: the message is erased, or hidden from the caller.
    NoSuchMessage,
    /// The action cannot be expressed in this state, or the model does not cover it. It is skipped.
    Skipped,
}

use Denial::{Code, NoSuchMessage, Refused, Skipped};

type Ruling = Result<(), Denial>;

fn require(holds: bool) -> Ruling {
    holds.then_some(()).ok_or(Refused)
}

fn only_if(holds: bool) -> Ruling {
    holds.then_some(()).ok_or(Skipped)
}

impl Model {
    /// Returns the state after a step.
    pub(crate) fn after(&self, marker: Marker, action: Action) -> Result<Self, Denial> {
        let mut next = self.clone();
        match action {
            Action::Connect(user, _) | Action::Disconnect(user, _) => only_if(!self.deleted.contains(&user))?,
            Action::As(user, _, request) => next.request(marker, user, request)?,
            Action::RegisterPush(user) => {
                only_if(!self.deleted.contains(&user) && next.wakeable.insert(user))?
            }
            Action::Fault(_) => return Err(Skipped),
            Action::Api(role, call) => {
                next.call(marker, call)
                    .and_then(|()| require(role >= least_role(call)))?;
            }
        }
        Ok(next)
    }

    fn store(&mut self, marker: Marker, author: User, recipients: BTreeSet<User>) {
        self.texts.insert(marker, Stored { author, recipients });
    }

    fn request(&mut self, marker: Marker, user: User, request: Request) -> Ruling {
        only_if(!self.deleted.contains(&user))?;
        match request {
            Request::AddFriend(peer, text) => self.add_friend(marker, (user, peer), text)?,
            Request::RemoveFriend(peer) => {
                require([self.relations[user][peer], self.relations[peer][user]] != [Relation::None; 2])?;
                self.end_friendship(user, peer, Relation::None);
            }
            Request::Block(peer) => {
                require(peer != user && !self.deleted.contains(&peer))?;
                self.end_friendship(user, peer, Relation::Blocked);
            }
            Request::Send(chat, within) => {
                self.may_write(user, chat, within)?;
                let witnesses = self.participants(chat);
                self.store(marker, user, witnesses.clone());
                self.sent.insert(marker, (chat, within));
                let message = Message {
                    chat,
                    within,
                    author: user,
                    witnesses,
                    text: marker,
                    reactions: [].into(),
                };
                self.messages.insert(marker, message);
            }
            Request::Stream(chat, within) => {
                self.may_write(user, chat, within)?;
                require(chat != Chat::Direct(user, user))?;
            }
            Request::Type(chat) => self.may_write(user, chat, None)?,
            Request::Edit(target) | Request::React(target) => self.annotate(marker, user, request, target)?,
            Request::Revoke(target) | Request::Burn(target) => {
                self.may_erase(user, request, target)?;
                self.erase(|marker, _| marker == target);
            }
            Request::MarkRead(target) | Request::MuteChat(target, _) => {
                self.set_own_state(user, request, target)?
            }
            Request::Download(target) => {
                let (_, within) = self.place_of(user, target)?;
                require(
                    has_file(target, within)
                        && self
                            .messages
                            .get(&target)
                            .is_some_and(|message| self.can_read(user, message)),
                )?;
            }
            Request::History(chat) | Request::Receipts(chat) => {
                only_if(matches!(chat, Chat::Room(_)) || chat.peer_of(user).is_some())?;
                require(self.participants(chat).contains(&user))?;
            }
            Request::List | Request::Export => {}
            Request::In(room, request) => self.in_room(marker, (user, room), request)?,
        }
        Ok(())
    }

    fn set_own_state(&mut self, user: User, request: Request, target: Marker) -> Ruling {
        let (chat, _) = self.place_of(user, target)?;
        require(self.participants(chat).contains(&user))?;
        match request {
            Request::MuteChat(_, true) => _ = self.muted_chats.insert((user, chat)),
            Request::MuteChat(_, false) => _ = self.muted_chats.remove(&(user, chat)),
            _ => {
                let position = self.read.entry((user, chat)).or_default();
                *position = target.max(*position);
            }
        }
        Ok(())
    }

    fn add_friend(&mut self, marker: Marker, (user, peer): (User, User), text: Text) -> Ruling {
        // Between friends, upstream tim both refuses the request and repeats the notice.
        only_if(!self.are_friends(user, peer))?;
        require(
            text == Text::Short && peer != user && !self.deleted.contains(&peer) && !self.blocks(peer, user),
        )?;
        if std::mem::replace(&mut self.relations[user][peer], Relation::Added) != Relation::Added {
            self.store(marker, user, [user, peer].into());
        }
        Ok(())
    }

    /// The peer's block outlasts it.
    fn end_friendship(&mut self, user: User, peer: User, own: Relation) {
        self.relations[user][peer] = own;
        if !self.blocks(peer, user) {
            self.relations[peer][user] = Relation::None;
        }
    }

    fn may_write(&self, user: User, chat: Chat, within: Option<RoomNumber>) -> Ruling {
        if let Chat::Room(room) = chat {
            return require(self.rooms[room].may_speak(user));
        }
        let peer = chat.peer_of(user).ok_or(Skipped)?;
        match within.map(|room| &self.rooms[room]) {
            Some(room) if !room.may_speak(user) || !room.members.contains(&peer) => Err(Code(4105)),
            Some(_) if self.blocks(peer, user) => Err(Code(4110)),
            Some(_) => Ok(()),
            None => require(peer == user || self.are_friends(user, peer)),
        }
    }

    /// A user can name the messages of rooms, and those of its own direct conversations with accounts that exist.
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

    fn annotate(&mut self, marker: Marker, user: User, request: Request, target: Marker) -> Ruling {
        let (chat, within) = self.place_of(user, target)?;
        self.may_write(user, chat, within)?;
        let message = self
            .messages
            .get(&target)
            .filter(|message| self.can_read(user, message));
        let mut message = message.ok_or(NoSuchMessage)?.clone();
        let mut recipients = self.participants(chat);
        let replaced = if request == Request::Edit(target) {
            require(message.author == user)?;
            recipients.retain(|recipient| self.can_read(*recipient, &message));
            Some(std::mem::replace(&mut message.text, marker))
        } else {
            message.reactions.insert(user, marker)
        };
        self.texts.retain(|marker, _| Some(*marker) != replaced);
        self.store(marker, user, recipients);
        self.messages.insert(target, message);
        Ok(())
    }

    /// An author can always revoke its message.
    fn may_erase(&self, user: User, request: Request, target: Marker) -> Ruling {
        let (chat, _) = self.place_of(user, target)?;
        only_if(!self.has_ended(chat))?;
        let message = self.messages.get(&target).ok_or(Refused)?;
        let author = message.author;
        match (request, chat) {
            (Request::Burn(_), Chat::Room(_)) => Err(Skipped),
            (Request::Burn(_), _) => {
                let is_welcome = message.within.is_some() && !self.blocks(author, user);
                require(
                    chat.peer_of(user) == Some(author)
                        && (author == user || is_welcome || self.are_friends(user, author)),
                )
            }
            _ if author == user => Ok(()),
            (_, Chat::Room(room)) => {
                let room = &self.rooms[room];
                require(room.members.contains(&user) && room.rank(user) > room.rank(author))
            }
            (_, Chat::Direct(..)) => Err(Refused),
        }
    }

    fn admit(&mut self, marker: Marker, (user, number): (User, RoomNumber)) {
        let room = &mut self.rooms[number];
        for set in [&mut room.applicants, &mut room.banned, &mut room.blockers] {
            set.remove(&user);
        }
        room.members.insert(user);
        self.joined.insert((user, Chat::Room(number)), marker);
    }

    fn join(&mut self, marker: Marker, (user, number): (User, RoomNumber)) -> Ruling {
        let room = &self.rooms[number];
        require(!room.members.contains(&user) && !room.banned.contains(&user) && !room.is(Setting::Closed))?;
        let mut recipients = BTreeSet::from([user]);
        if number == OPEN {
            self.admit(marker, (user, number));
        } else {
            let blocks = |leader: &User| self.blocks(*leader, user);
            require(!room.leaders().iter().all(blocks))?;
            if !room.leaders().iter().any(blocks) {
                recipients.extend(room.leaders());
            }
            self.rooms[number].blockers.remove(&user);
            self.rooms[number].applicants.insert(user);
        }
        self.store(marker, user, recipients);
        Ok(())
    }

    fn add_member(&mut self, marker: Marker, (user, number): (User, RoomNumber), target: User) -> Ruling {
        let room = &self.rooms[number];
        let is_banned = room.banned.contains(&user) || room.banned.contains(&target);
        require(room.rank(user) > 0 || (number == OPEN && !is_banned))?;
        require(
            !room.blockers.contains(&target) && !self.blocks(target, user) && !self.deleted.contains(&target),
        )?;
        require(target != user && !room.members.contains(&target) && !room.is(Setting::Closed))?;
        self.admit(marker, (target, number));
        self.store(marker, user, [user, target].into());
        Ok(())
    }

    fn in_room(
        &mut self,
        marker: Marker,
        (user, number): (User, RoomNumber),
        request: RoomRequest,
    ) -> Ruling {
        let room = &mut self.rooms[number];
        only_if(!room.has_ended || request != RoomRequest::BlockRoom)?;
        // An applicant can still withdraw from a room that has ended.
        require(!room.has_ended || request == RoomRequest::Leave)?;
        let (rank, is_member) = (room.rank(user), room.members.contains(&user));
        match request {
            RoomRequest::Join(Text::Oversized) | RoomRequest::Add(_, Text::Oversized) => return Err(Refused),
            RoomRequest::Join(_) => self.join(marker, (user, number))?,
            RoomRequest::Add(target, _) => self.add_member(marker, (user, number), target)?,
            RoomRequest::Reject(target) => require(rank > 0 && room.applicants.remove(&target))?,
            RoomRequest::Remove(target) => {
                require(rank > room.rank(target) && room.members.contains(&target))?;
                room.part(target);
            }
            RoomRequest::Ban(target) => {
                require(rank > room.rank(target) && !self.deleted.contains(&target))?;
                room.part(target);
                room.banned.insert(target);
            }
            RoomRequest::Leave => {
                require(user != room.founder && (is_member || room.applicants.contains(&user)))?;
                room.part(user);
            }
            RoomRequest::BlockRoom => {
                require(user != room.founder)?;
                room.part(user);
                room.blockers.insert(user);
            }
            RoomRequest::Dissolve => {
                require(user == room.founder && room.members.len() == 1)?;
                self.end_room(number);
            }
            RoomRequest::Mute(target, on) => {
                require(rank > room.rank(target) && room.muted[target] != Switch::ByAdministrator)?;
                self.mute((target, number), if on { Switch::ByLeader } else { Switch::Off })?;
            }
            RoomRequest::Configure(setting, on) => {
                let switch = &mut room.settings[setting as usize];
                require(rank > 0 && *switch != Switch::ByAdministrator)?;
                *switch = if on { Switch::ByLeader } else { Switch::Off };
            }
            RoomRequest::SetManager(target) => {
                let managers = BTreeSet::from_iter(target.filter(|target| *target != room.founder));
                let may_change = user == room.founder && managers.is_subset(&room.members);
                require(rank > 0 && (may_change || managers == room.managers))?;
                room.managers = managers;
            }
            // A manager's wish is ignored, because upstream clients send back the details that they have read.
            RoomRequest::Transfer(target) if user != room.founder || target == user => require(rank > 0)?,
            RoomRequest::Transfer(target) => {
                require(room.members.contains(&target) && room.muted[target] == Switch::Off)?;
                room.managers.remove(&target);
                room.managers.insert(std::mem::replace(&mut room.founder, target));
            }
            RoomRequest::Describe(field) => {
                require(rank > 0 && room.described.replace(field) != Some(!field))?
            }
        }
        Ok(())
    }

    fn mute(&mut self, (target, number): (User, RoomNumber), switch: Switch) -> Ruling {
        let room = &mut self.rooms[number];
        require(room.members.contains(&target) || room.muted[target] != Switch::Off)?;
        room.muted[target] = switch;
        Ok(())
    }

    /// Only the notices of a room that has ended are still delivered.
    fn end_room(&mut self, number: RoomNumber) {
        let room = &mut self.rooms[number];
        room.members.clone().into_iter().for_each(|user| room.part(user));
        room.has_ended = true;
        self.erase(|_, message| message.chat == Chat::Room(number));
    }

    /// The longest-standing manager or else member becomes founder. Muted ones come last, and a leader's mute then ends.
    fn pass_on(&mut self, number: RoomNumber) {
        let room = &mut self.rooms[number];
        let successor = room.members.iter().copied().min_by_key(|&user| {
            let joined = self.joined.get(&(user, Chat::Room(number)));
            (room.muted[user] != Switch::Off, room.rank(user) == 0, joined)
        });
        let Some(successor) = successor else {
            return self.end_room(number);
        };
        room.founder = successor;
        room.managers.remove(&successor);
        if room.muted[successor] == Switch::ByLeader {
            room.muted[successor] = Switch::Off;
        }
    }

    fn delete_account(&mut self, user: User) -> Ruling {
        only_if(self.deleted.insert(user))?;
        for room in &mut self.rooms {
            room.part(user);
            room.banned.remove(&user);
            room.blockers.remove(&user);
            room.muted[user] = Switch::Off;
        }
        for number in [PRIVATE, OPEN] {
            if self.rooms[number].founder == user {
                self.pass_on(number);
            }
        }
        for peer in 0..USERS {
            (self.relations[user][peer], self.relations[peer][user]) = Default::default();
        }
        self.erase(|_, message| message.author == user);
        self.texts.retain(|_, text| text.author != user);
        for message in self.messages.values_mut() {
            message.reactions.remove(&user);
        }
        Ok(())
    }

    fn call(&mut self, marker: Marker, call: Call) -> Ruling {
        let switch = |on| if on { Switch::ByAdministrator } else { Switch::Off };
        if let Some(room) = call.room() {
            require(!self.rooms[room].has_ended)?;
        }
        let mut as_founder =
            |room: RoomNumber, request| self.in_room(marker, (self.rooms[room].founder, room), request);
        match call {
            Call::AddMember(room, user) => {
                as_founder(room, RoomRequest::Add(user, Text::Short))?;
                self.texts.remove(&marker);
            }
            Call::HandOver(room, user) => as_founder(room, RoomRequest::Transfer(user))?,
            Call::Greet(user, peer) => self.request(marker, user, Request::AddFriend(peer, Text::Short))?,
            Call::Silence(room, user, on) => self.mute((user, room), switch(on))?,
            Call::Set(room, setting, on) => self.rooms[room].settings[setting as usize] = switch(on),
            Call::ReadMessages(chat) => only_if(self.participants(chat).is_disjoint(&self.deleted))?,
            Call::DeleteMessage(target) => {
                let (chat, _) = *self.sent.get(&target).ok_or(Skipped)?;
                only_if(!self.has_ended(chat) && self.participants(chat).is_disjoint(&self.deleted))?;
                require(self.messages.contains_key(&target))?;
                self.erase(|marker, _| marker == target);
            }
            Call::DeleteRoom(room) => self.end_room(room),
            Call::DeleteAccount(user) => self.delete_account(user)?,
        }
        Ok(())
    }
}

impl Call {
    pub(crate) fn room(self) -> Option<RoomNumber> {
        match self {
            Self::AddMember(room, _)
            | Self::HandOver(room, _)
            | Self::Silence(room, ..)
            | Self::Set(room, ..)
            | Self::ReadMessages(Chat::Room(room))
            | Self::DeleteRoom(room) => Some(room),
            _ => None,
        }
    }
}

/// Only `admin` may read messages, give an account access to them, or write as an account.
pub(crate) fn least_role(call: Call) -> Role {
    match call {
        Call::Greet(..)
        | Call::AddMember(PRIVATE, _)
        | Call::HandOver(..)
        | Call::Set(_, Setting::HistoryHidden, false)
        | Call::ReadMessages(_)
        | Call::DeleteAccount(_) => Role::Admin,
        Call::AddMember(..)
        | Call::Silence(..)
        | Call::Set(..)
        | Call::DeleteMessage(_)
        | Call::DeleteRoom(_) => Role::Operate,
    }
}
