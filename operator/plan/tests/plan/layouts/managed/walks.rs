//! Seeded walks with edits, late Secrets, outages, lost state, restores and an operator that is killed at any
//! step. `Site` asserts that no data is lost. `TIM_TEST_MANAGED_SEEDS` sets their number.

use std::collections::BTreeMap;

use rand::{Rng as _, SeedableRng as _, rngs::StdRng};
use serde_json::json;
use tim_crds::cluster::{BalanceState, DatabaseState};
use tim_plan::managed::{Ledger, is_same_kind, template_kind};

use super::site::{Object, Site, template};

const EVENTS: usize = 25;

struct Walk {
    random: StdRng,
    site: Site,
    /// Whether objects are lost, or else the ledger. After both, nothing would remember a database.
    loses_objects: bool,
    lost: BTreeMap<String, Object>,
    earlier_ledger: Option<Ledger>,
}

impl Walk {
    fn pick(&mut self) -> Option<String> {
        let index = self.random.random_range(0..self.site.objects.len().max(1));
        self.site.objects.keys().nth(index).cloned()
    }

    fn step(&mut self) {
        let picked = self.pick();
        let Self { random, site, .. } = self;
        let event = random.random_range(0..14);
        site.log.push(format!("event {event}"));
        match event {
            0..=2 => site.edit("count", json!(random.random_range(1..=4))),
            3 => site.edit("maxCount", json!(random.random_bool(0.5).then_some(5))),
            4 => {
                let kind = ["Server", "Farm"][random.random_range(0..2)];
                site.edit("template", template(kind, random.random_range(0..2)));
            }
            5 => site.delays = (random.random_range(0..6), random.random_range(0..6)),
            6 => site.cluster.status = None,
            7 => site.recreate(),
            8 | 9 => site.pass(random.random_range(1..30)),
            10 => site.are_templates_allowed = random.random_bool(0.7),
            11 => {
                if let Some(object) = picked.and_then(|name| site.objects.get_mut(&name)) {
                    object.ready_in = random.random_range(1..10);
                }
            }
            12 if self.loses_objects => self
                .lost
                .extend(picked.and_then(|name| site.objects.remove_entry(&name))),
            _ if self.loses_objects => self.restore_objects(),
            12 => self.earlier_ledger.clone_from(&site.ledger),
            // A restore brings an earlier ledger, which cannot know the numbers used since.
            _ if self.earlier_ledger.is_some() && site.are_templates_allowed => self.restore_ledger(),
            _ => {}
        }
        for _ in 0..self.random.random_range(0..8) {
            let is_killed = self.random.random_bool(0.3);
            self.site.tick(if is_killed {
                self.random.random_range(0..3)
            } else {
                usize::MAX
            });
        }
    }

    fn restore_objects(&mut self) {
        let ledger = self.site.ledger.clone().unwrap_or_default();
        let mut lost = std::mem::take(&mut self.lost);
        lost.retain(|name, _| ledger.get(name).is_some_and(|entry| entry.weight.is_some()));
        self.site.objects.extend(lost);
    }

    /// Restores only a ledger that knows every kind. Objects of another kind could not be looked for.
    fn restore_ledger(&mut self) {
        let ledger = self.earlier_ledger.as_ref().unwrap();
        let is_known = |object: &Object| {
            let kind = object.found.template.as_ref();
            kind.is_none()
                || ledger
                    .databases
                    .iter()
                    .any(|entry| is_same_kind(entry.template.as_ref(), kind))
        };
        let has_all = ledger
            .databases
            .iter()
            .all(|entry| self.site.objects.contains_key(&entry.name));
        if has_all && self.site.objects.values().all(is_known) {
            self.site.ledger.clone_from(&self.earlier_ledger);
            self.site.cluster.status = None;
            self.site
                .created
                .retain(|name| self.site.objects.contains_key(name));
        }
    }

    /// Ends all faults, and checks that the cluster reaches its spec and stays there.
    fn finish(mut self) {
        self.restore_objects();
        let site = &mut self.site;
        site.are_templates_allowed = true;
        for _ in 0..7 {
            site.settle();
            site.pass(25);
        }
        site.run(10);
        site.settle();
        let spec = site.cluster.spec.managed_databases.as_ref().unwrap();
        let entries = &site.status().databases;
        let is_as_wanted = entries.iter().all(|entry| {
            entry.state == DatabaseState::Serving
                && is_same_kind(entry.template.as_ref(), template_kind(&site.cluster))
                && !entry.message.contains("update")
        });
        let count = entries.len() as u32;
        assert!(is_as_wanted, "{entries:#?}\n{:?}", site.log);
        assert!(
            (spec.count..=spec.max_count.unwrap_or(spec.count)).contains(&count),
            "{entries:#?}"
        );
        assert!(
            site.objects.keys().eq(&site.holders()),
            "{:#?}\n{:?}",
            site.objects,
            site.log
        );
        assert!(
            site.condition("Ready").starts_with("True"),
            "{:#?}",
            site.status()
        );
    }
}

#[test]
fn random_walks_lose_no_data_and_reach_the_spec() {
    let seeds = std::env::var("TIM_TEST_MANAGED_SEEDS").map_or(12, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        // The data fits into one database, but is beyond the threshold for growth.
        let spec = json!({"count": 2, "capacity": "310Gi", "whenRetired": "Delete"});
        let mut walk = Walk {
            random: StdRng::seed_from_u64(seed),
            site: Site::new(spec),
            loses_objects: seed.is_multiple_of(2),
            lost: BTreeMap::new(),
            earlier_ledger: None,
        };
        for _ in 0..EVENTS {
            walk.step();
        }
        walk.finish();
    }
}

/// The dimensions are the size of each burst, the stage of the growth at which it comes, and the time that a
/// new database needs.
#[test]
fn growth_within_the_limit_never_asks_for_an_administrator() {
    for seed in 0..4 {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let mut site = Site::settled(json!({"count": 1, "maxCount": 8, "capacity": "400Gi"}));
        site.delays = (random.random_range(0..4), random.random_range(0..6));
        let mut bucket_bytes: u64 = 1 << 30;
        for _ in 0..3 {
            bucket_bytes += random.random_range(1_u64 << 28..1 << 31);
            site.world.usage().bytes.fill(bucket_bytes);
            for _ in 0..random.random_range(1..30) {
                site.run(1);
                let balance = site.status().balance.as_ref().unwrap();
                assert!(
                    balance.state != BalanceState::Halted && site.condition("Stalled").starts_with("False"),
                    "{:#?}",
                    site.status()
                );
            }
        }
        site.settle();
        // A database takes 320 GiB, and there are 256 buckets. Uneven shares can need one more.
        let needed = (256 * bucket_bytes).div_ceil(320 << 30) as usize;
        assert!(
            (needed..=needed + 1).contains(&site.holders().len()),
            "{:?}",
            site.log
        );
    }
}
