//! Faults, and an administrator who changes the member list.

use rand::Rng;
use tim_core::border::registration::Handover;

use super::site::{Life, Site, number};
use super::world::World;
use crate::options::Mutation;

const MEMBERS_MAX: usize = 8;
/// The longest stall of replication, in milliseconds.
const STALL_MAX: u64 = 120_000;

impl World {
    pub(super) fn inject_fault(&mut self) {
        let count = self.sites.len();
        let site = self.random.random_range(0..count);
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        match self.random.random_range(0..20) {
            0..4 => self.partition(),
            4..6 => self.cuts = pairs.filter(|_| self.random.random_bool(0.3)).collect(),
            6..8 => self.sites[site].stalled_until = self.now + self.random.random_range(0..STALL_MAX),
            8 => {
                let until = self.now + self.random.random_range(0..STALL_MAX);
                self.sites.iter_mut().for_each(|site| site.stalled_until = until);
            }
            11 if count < MEMBERS_MAX => {
                let added = self.random.random_range(1..=3);
                self.sites
                    .resize_with(MEMBERS_MAX.min(count + added), Site::default);
            }
            12 if self.active().len() > 1 => self.sites[site].life = Life::Destroyed,
            _ => self.cuts.clear(),
        }
    }

    /// Divides the data centres into two sides.
    pub(super) fn partition(&mut self) {
        let count = self.sites.len();
        let sides = self.random.random::<u8>();
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        self.cuts = pairs
            .filter(|(from, to)| (sides >> from) & 1 != (sides >> to) & 1)
            .collect();
    }

    pub(super) fn restart(&mut self, site: usize) {
        let site = &mut self.sites[site];
        site.attempts.clear();
        site.handover = Handover::default();
        if self.options.mutation == Some(Mutation::VotesInMemory) {
            site.votes.clear();
        }
    }

    /// Gives a data centre the current member list. A new one joins once all others list it.
    pub(super) fn configure(&mut self, site: usize) {
        let members = self.sites.iter().enumerate();
        let members = members.map(|(member, state)| (number(member), state.life == Life::Destroyed));
        self.sites[site].members = members.collect();
        // Succession is safe only with majority registration, so the list that retires the registrar also
        // enables that.
        if !self.sites[site].lists(0) {
            self.sites[site].upgraded_at = 0;
        }
        let retired = (0..self.sites.len()).filter(|member| !self.sites[site].lists(*member));
        self.checker.retired.extend(retired);
        let active = self.active();
        if self.sites[site].life == Life::Listed && active.iter().all(|peer| self.sites[*peer].lists(site)) {
            let source = active[self.random.random_range(0..active.len())];
            for (name, claim) in self.sites[source].accounts.clone() {
                self.store(site, name, &claim);
            }
            self.sites[site].owed.clear();
            self.sites[site].life = Life::Active;
        }
    }
}
