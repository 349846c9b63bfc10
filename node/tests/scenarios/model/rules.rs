//! The model's permissions, and the effect of each action.

mod admin;
mod delegation;
mod limits;
mod messages;
mod reach;
mod rewinds;
mod rooms;

pub(crate) use admin::least_role;
pub(crate) use limits::{MEMBERS_MAX, PER_ACCOUNT_MAX};

use crate::model::action::{
    Action, Call, Chat, Device, Marker, Request, RoomRequest, Text, User, is_offensive,
};
use crate::model::state::{Credential, Model, Relation, Stored};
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

use Denial::{Refused, Skipped};

type Ruling = Result<(), Denial>;

fn require(holds: bool) -> Ruling {
    holds.then_some(()).ok_or(Refused)
}

fn only_if(holds: bool) -> Ruling {
    holds.then_some(()).ok_or(Skipped)
}

/// Whether the send hook sees an action's text. [`Request::Start`] avoids the texts that it refuses.
fn is_moderated(action: Action) -> bool {
    use Request::{AddFriend, Edit, Forward, In, React, Send, Signal};
    matches!(
        action,
        Action::As(
            _,
            _,
            Send(..)
                | Forward(..)
                | Signal(_)
                | Edit(_)
                | React(_)
                | AddFriend(..)
                | In(_, RoomRequest::Join(_) | RoomRequest::Add(..))
        ) | Action::Api(_, Call::Greet(..) | Call::Post(..) | Call::Pipe(..))
    )
}

impl Model {
    /// Returns the state after a step.
    pub(crate) fn after(&self, marker: Marker, action: Action) -> Result<Self, Denial> {
        let mut next = self.clone();
        let ruling = next.act(marker, action);
        only_if(ruling != Err(Skipped))?;
        require(!(is_moderated(action) && self.hook_refuses(marker)))?;
        self.check_reach(action)?;
        ruling?;
        self.check_limits(&next, action)?;
        if let Action::As(user, _, request) = action {
            next.close_side_doors(self, marker, user, request)?;
        }
        next.end_delegations(marker, action);
        next.record_acquaintances();
        // A streamed message is discarded when its writer loses the permission.
        next.stream = next
            .stream
            .filter(|stream| next.may_write(stream.writer.0, stream.chat, None).is_ok());
        Ok(next)
    }

    /// Returns the conversation that an action could write to.
    pub(crate) fn chat_of(&self, action: Action) -> Option<Chat> {
        match action {
            Action::As(
                user,
                _,
                Request::AddFriend(peer, _) | Request::RemoveFriend(peer) | Request::Block(peer),
            )
            | Action::Api(_, Call::Greet(user, peer)) => Some(Chat::between(user, peer)),
            _ if action.destination().is_some() => action.destination().map(|(chat, _)| chat),
            _ if action.target().is_some() => action.target().map(|target| self.sent[&target].0),
            Action::As(_, _, Request::Stream(chat, _) | Request::Start(chat, _) | Request::Signal(chat)) => {
                Some(chat)
            }
            Action::As(_, _, Request::In(room, _)) => Some(Chat::Room(room)),
            Action::Api(_, call) => call.room().map(Chat::Room),
            _ => None,
        }
    }

    fn hook_refuses(&self, marker: Marker) -> bool {
        self.policy.is_strict() && is_offensive(marker)
    }

    /// Only [`Request::Abandon`] closes a writer's connection.
    fn is_writing(&self, user: User) -> bool {
        self.stream.is_some_and(|stream| stream.writer.0 == user)
    }

    fn act(&mut self, marker: Marker, action: Action) -> Ruling {
        match action {
            Action::Connect(user, _) => only_if(!self.deleted.contains(&user)),
            Action::Disconnect(user, _) => only_if(!self.deleted.contains(&user) && !self.is_writing(user)),
            Action::RegisterPush(user) => {
                only_if(!self.deleted.contains(&user) && self.wakeable.insert(user))
            }
            Action::Remember(user) => {
                self.issue(marker, user, false);
                only_if(!self.deleted.contains(&user))
            }
            Action::LogIn(credential) => {
                let credential = self.credentials.get(&credential).ok_or(Skipped)?;
                require(credential.is_valid && !credential.is_bot)
            }
            Action::As(user, device, request) => self.request(marker, (user, device), request),
            Action::Api(role, call) => self.call_as(marker, role, call),
            // The checker performs retries, which change no state.
            Action::Retry(..) | Action::Fault(_) => Err(Skipped),
        }
    }

    fn store(&mut self, marker: Marker, author: User, recipients: BTreeSet<User>) {
        self.texts.insert(marker, Stored { author, recipients });
    }

    fn request(&mut self, marker: Marker, (user, device): (User, Device), request: Request) -> Ruling {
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
            Request::Send(chat, within) => self.send(marker, user, (chat, within))?,
            Request::Forward(target, chat) => self.forward(marker, user, target, chat)?,
            Request::Start(chat, id) => self.start_stream(marker, (user, device), chat, id)?,
            Request::Finish(_) | Request::Abandon(_) => self.end_stream(marker, (user, device), request)?,
            Request::Stream(chat, within) => {
                self.may_write(user, chat, within)?;
                require(chat != Chat::Direct(user, user))?;
            }
            Request::Type(chat) => self.may_write(user, chat, None)?,
            Request::Signal(chat) => {
                self.may_write(user, chat, None)?;
                self.store(marker, user, self.participants(chat));
            }
            Request::Edit(target) | Request::React(target) => self.annotate(marker, user, request, target)?,
            Request::Unreact(target) => self.unreact(user, device, target)?,
            Request::RemoveReaction(target, author) => self.remove_reaction(user, target, author)?,
            Request::Pin(target, on) => self.pin(user, target, on)?,
            Request::Revoke(target) | Request::Burn(target) => {
                self.may_erase(user, request, target)?;
                self.erase(|marker, _| marker == target);
            }
            Request::MarkRead(target)
            | Request::MarkUnread(target)
            | Request::MuteChat(target, _)
            | Request::Clear(target) => self.set_own_state(user, request, target)?,
            Request::Report(target) => self.report(user, target)?,
            Request::ReportChat(chat) => self.report_chat(user, chat)?,
            Request::Hide(chat) => self.hide(marker, user, chat)?,
            Request::Download(target) => _ = self.file_of(user, target)?,
            Request::History(chat)
            | Request::Newer(chat, _)
            | Request::Search(Some(chat))
            | Request::Pins(chat)
            | Request::Receipts(chat) => self.may_read(user, chat)?,
            Request::List | Request::Export | Request::Search(None) | Request::Mentions => {}
            // It needs no membership, and the driver keeps the state of connections.
            Request::Watch(_) => {}
            Request::Find(other) => require(!self.deleted.contains(&other))?,
            Request::Forget => only_if(self.revoke_credential(user, false))?,
            Request::In(room, request) => self.in_room(marker, (user, room), request)?,
        }
        Ok(())
    }

    /// A device has one credential.
    fn issue(&mut self, marker: Marker, user: User, is_bot: bool) {
        self.revoke_credential(user, is_bot);
        let credential = Credential {
            user,
            is_bot,
            is_valid: true,
        };
        self.credentials.insert(marker, credential);
    }

    /// Returns whether the device had a valid credential.
    fn revoke_credential(&mut self, user: User, is_bot: bool) -> bool {
        let mut own = self
            .credentials
            .values_mut()
            .filter(|one| (one.user, one.is_bot) == (user, is_bot));
        own.any(|credential| std::mem::take(&mut credential.is_valid))
    }

    fn add_friend(&mut self, marker: Marker, (user, peer): (User, User), text: Text) -> Ruling {
        // Between friends, upstream tim both refuses the request and repeats the notice.
        only_if(!self.are_friends(user, peer))?;
        require(
            text == Text::Short && peer != user && !self.deleted.contains(&peer) && !self.blocks(peer, user),
        )?;
        if std::mem::replace(&mut self.relations[user][peer], Relation::Added) != Relation::Added {
            self.store(marker, user, [user, peer].into());
            self.asked
                .extend([user, peer].map(|one| ((one, Chat::between(user, peer)), marker)));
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
}
