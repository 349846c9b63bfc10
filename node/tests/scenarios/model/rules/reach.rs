//! The rules of [`Policy::Assigned`]: only administrators create relations, and a user's request can name
//! only the people and rooms that it has met through them.

use super::Denial::{Refused, Skipped};
use super::{Ruling, require};
use crate::model::action::{Action, Call, Chat, OPEN, PRIVATE, Policy, Request, RoomRequest, USERS, User};
use crate::model::state::{Model, Relation};

impl Action {
    /// Returns the administrator's call that replaces a request which creates a relation.
    pub(crate) fn by_backend(self) -> Option<Call> {
        let Self::As(user, _, request) = self else {
            return None;
        };
        match request {
            Request::AddFriend(peer, _) => Some(Call::Greet(user, peer)),
            Request::In(room, RoomRequest::Join(_)) => Some(Call::AddMember(room, user)),
            Request::In(room, RoomRequest::Add(other, _)) => Some(Call::AddMember(room, other)),
            Request::In(room, RoomRequest::CreateLink) => Some(Call::Link(room)),
            _ => None,
        }
    }
}

impl Model {
    /// Whether a direct message that names no room is allowed.
    pub(super) fn may_message(&self, user: User, peer: User) -> bool {
        let mut rooms = self.rooms.iter();
        let shares_room = rooms.any(|room| room.may_speak(user) && room.members.contains(&peer));
        self.are_friends(user, peer)
            || (self.policy == Policy::Assigned && shares_room && !self.blocks(peer, user))
    }

    pub(crate) fn record_acquaintances(&mut self) {
        if self.policy != Policy::Assigned {
            return;
        }
        for (number, room) in self.rooms.iter().enumerate() {
            let users = room.members.iter().chain(&room.banned);
            self.visited.extend(users.map(|user| (*user, Chat::Room(number))));
        }
        for (user, peer) in (0..USERS).flat_map(|user| (0..USERS).map(move |peer| (user, peer))) {
            let chat = Chat::between(user, peer);
            if self.relations[user][peer] != Relation::None || self.sent.values().any(|place| place.0 == chat)
            {
                self.visited.extend([(user, chat), (peer, chat)]);
            }
        }
    }

    /// Refuses a stranger. A former fellow member is skipped, because a transient message introduces it too.
    fn knows(&self, user: User, peer: User) -> Ruling {
        let mut rooms = self.rooms.iter();
        if user == peer
            || self.visited.contains(&(user, Chat::between(user, peer)))
            || rooms.any(|room| room.members.contains(&user) && room.members.contains(&peer))
        {
            return Ok(());
        }
        let had_both = |room| {
            [user, peer]
                .iter()
                .all(|one| self.visited.contains(&(*one, Chat::Room(room))))
        };
        Err(if had_both(PRIVATE) || had_both(OPEN) {
            Skipped
        } else {
            Refused
        })
    }

    fn knows_chat(&self, user: User, chat: Chat) -> Ruling {
        match chat.peer_of(user) {
            Some(peer) => self.knows(user, peer),
            None => require(self.visited.contains(&(user, chat))),
        }
    }

    /// Checks the requests that the other rules allow without a friendship or membership.
    pub(super) fn check_reach(&self, action: Action) -> Ruling {
        let (Policy::Assigned, Action::As(user, _, request)) = (self.policy, action) else {
            return Ok(());
        };
        require(action.by_backend().is_none())?;
        match request {
            Request::Find(_) => Err(Refused),
            Request::Block(peer) | Request::In(_, RoomRequest::Ban(peer)) => self.knows(user, peer),
            Request::In(room, RoomRequest::BlockRoom) => self.knows_chat(user, Chat::Room(room)),
            // Command 21 returns an empty page for a stranger, as for a missing account.
            Request::History(chat @ Chat::Direct(..)) => self.knows_chat(user, chat).or(Err(Skipped)),
            Request::ReportChat(chat)
            | Request::Newer(chat, _)
            | Request::Search(Some(chat))
            | Request::Pins(chat)
            | Request::Receipts(chat) => self.knows_chat(user, chat),
            _ => Ok(()),
        }
    }
}
