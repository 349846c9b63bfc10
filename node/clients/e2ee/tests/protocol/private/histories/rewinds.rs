//! The random histories, with the keys, one cluster's mailboxes or everything going back to a snapshot.

use std::ops::Range;

use tim_e2ee::private::ContactState;

use super::{ACCOUNTS, STEPS, World, chosen_seeds, find};
use crate::private::mailboxes::Cluster;
use crate::private::phone::URLS;
use crate::server::{Scope, Snapshot};
use crate::user::run;

impl World {
    /// Devices are told at once, are restarted, or are never told.
    fn rewind(&mut self, keys: &Snapshot, clusters: &[Cluster]) {
        self.end_outages();
        let scope = self.random.below(6);
        println!("{}: rewind of scope {scope}", self.step);
        if scope >= URLS.len() {
            self.network.server.rewind(keys, Scope::All);
        }
        for (index, url) in URLS.iter().enumerate() {
            if scope == index || scope > URLS.len() {
                self.network.cluster(index).rewind(&clusters[index]);
                let phones = self.devices.iter_mut().flatten();
                phones.for_each(|(_, phone)| phone.device.private_disconnected(url));
            }
        }
        for (index, pair) in self.pairs.iter_mut().enumerate() {
            let contacts = self.devices.iter().flatten();
            let mut contacts = contacts.flat_map(|(_, phone)| phone.device.private_contacts());
            pair.was_closed = !pair.blockers.is_empty()
                || contacts.any(|contact| contact.name == index.to_string() && contact.account.is_some());
            pair.messages
                .values_mut()
                .for_each(|written| written.may_be_lost = true);
        }
        // The card may be lost, also for a message that is still queued.
        for thief in &mut self.thieves {
            (thief.warned, thief.secrets) = Default::default();
        }
        for (_, phone) in self.devices.iter_mut().flatten() {
            match self.random.below(3) {
                0 => _ = run(phone.device.rewound()).unwrap(),
                1 => phone.restart(),
                _ => {}
            }
        }
    }

    /// Keeps the recovery key from being used on outdated keys, which the histories of conversations cover.
    pub(super) fn restore_keys(&mut self, account: usize) {
        for (_, phone) in self.devices[account].iter_mut().filter(|_| self.has_rewinds) {
            run(phone.device.sync()).unwrap();
        }
    }

    /// A guest notices that its acceptance is lost when it next writes.
    fn write_to_all(&mut self) {
        for pair in 0..self.pairs.len() {
            for account in 0..ACCOUNTS.len() {
                let contact = find(self.phone((account, 0)), pair);
                if let Some(contact) = contact.filter(|contact| contact.state == ContactState::Active) {
                    self.phone((account, 0))
                        .send(&contact.id, &format!("last in {pair}."));
                    let last = self.phone((account, 0)).history(&contact.id).pop().unwrap();
                    let written = self.pairs[pair].messages.entry(last.id).or_default();
                    written.sender = account;
                    written.texts = vec![last.text];
                }
            }
        }
    }
}

fn check(seeds: Range<u64>) {
    let mut compared = 0;
    for seed in seeds {
        println!("seed {seed}");
        // An odd seed has mailboxes that do not fill up.
        let mut world = World::new(2 * seed + 1);
        world.has_rewinds = true;
        (0..world.random.below(3) * STEPS / 8).for_each(|_| world.step());
        let keys = world.network.server.snapshot();
        let clusters = [0, 1].map(|index| world.network.cluster(index).clone());
        (0..STEPS / 3).for_each(|_| world.step());
        world.rewind(&keys, &clusters);
        (0..STEPS / 3).for_each(|_| world.step());
        world.settle();
        world.write_to_all();
        world.settle();
        world.check();
        compared += world.counts.get("compared").copied().unwrap_or_default();
    }
    assert!(compared > 0, "no history has a message after its rewind");
}

#[test]
fn contacts_work_after_a_rewind() {
    check(0..3);
}

/// `TIM_TEST_MODEL_SEEDS=100..200` runs other seeds.
#[test]
#[ignore = "slow"]
fn full_contacts_work_after_a_rewind() {
    check(chosen_seeds().unwrap_or(3..60));
}
