//! Checks that no name gets a second owner. It observes only commits and retirements.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::border::registration::Claim;

use super::site::Name;

struct Owner {
    claim: Claim,
    /// The data centres that had voted for the account when it was created.
    voters: BTreeSet<usize>,
    /// Those that have stored it.
    holders: BTreeSet<usize>,
}

#[derive(Default)]
pub(super) struct Checker {
    owners: BTreeMap<Name, Vec<Owner>>,
    /// The data centres that any other has retired.
    pub(super) retired: BTreeSet<usize>,
}

impl Checker {
    /// Records that a data centre has stored an account. Describes the violation, if that is one.
    pub(super) fn stored(
        &mut self,
        site: usize,
        name: Name,
        claim: &Claim,
        voters: BTreeSet<usize>,
    ) -> Option<String> {
        let owners = self.owners.entry(name).or_default();
        if let Some(known) = owners.iter_mut().find(|owner| owner.claim == *claim) {
            known.holders.insert(site);
            return None;
        }
        // Retirement gives up what only the retired data centres have decided or stored.
        let survives = |owner: &&Owner| {
            !owner.voters.is_subset(&self.retired) && !owner.holders.is_subset(&self.retired)
        };
        let first = owners.iter().find(survives);
        let violation =
            first.map(|first| format!("{voters:?} gave out name {name}, and so had {:?}", first.voters));
        owners.push(Owner {
            claim: claim.clone(),
            voters,
            holders: BTreeSet::from([site]),
        });
        violation
    }
}
