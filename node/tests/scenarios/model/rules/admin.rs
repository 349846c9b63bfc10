//! The admin API and its callers.

use super::Denial::Skipped;
use super::{Ruling, only_if, require};
use crate::model::action::{
    Call, Chat, Device, Marker, OPEN, PRIVATE, Request, Role, RoomNumber, RoomRequest, Setting, Text, USERS,
    User,
};
use crate::model::state::{Message, Model, Switch};
use std::collections::BTreeSet;

impl Model {
    /// A bot only writes, only as its own account, and under the rules for clients.
    pub(super) fn call_as(&mut self, marker: Marker, role: Role, call: Call) -> Ruling {
        let Role::Holder(credential) = role else {
            return self
                .call(marker, call)
                .and_then(|()| require(role >= least_role(call)));
        };
        let bot = *self.credentials.get(&credential).ok_or(Skipped)?;
        self.call(marker, call)?;
        require(bot.is_bot && bot.is_valid)?;
        match call {
            Call::Post(user, chat) if user == bot.user => {
                self.authors.insert(marker, (user, Some(credential)));
                self.may_write(user, chat, None)
            }
            Call::Pipe(user, chat) if user == bot.user => self.may_write(user, chat, None),
            // The model does not know whether a new credential belongs to the same device.
            Call::Repost(user, target) if user == bot.user => {
                only_if(self.authors[&target].1.is_none_or(|poster| poster == credential))
            }
            _ => require(false),
        }
    }

    /// Returns the texts in the response to an allowed call, in the state after it.
    pub(crate) fn returned_by(&self, marker: Marker, role: Role, call: Call) -> BTreeSet<Marker> {
        let all = self.messages.values();
        match call {
            Call::ReadMessages(chat @ Chat::Direct(user, _)) => {
                self.history(user, chat).flat_map(Message::markers).collect()
            }
            Call::ReadMessages(chat) => all
                .filter(|one| one.chat == chat)
                .flat_map(Message::markers)
                .collect(),
            Call::SearchFor(user) => self.history(user, None).flat_map(Message::markers).collect(),
            Call::Post(..) => [marker].into(),
            // A bot reads only what it has posted.
            Call::Repost(_, target) if role != Role::Admin && self.authors[&target].1.is_none() => {
                BTreeSet::new()
            }
            Call::Repost(user, target) => {
                let stored = self.history(user, None).filter(|one| one.id == target);
                stored.map(|one| one.text).collect()
            }
            _ => BTreeSet::new(),
        }
    }

    /// An administrator's message needs no friendship.
    pub(crate) fn may_post(&self, user: User, chat: Chat) -> Ruling {
        match chat.peer_of(user) {
            Some(peer) => {
                require(!self.blocks(peer, user) && self.participants(chat).is_disjoint(&self.deleted))
            }
            None => self.may_write(user, chat, None),
        }
    }

    fn post(&mut self, marker: Marker, user: User, chat: Chat) -> Ruling {
        self.may_post(user, chat)?;
        self.append(marker, user, (chat, None));
        Ok(())
    }

    /// A repeat succeeds without effect, also after the permission has ended.
    fn repost(&self, user: User, target: Marker) -> Ruling {
        let is_own = self
            .authors
            .get(&target)
            .is_some_and(|(author, _)| *author == user);
        only_if(is_own && !self.deleted.contains(&user))?;
        let (chat, _) = self.sent[&target];
        only_if(!self.has_ended(chat) && self.participants(chat).is_disjoint(&self.deleted))
    }

    fn end_logins(&mut self, user: User) -> Ruling {
        self.revoke_credential(user, true);
        self.revoke_credential(user, false);
        only_if(!self.is_writing(user))
    }

    /// Ends a user's memberships and relationships.
    pub(super) fn detach(&mut self, user: User) {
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
    }

    fn delete_account(&mut self, user: User) -> Ruling {
        only_if(self.deleted.insert(user))?;
        self.end_logins(user)?;
        self.detach(user);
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
                self.add_member(marker, (self.rooms[room].founder, room), user, false)?;
                self.texts.remove(&marker);
            }
            Call::HandOver(room, user) => as_founder(room, RoomRequest::Transfer(user))?,
            Call::Link(room) => as_founder(room, RoomRequest::CreateLink)?,
            Call::AcceptFor(room, user) => self.request(
                marker,
                (user, Device::Modern),
                Request::In(room, RoomRequest::Accept),
            )?,
            Call::Greet(user, peer) => self.request(
                marker,
                (user, Device::Modern),
                Request::AddFriend(peer, Text::Short),
            )?,
            Call::Post(user, chat) | Call::Pipe(user, chat) => self.post(marker, user, chat)?,
            Call::Repost(user, target) => self.repost(user, target)?,
            Call::SearchFor(user) => only_if(!self.deleted.contains(&user))?,
            Call::IssueBot(user) => {
                require(!self.deleted.contains(&user))?;
                self.issue(marker, user, true);
            }
            Call::RemoveBot(user) => only_if(self.revoke_credential(user, true))?,
            Call::LogOut(user) | Call::ResetPassword(user) => {
                only_if(!self.deleted.contains(&user))?;
                self.wakeable.remove(&user);
                self.end_logins(user)?;
            }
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
            | Self::AcceptFor(room, _)
            | Self::Link(room)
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
        | Call::Post(..)
        | Call::Repost(..)
        | Call::Pipe(..)
        | Call::IssueBot(_)
        | Call::ResetPassword(_)
        | Call::SearchFor(_)
        | Call::AddMember(PRIVATE, _)
        | Call::Link(PRIVATE)
        | Call::HandOver(..)
        | Call::Set(_, Setting::HistoryHidden, false)
        | Call::ReadMessages(_)
        | Call::DeleteAccount(_) => Role::Admin,
        Call::AddMember(..)
        | Call::AcceptFor(..)
        | Call::Link(_)
        | Call::RemoveBot(_)
        | Call::LogOut(_)
        | Call::Silence(..)
        | Call::Set(..)
        | Call::DeleteMessage(_)
        | Call::DeleteRoom(_) => Role::Operate,
    }
}
