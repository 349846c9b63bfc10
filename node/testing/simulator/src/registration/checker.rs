//! Checks that no name gets a second owner. It observes only commits and retirements.

use std::collections::{BTreeMap, BTreeSet};

use tim_core::border::registration::Claim;

use super::site::Name;

struct Owner {
    claim: Claim,
    /// The data centres that have stored the account.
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
    pub(super) fn stored(&mut self, site: usize, name: Name, claim: &Claim) -> Option<String> {
        let owners = self.owners.entry(name).or_default();
        if let Some(known) = owners.iter_mut().find(|owner| owner.claim == *claim) {
            known.holders.insert(site);
            return None;
        }
        // An account is lost, and its name free, once every data centre that has stored it is retired.
        let first = owners
            .iter()
            .find(|owner| !owner.holders.is_subset(&self.retired));
        let violation =
            first.map(|first| format!("{site} gave out name {name}, which {:?} have", first.holders));
        owners.push(Owner {
            claim: claim.clone(),
            holders: BTreeSet::from([site]),
        });
        violation
    }
}
