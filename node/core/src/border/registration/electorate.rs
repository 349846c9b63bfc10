//! The data centres that vote, and how many of them a decision needs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::id::DataCenterNumber;

/// A deployment keeps its registrar until it has had this many members, because a majority of two survives no
/// outage.
const MEMBERS_MIN: usize = 3;

/// The members that were not retired at some time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Electorate {
    /// Rises with every addition and retirement.
    pub generation: u16,
    pub voters: BTreeSet<DataCenterNumber>,
}

impl Electorate {
    /// Returns the electorate of a member list, in which `true` marks a retired member. A short list has
    /// none.
    #[must_use]
    pub fn of(members: &[(DataCenterNumber, bool)]) -> Option<Self> {
        let highest = members.iter().map(|(number, _)| u16::from(number.0)).max()?;
        let live = members.iter().filter(|(_, is_retired)| !is_retired);
        let voters: BTreeSet<_> = live.map(|(number, _)| *number).collect();
        // A new member has the highest number. Retired ones are not counted, because a list omits one whose
        // name was reused.
        let generation = (2 * highest).saturating_sub(voters.len() as u16);
        (members.len() >= MEMBERS_MIN).then_some(Self { generation, voters })
    }

    /// Of two halves, the one with the lowest number is the majority.
    fn has_majority(&self, votes: &BTreeSet<DataCenterNumber>) -> bool {
        let has_lowest = self.voters.first().is_some_and(|lowest| votes.contains(lowest));
        2 * self.voters.intersection(votes).count() + usize::from(has_lowest) > self.voters.len()
    }
}

/// The electorates that bind one data centre. There are none under a registrar, and several during a
/// handover.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Electorates {
    adopted: BTreeSet<Electorate>,
    /// The generation of the last complete handover, or 0.
    settled: u16,
}

impl Electorates {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.adopted.is_empty()
    }

    #[must_use]
    pub fn newest(&self) -> Option<&Electorate> {
        self.adopted.last()
    }

    /// Returns the generation of the newest electorate, or 0.
    #[must_use]
    pub fn generation(&self) -> u16 {
        self.newest().map_or(0, |newest| newest.generation)
    }

    /// Returns the electorate of the last complete handover.
    #[must_use]
    pub fn settled(&self) -> Option<&Electorate> {
        self.adopted.first().filter(|_| self.settled > 0)
    }

    /// Makes decisions need this electorate too.
    pub fn adopt(&mut self, electorate: Electorate) {
        if electorate.generation >= self.settled {
            self.adopted.insert(electorate);
        }
    }

    /// Drops the registrar and the electorates before an adopted generation.
    pub fn settle(&mut self, generation: u16) {
        self.settled = self.settled.max(generation);
        self.adopted.retain(|adopted| adopted.generation >= self.settled);
    }

    /// Combines two copies. The result does not depend on their order.
    pub fn merge(&mut self, other: Self) {
        self.adopted.extend(other.adopted);
        self.settle(other.settled);
    }

    /// Returns the quorum of the data centre `own`. `live` are the members that it has not retired.
    #[must_use]
    pub fn quorum(&self, own: DataCenterNumber, live: BTreeSet<DataCenterNumber>) -> Quorum {
        Quorum {
            own,
            live,
            electorates: self.clone(),
            is_unanimous: false,
        }
    }
}

/// The responses that one data centre needs to create an account, or to conclude that there is none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    own: DataCenterNumber,
    live: BTreeSet<DataCenterNumber>,
    electorates: Electorates,
    /// Whether every live member must respond.
    is_unanimous: bool,
}

impl Quorum {
    /// Returns the quorum of a deployment whose first registrar is retired. Any member may be the only one
    /// that has its last accounts, so the successor needs them all until its first handover.
    #[must_use]
    pub fn after_succession(self) -> Self {
        let is_registrar = self.electorates.settled().is_none() && self.proposer() == self.own;
        Self {
            is_unanimous: is_registrar && self.live.len() > 1,
            ..self
        }
    }

    /// Returns the data centre that runs this one's creations: the registrar until the first handover, and
    /// then itself.
    #[must_use]
    pub fn proposer(&self) -> DataCenterNumber {
        let registrar = self.live.first().filter(|_| self.electorates.settled().is_none());
        registrar.copied().unwrap_or(self.own)
    }

    /// Returns false while the registrar decides alone.
    #[must_use]
    pub fn needs_votes(&self) -> bool {
        self.is_unanimous || !self.electorates.is_empty()
    }

    /// Returns the data centres whose responses count, including this one.
    #[must_use]
    pub fn voters(&self) -> BTreeSet<DataCenterNumber> {
        let voters = self.live.iter().filter(|_| self.needs_votes());
        voters.copied().chain([self.own, self.proposer()]).collect()
    }

    /// Returns whether these data centres suffice. If an electorate's majority is retired, all live members
    /// stand in, because a new one may be the only one that has its last accounts.
    #[must_use]
    pub fn is_met_by(&self, votes: &BTreeSet<DataCenterNumber>) -> bool {
        let mut adopted = self.electorates.adopted.iter();
        let has_majorities = !self.is_unanimous && adopted.all(|electorate| electorate.has_majority(votes));
        votes.contains(&self.proposer()) && (has_majorities || self.live.is_subset(votes))
    }

    pub(super) fn generation(&self) -> u16 {
        self.electorates.generation()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn electorate(members: u8) -> Electorate {
        let members = (1..=members).map(|number| (DataCenterNumber(number), false));
        Electorate::of(&Vec::from_iter(members)).unwrap()
    }

    #[test]
    fn exactly_one_side_of_every_cut_has_the_majority() {
        for electorate in (3..=8).map(electorate) {
            for cut in 0..=u8::MAX {
                let voters = electorate.voters.iter().copied();
                let (one, other) = voters.partition(|voter| (cut >> (voter.0 - 1)) & 1 == 1);
                assert_ne!(electorate.has_majority(&one), electorate.has_majority(&other));
            }
        }
    }

    #[test]
    fn retired_registrar_or_majority_is_replaced_by_all_live_members() {
        let numbers = |last: u8| BTreeSet::from_iter((3..=last).map(DataCenterNumber));
        let mut settled = Electorates::default();
        settled.adopt(electorate(3));
        settled.settle(settled.generation());
        for electorates in [Electorates::default(), settled] {
            let quorum = electorates
                .quorum(DataCenterNumber(3), numbers(5))
                .after_succession();
            assert_eq!(quorum.voters(), numbers(5));
            assert!(quorum.is_met_by(&numbers(5)) && !quorum.is_met_by(&numbers(4)));
        }
    }

    #[test]
    fn stale_copy_does_not_bring_back_a_replaced_electorate() {
        let mut stale = Electorates::default();
        stale.adopt(electorate(3));
        let mut current = stale.clone();
        current.adopt(electorate(4));
        current.settle(current.generation());
        for (mut one, other) in [(stale.clone(), current.clone()), (current, stale)] {
            one.merge(other);
            assert_eq!(one.settled(), Some(&electorate(4)));
        }
    }
}
