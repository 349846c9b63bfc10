//! Membership and moderation of rooms.

use super::Denial::{Refused, Skipped};
use super::{Ruling, only_if, require};
use crate::model::action::{Chat, Marker, OPEN, RoomNumber, RoomRequest, Setting, Text, User};
use crate::model::state::{Link, Model, Switch};
use std::collections::BTreeSet;

impl Model {
    fn admit(&mut self, marker: Marker, (user, number): (User, RoomNumber)) {
        let room = &mut self.rooms[number];
        for set in [&mut room.applicants, &mut room.banned, &mut room.blockers] {
            set.remove(&user);
        }
        room.invited.remove(&user);
        room.members.insert(user);
        self.joined.insert((user, Chat::Room(number)), marker);
    }

    fn join(&mut self, marker: Marker, (user, number): (User, RoomNumber)) -> Ruling {
        let room = &self.rooms[number];
        require(!room.members.contains(&user) && !room.banned.contains(&user) && !room.is(Setting::Closed))?;
        let mut recipients = BTreeSet::from([user]);
        if number == OPEN || room.invited.contains_key(&user) {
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

    /// An administrator needs no consent.
    pub(super) fn add_member(
        &mut self,
        marker: Marker,
        (user, number): (User, RoomNumber),
        target: User,
        needs_consent: bool,
    ) -> Ruling {
        let room = &self.rooms[number];
        let is_banned = room.banned.contains(&user) || room.banned.contains(&target);
        require(room.rank(user) > 0 || (number == OPEN && !is_banned))?;
        require(
            !room.blockers.contains(&target) && !self.blocks(target, user) && !self.deleted.contains(&target),
        )?;
        require(target != user && !room.members.contains(&target) && !room.is(Setting::Closed))?;
        if !needs_consent || self.are_friends(user, target) || room.applicants.contains(&target) {
            self.admit(marker, (target, number));
            self.store(marker, user, [user, target].into());
        } else if !room.invited.contains_key(&target) {
            self.rooms[number].banned.remove(&target);
            self.rooms[number].invited.insert(target, user);
            self.asked.insert((target, Chat::Room(number)), marker);
        }
        Ok(())
    }

    /// Joins with an invitation or a link.
    fn enter(&mut self, marker: Marker, (user, number): (User, RoomNumber)) -> Ruling {
        let room = &self.rooms[number];
        if !room.members.contains(&user) {
            require(!room.banned.contains(&user) && !room.is(Setting::Closed))?;
            self.admit(marker, (user, number));
        }
        Ok(())
    }

    /// A link is valid until the links are revoked, or its creator loses the permission.
    fn follow(&mut self, marker: Marker, (user, number): (User, RoomNumber), link: Marker) -> Ruling {
        let link = self.links[&link];
        let room = &self.rooms[number];
        require(
            link.revocations == room.revocations
                && !link.has_ended
                && link.logout == self.logouts[link.creator],
        )?;
        self.enter(marker, (user, number))
    }

    fn create_link(&mut self, marker: Marker, (creator, room): (User, RoomNumber)) -> Ruling {
        let revocations = self.rooms[room].revocations;
        self.links.insert(
            marker,
            Link {
                room,
                creator,
                revocations,
                logout: self.logouts[creator],
                has_ended: false,
            },
        );
        require(self.rooms[room].is_led_by(creator))
    }

    pub(super) fn in_room(
        &mut self,
        marker: Marker,
        (user, number): (User, RoomNumber),
        request: RoomRequest,
    ) -> Ruling {
        if let RoomRequest::Follow(link) = request {
            only_if(self.links.get(&link).is_some_and(|link| link.room == number))?;
        }
        let room = &mut self.rooms[number];
        let was_invited =
            request == RoomRequest::Leave && self.asked.contains_key(&(user, Chat::Room(number)));
        only_if(!room.has_ended || (request != RoomRequest::BlockRoom && !was_invited))?;
        // An applicant can still withdraw from a room that has ended.
        require(!room.has_ended || request == RoomRequest::Leave)?;
        let has_place = room.members.contains(&user) || room.invited.contains_key(&user);
        match request {
            RoomRequest::Join(Text::Oversized) | RoomRequest::Add(_, Text::Oversized) => return Err(Refused),
            RoomRequest::Join(_) => self.join(marker, (user, number))?,
            RoomRequest::Add(target, _) => {
                self.add_member(marker, (user, number), target, self.policy.is_strict())?
            }
            RoomRequest::Accept => {
                require(has_place)?;
                self.enter(marker, (user, number))?;
            }
            RoomRequest::Decline => require(room.invited.remove(&user).is_some())?,
            RoomRequest::CreateLink => self.create_link(marker, (user, number))?,
            RoomRequest::Follow(link) => self.follow(marker, (user, number), link)?,
            RoomRequest::Leave => {
                require(user != room.founder && (has_place || room.applicants.contains(&user)))?;
                room.part(user);
            }
            RoomRequest::BlockRoom => {
                require(user != room.founder)?;
                room.part(user);
                room.blockers.insert(user);
            }
            RoomRequest::Dissolve => {
                require(user == room.founder && room.members.len() == 1)?;
                require(self.may_erase_others())?;
                self.end_room(number);
            }
            _ => self.lead((user, number), request)?,
        }
        Ok(())
    }

    fn lead(&mut self, (user, number): (User, RoomNumber), request: RoomRequest) -> Ruling {
        let room = &mut self.rooms[number];
        let rank = room.rank(user);
        match request {
            RoomRequest::Invitations => require(rank > 0)?,
            RoomRequest::RevokeLinks => {
                require(rank > 0)?;
                room.revocations += 1;
            }
            RoomRequest::Reject(target) => require(rank > 0 && room.applicants.remove(&target))?,
            RoomRequest::Remove(target) => {
                require(rank > room.rank(target))?;
                require(room.members.contains(&target) || room.invited.contains_key(&target))?;
                room.part(target);
            }
            RoomRequest::Ban(target) => {
                require(rank > room.rank(target) && !self.deleted.contains(&target))?;
                room.part(target);
                room.banned.insert(target);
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
            // A manager's attempt is ignored, because upstream clients send back the details that they have
            // read.
            RoomRequest::Transfer(target) if user != room.founder || target == user => require(rank > 0)?,
            RoomRequest::Transfer(target) => {
                require(room.members.contains(&target) && room.muted[target] == Switch::Off)?;
                room.managers.remove(&target);
                room.managers.insert(std::mem::replace(&mut room.founder, target));
            }
            RoomRequest::Describe(field) => {
                require(rank > 0 && room.described.replace(field) != Some(!field))?
            }
            _ => return Err(Skipped),
        }
        Ok(())
    }

    pub(super) fn mute(&mut self, (target, number): (User, RoomNumber), switch: Switch) -> Ruling {
        let room = &mut self.rooms[number];
        require(room.members.contains(&target) || room.muted[target] != Switch::Off)?;
        room.muted[target] = switch;
        Ok(())
    }

    /// Only the notices of a room that has ended are still delivered.
    pub(super) fn end_room(&mut self, number: RoomNumber) {
        let room = &mut self.rooms[number];
        room.members.clone().into_iter().for_each(|user| room.part(user));
        room.invited.clear();
        room.has_ended = true;
        self.erase(|_, message| message.chat == Chat::Room(number));
    }

    /// The longest-standing manager or else member becomes founder. Muted ones come last, and a leader's mute
    /// then ends.
    pub(super) fn pass_on(&mut self, number: RoomNumber) {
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
}
