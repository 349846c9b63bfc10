//! The friendships and rooms of the numbered accounts.

use std::ops::Range;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Conversation {
    Room(usize),
    /// The two accounts, the lower number first.
    Direct(usize, usize),
}

impl Conversation {
    pub(super) fn between(one: usize, other: usize) -> Self {
        Self::Direct(one.min(other), one.max(other))
    }

    /// Returns the other account of a direct conversation.
    pub(super) fn peer(self, account: usize) -> Option<usize> {
        match self {
            Self::Room(_) => None,
            Self::Direct(lower, higher) => Some(if account == lower { higher } else { lower }),
        }
    }
}

/// Consecutive accounts form the rooms, and also the groups in which all are friends.
#[derive(Debug, Clone, Copy)]
pub(super) struct Topology {
    /// A multiple of both sizes.
    pub(super) accounts: usize,
    pub(super) group_size: usize,
    pub(super) room_size: usize,
}

impl Topology {
    pub(super) fn room(self, account: usize) -> Conversation {
        Conversation::Room(account / self.room_size)
    }

    /// Returns the account that creates this account's room.
    pub(super) fn founder(self, account: usize) -> usize {
        account - account % self.room_size
    }

    fn group(self, account: usize) -> Range<usize> {
        let first = account - account % self.group_size;
        first..first + self.group_size
    }

    pub(super) fn friends(self, account: usize) -> impl Iterator<Item = usize> {
        self.group(account).filter(move |friend| *friend != account)
    }

    /// Returns the five friends that the account writes to, or all if it has fewer: with its group as a ring,
    /// two neighbours on each side and the opposite one.
    pub(super) fn close_friends(self, account: usize) -> Vec<usize> {
        let first = self.group(account).start;
        let size = self.group_size;
        let offsets = [1, 2, size / 2, size - 2, size - 1];
        let mut friends = offsets.map(|offset| first + (account + offset) % size).to_vec();
        friends.sort_unstable();
        friends.dedup();
        friends.retain(|friend| *friend != account);
        friends
    }

    pub(super) fn conversations(self, account: usize) -> impl Iterator<Item = Conversation> {
        let direct = self
            .friends(account)
            .map(move |friend| Conversation::between(account, friend));
        direct.chain([self.room(account)])
    }

    /// Returns the number of deliveries of one message.
    pub(super) fn n_receivers(self, conversation: Conversation) -> usize {
        match conversation {
            Conversation::Room(_) => self.room_size - 1,
            Conversation::Direct(..) => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn close_friends_are_five_friends_or_all() {
        for group_size in 2..=32 {
            let topology = Topology {
                accounts: 2 * group_size,
                group_size,
                room_size: 2,
            };
            for account in 0..topology.accounts {
                let close = topology.close_friends(account);
                assert_eq!(
                    close.len(),
                    (group_size - 1).min(5),
                    "{account} in a group of {group_size}"
                );
                assert!(
                    close
                        .iter()
                        .all(|friend| topology.friends(*friend).any(|other| other == account))
                );
            }
        }
    }
}
