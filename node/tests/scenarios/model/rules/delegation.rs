//! A right that an account has passed on ends with its own, and a mute or an administrator's closing has no
//! side door.

use super::{Ruling, require};
use crate::model::action::{Action, Call, Chat, Marker, PRIVATE, Request, RoomRequest, Setting, USERS, User};
use crate::model::state::{Model, Relation, Switch};

impl Model {
    /// Ends the invitations and links whose creators have lost the permission in a step.
    pub(super) fn end_delegations(&mut self, marker: Marker, action: Action) {
        let (muted, logged_out) = match action {
            Action::As(_, _, Request::In(room, RoomRequest::Mute(user, true)))
            | Action::Api(_, Call::Silence(room, user, true)) => (Some((room, user)), None),
            Action::Api(_, Call::LogOut(user) | Call::ResetPassword(user)) => (None, Some(user)),
            _ => (None, None),
        };
        if let Some(user) = logged_out {
            self.logouts[user] = marker;
        }
        for (number, room) in self.rooms.iter_mut().enumerate() {
            let state = room.clone();
            room.invited.retain(|&invitee, &mut inviter| {
                (number != PRIVATE || state.is_led_by(inviter))
                    && !state.banned.contains(&inviter)
                    && muted != Some((number, inviter))
                    && logged_out != Some(inviter)
                    && !self.deleted.contains(&inviter)
                    && self.relations[invitee][inviter] != Relation::Blocked
            });
        }
        for link in self.links.values_mut() {
            link.has_ended |=
                !self.rooms[link.room].is_led_by(link.creator) || muted == Some((link.room, link.creator));
        }
    }

    /// Checks a client's request by its effects. An account that may not write shows no text and promotes no
    /// one.
    pub(super) fn close_side_doors(
        &mut self,
        before: &Self,
        marker: Marker,
        user: User,
        request: Request,
    ) -> Ruling {
        let number = match request {
            Request::In(number, _) => number,
            Request::Pin(target, _) => match self.sent[&target].0 {
                Chat::Room(number) => number,
                Chat::Direct(..) => return Ok(()),
            },
            _ => return Ok(()),
        };
        let old = &before.rooms[number];
        let new = &self.rooms[number];
        let is_muted = old.muted[user] != Switch::Off;
        let is_locked = old.settings[Setting::Closed as usize] == Switch::ByAdministrator;
        let shows = old.described != new.described || before.pins != self.pins || before.links != self.links;
        let promotes = (0..USERS).any(|other| new.rank(other) > old.rank(other));
        let adds = matches!(request, Request::In(_, RoomRequest::Add(..)));
        if is_muted {
            self.texts.remove(&marker);
        }
        require(if is_muted {
            !(shows || promotes || adds)
        } else {
            !(is_locked && shows)
        })
    }
}
