//! The home's cache of a room's members, so that a message need not read all member rows. It is loaded when
//! the tenure begins and updated with every commit. No other node can change the members during the tenure.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use imbl::OrdSet;

use crate::conversation::RoomMove;
use crate::delivery::Removals;
use crate::home::held_back::HeldBack;
use crate::id::{AccountId, Seq};

/// The number of joins and leaves that are kept, to reconstruct the members at an entry that a retry finds
/// later.
const MAX_MOVES: usize = 256;

#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    /// A persistent set, so that deliveries in flight share its unchanged parts.
    accounts: OrdSet<AccountId>,
    /// The members are known from this `seq` on.
    known_since: Seq,
    /// The joins and leaves since `known_since`, in order.
    moves: VecDeque<(Seq, RoomMove)>,
    /// The entries that most members have not received yet.
    pub(super) held_back: HeldBack,
}

impl Members {
    /// Creates the cache from the current members. `since` is the entry of the last join or leave.
    pub(super) fn new(accounts: Vec<AccountId>, since: Seq) -> Self {
        Self {
            accounts: accounts.into_iter().collect(),
            known_since: since,
            moves: VecDeque::new(),
            held_back: HeldBack::default(),
        }
    }

    /// Applies the join or leave of the entry at `at`.
    pub(super) fn apply(&mut self, at: Seq, moves: RoomMove) {
        change(&mut self.accounts, &moves);
        self.moves.push_back((at, moves));
        if self.moves.len() > MAX_MOVES
            && let Some((oldest, _)) = self.moves.pop_front()
        {
            self.known_since = oldest;
        }
    }

    /// Returns the number of cached accounts.
    pub(super) fn len(&self) -> usize {
        self.accounts.len()
    }

    /// Returns the removals among these entries, and the last one before them.
    pub(super) fn removals(&self, entries: RangeInclusive<Seq>) -> Removals {
        let mut since = self.known_since;
        let mut accounts = Vec::new();
        for (at, moves) in &self.moves {
            match moves {
                RoomMove::Left(_) if at < entries.start() => since = since.max(*at),
                RoomMove::Left(account) if at <= entries.end() => accounts.push(account.clone()),
                RoomMove::Left(_) | RoomMove::Joined(_) => {}
            }
        }
        Removals { since, accounts }
    }

    /// Returns the members as of the entry at `seq`, or `None` if that is too far back.
    pub(super) fn at(&self, seq: Seq) -> Option<OrdSet<AccountId>> {
        if seq < self.known_since {
            return None;
        }
        let later = self.moves.iter().rev().take_while(|(at, _)| *at > seq);
        let mut accounts = self.accounts.clone();
        for (_, moves) in later {
            let undone = match moves {
                RoomMove::Joined(account) => RoomMove::Left(account.clone()),
                RoomMove::Left(account) => RoomMove::Joined(account.clone()),
            };
            change(&mut accounts, &undone);
        }
        Some(accounts)
    }
}

fn change(accounts: &mut OrdSet<AccountId>, moves: &RoomMove) {
    match moves {
        RoomMove::Joined(account) => {
            accounts.insert(account.clone());
        }
        RoomMove::Left(account) => {
            accounts.remove(account);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::account;

    fn at(members: &Members, seq: u64) -> Option<Vec<String>> {
        let accounts = members.at(Seq(seq))?;
        Some(accounts.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn members_are_known_since_the_last_change_before_the_load() {
        let mut members = Members::new(vec![account("b"), account("a")], Seq(5));
        members.apply(Seq(8), RoomMove::Joined(account("c")));
        members.apply(Seq(9), RoomMove::Left(account("a")));
        let names = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        assert_eq!(at(&members, 4), None);
        assert_eq!(at(&members, 7), names(&["a", "b"]));
        assert_eq!(at(&members, 8), names(&["a", "b", "c"]));
        assert_eq!(at(&members, 9), names(&["b", "c"]));
        let removals =
            [(6, 8), (8, 10), (10, 10)].map(|(first, last)| members.removals(Seq(first)..=Seq(last)));
        assert_eq!(
            removals.map(|one| (one.since.0, one.accounts.len())),
            [(5, 0), (5, 1), (9, 0)]
        );
    }
}
