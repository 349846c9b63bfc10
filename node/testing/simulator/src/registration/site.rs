//! One data centre: its member list, its databases and its proposals. Times are in milliseconds.

use std::collections::BTreeMap;

use tim_core::border::registration::{
    Claim, Electorate, Electorates, Handover, Proposal, Quorum, Standing, Vote,
};
use tim_core::id::DataCenterNumber;

pub(super) type Name = u64;

pub(super) fn number(site: usize) -> DataCenterNumber {
    DataCenterNumber(site as u8 + 1)
}

pub(super) fn index(number: DataCenterNumber) -> usize {
    usize::from(number.0) - 1
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Life {
    /// It is a member, but has not copied from a peer yet.
    #[default]
    Listed,
    Active,
    Destroyed,
}

pub(super) struct Attempt {
    pub(super) name: Name,
    pub(super) proposal: Proposal,
    pub(super) deadline: u64,
}

#[derive(Default)]
pub(super) struct Site {
    pub(super) life: Life,
    /// Until then it knows only the registrar, and takes no part in votes.
    pub(super) upgraded_at: u64,
    /// Until then it sends no owed accounts.
    pub(super) stalled_until: u64,
    /// Its own list, in which `true` marks a retired member.
    pub(super) members: Vec<(DataCenterNumber, bool)>,
    pub(super) electorates: Electorates,
    pub(super) votes: BTreeMap<Name, Vote>,
    pub(super) accounts: BTreeMap<Name, Claim>,
    /// Since when each account is owed, by peer.
    pub(super) owed: BTreeMap<usize, Vec<(Name, u64)>>,
    /// Lost in a restart, like `attempts`.
    pub(super) handover: Handover,
    /// By person.
    pub(super) attempts: BTreeMap<u64, Attempt>,
}

impl Site {
    pub(super) fn lists(&self, peer: usize) -> bool {
        self.members.get(peer).is_some_and(|(_, is_retired)| !is_retired)
    }

    pub(super) fn quorum(&self, own: usize) -> Quorum {
        let live = (0..self.members.len()).filter(|member| self.lists(*member));
        let quorum = self.electorates.quorum(number(own), live.map(number).collect());
        if self.lists(0) {
            quorum
        } else {
            quorum.after_succession()
        }
    }

    pub(super) fn standing(&self, now: u64) -> Standing {
        let wanted = Electorate::of(&self.members).filter(|_| now >= self.upgraded_at);
        let owed = self.owed.iter().filter(|(peer, _)| self.lists(**peer));
        Standing {
            is_adopted: self.electorates.newest() == wanted.as_ref(),
            backlog_age_ms: owed.filter_map(|(_, names)| Some(now - names.first()?.1)).max(),
            wanted,
        }
    }
}
