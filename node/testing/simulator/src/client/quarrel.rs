//! Client actions that end friendships, block accounts and rooms, reject applicants and ban members.

use rand::Rng;
use tim_core::conversation::{Operation, RoomOperation};

use crate::event::ClientIndex;
use crate::world::World;

impl World {
    /// Returns whether the friendship of two accounts may end. For all other pairs, a message between friends
    /// is never refused.
    pub(crate) fn is_fickle(&self, one: usize, other: usize) -> bool {
        self.options.has_quarrels() && (one + other).is_multiple_of(4)
    }

    /// Ends a friendship, blocks an account or, most often, sends a new friend request.
    pub(super) fn quarrel(&mut self, client: ClientIndex) {
        let me = self.clients[client].member.account;
        let peer = self.random.random_range(0..self.accounts.len());
        if peer == me || !self.is_fickle(me, peer) {
            return;
        }
        let operation = match self.random.random_range(0..100) {
            0..50 => Operation::AddFriend,
            50..80 => Operation::RemoveFriend,
            _ => Operation::BlockAccount,
        };
        self.say_new(client, peer, operation);
    }

    /// Picks a rejection, ban, join or block, and its target. Only room leaders may apply one to another
    /// account.
    pub(super) fn quarrel_in_room(&mut self, me: usize, other: usize) -> (RoomOperation, usize) {
        match self.random.random_range(0..100) {
            0..40 => (RoomOperation::Refuse, other),
            40..60 => (RoomOperation::Ban, other),
            60..90 => (RoomOperation::Join, me),
            _ => (RoomOperation::Block, me),
        }
    }
}
