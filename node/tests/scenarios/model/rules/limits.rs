//! The limits of [`Policy::Tight`]. Each is a function of the present state, so a refused or withdrawn action
//! uses up nothing, and an account can free whatever counts against it.

use super::{Ruling, require};
use crate::model::action::{Action, Policy, Request, RoomNumber, RoomRequest, USERS, User};
use crate::model::state::{Model, Relation};

pub(crate) const MEMBERS_MAX: usize = 3;
/// The limit on an account's rooms, rooms from non-friends, open invitations and open friend requests.
pub(crate) const PER_ACCOUNT_MAX: usize = 1;

impl Model {
    /// `next` is the state after the action, if there were no limits.
    pub(super) fn check_limits(&self, next: &Self, action: Action) -> Ruling {
        if self.policy != Policy::Tight {
            return Ok(());
        }
        require(next.rooms.iter().all(|room| room.members.len() <= MEMBERS_MAX))?;
        require((0..USERS).all(|user| next.invitations(user) <= PER_ACCOUNT_MAX))?;
        // The other limits do not bind administrators.
        let Action::As(user, _, request) = action else {
            return Ok(());
        };
        require(match request {
            Request::AddFriend(peer, _) => {
                next.friend_requests(peer) <= PER_ACCOUNT_MAX.max(self.friend_requests(peer))
            }
            Request::In(room, RoomRequest::Add(target, _)) => {
                self.may_join(target, room)
                    && (self.are_friends(user, target) || self.takes_room(target, room))
            }
            Request::In(room, RoomRequest::Join(_) | RoomRequest::Accept | RoomRequest::Follow(_)) => {
                self.may_join(user, room)
            }
            _ => true,
        })
    }

    fn memberships(&self, user: User) -> usize {
        self.rooms
            .iter()
            .filter(|room| room.members.contains(&user))
            .count()
    }

    fn invitations(&self, user: User) -> usize {
        self.rooms
            .iter()
            .filter(|room| room.invited.contains_key(&user))
            .count()
    }

    fn friend_requests(&self, user: User) -> usize {
        let is_open = |peer: &User| {
            (self.relations[*peer][user], self.relations[user][*peer]) == (Relation::Added, Relation::None)
        };
        (0..USERS).filter(is_open).count()
    }

    fn may_join(&self, user: User, room: RoomNumber) -> bool {
        self.rooms[room].members.contains(&user) || self.memberships(user) < PER_ACCOUNT_MAX
    }

    /// Whether a non-friend may add a user to a room.
    fn takes_room(&self, user: User, room: RoomNumber) -> bool {
        let room = &self.rooms[room];
        room.invited.contains_key(&user)
            || room.applicants.contains(&user)
            || self.memberships(user) + self.invitations(user) < PER_ACCOUNT_MAX
    }
}
