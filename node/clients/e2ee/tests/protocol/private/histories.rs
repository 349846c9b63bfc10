//! Random histories of private contacts, with lost requests and responses, crashes, outages, conflicting
//! vault writes, full and expired mailboxes, and clusters that replay and reorder entries. Once the faults
//! end, the devices come to rest, and:
//!
//! - An invitation has at most one guest, whose identity every device of the inviter shows.
//! - No device shows a message twice, or one that its sender did not write.
//! - Every device shows the latest version of every message, in one order, unless it reports that it has
//!   missed entries.
//! - A blocked contact's mailboxes and messages are gone.
//! - A removed device reads nothing that was written after its removal was announced.
//!
//! [`rewinds`] adds rewinds, after which this holds for the later messages.
#![allow(clippy::print_stdout, reason = "a failed test shows its history")]

mod rewinds;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering;

use tim_e2ee::private::{Contact, ContactState, Message};

use super::mailboxes::{DAY_MS, Random};
use super::phone::{Fault, Network, Phone, URLS};
use crate::user::run;

const ACCOUNTS: [&str; 3] = ["ALICE", "BOB", "CAROL"];
const DEVICES_MAX: usize = 3;
const INVITATIONS_MAX: usize = 3;
const STEPS: usize = 70;
const ROUNDS_MAX: usize = 40;

/// An account's index, and that of its device.
type Actor = (usize, usize);

#[derive(Default)]
struct Written {
    sender: usize,
    /// Every version, oldest first.
    texts: Vec<String>,
    revoked: bool,
    /// Whether a rewind may have lost a version.
    may_be_lost: bool,
    /// The IDs of the devices that wrote a version.
    devices: BTreeSet<String>,
}

/// One invitation. Its index is the contact's name on both sides.
#[derive(Default)]
struct Pair {
    inviter: usize,
    invitation: String,
    messages: BTreeMap<String, Written>,
    blockers: BTreeSet<usize>,
    /// The mailboxes of each account.
    mailboxes: BTreeMap<usize, BTreeSet<String>>,
    moves: usize,
    has_expired: bool,
    /// Whether it was accepted or blocked before a rewind, which may have undone that on the server.
    was_closed: bool,
}

struct Thief {
    id: String,
    phone: Phone,
    /// The pairs in which the removal has been announced, and what was written there afterwards.
    warned: BTreeSet<usize>,
    secrets: Vec<String>,
}

struct World {
    random: Random,
    network: Network,
    devices: Vec<Vec<(String, Phone)>>,
    pairs: Vec<Pair>,
    thieves: Vec<Thief>,
    step: usize,
    /// Leaves out the faults that end a contact if they coincide with a rewind.
    has_rewinds: bool,
    /// How often each kind of step and check has happened.
    counts: BTreeMap<&'static str, usize>,
}

fn find(phone: &Phone, pair: usize) -> Option<Contact> {
    let mut contacts = phone.device.private_contacts().into_iter();
    contacts.find(|contact| contact.name == pair.to_string() && contact.state != ContactState::Accepting)
}

impl World {
    fn new(seed: u64) -> Self {
        let network = Network::new();
        for index in 0..URLS.len() {
            network.cluster(index).entries_max = if seed.is_multiple_of(2) { 9 } else { 8_192 };
        }
        let first = |account: usize| {
            vec![(
                "first".to_owned(),
                Phone::new(&network, ACCOUNTS[account], account % 2),
            )]
        };
        Self {
            random: Random(seed),
            devices: (0..ACCOUNTS.len()).map(first).collect(),
            network,
            pairs: Vec::new(),
            thieves: Vec::new(),
            step: 0,
            has_rewinds: false,
            counts: BTreeMap::new(),
        }
    }

    fn note(&mut self, what: &'static str) {
        println!("{}: {what}", self.step);
        *self.counts.entry(what).or_default() += 1;
    }

    fn phone(&mut self, (account, device): Actor) -> &mut Phone {
        &mut self.devices[account][device].1
    }

    /// Runs an action that may meet a fault, and restarts the device after a crash.
    fn attempt<T>(&mut self, actor: Actor, action: impl FnOnce(&mut Phone) -> T) -> T {
        let kinds = [
            Fault::LostRequest,
            Fault::LostResponse,
            Fault::Crash,
            Fault::Crash,
        ];
        let steps = [3, 10][self.random.below(2)];
        let fault = kinds
            .get(self.random.below(10))
            .map(|kind| (self.random.below(steps), *kind));
        self.network.server.data().race = (self.random.below(5) == 0).then_some("putKeys");
        println!("{}: {actor:?} with {fault:?}", self.step);
        let phone = self.phone(actor);
        *phone.device.host().fault.lock().unwrap() = fault;
        let result = action(phone);
        let left = phone.device.host().fault.lock().unwrap().take();
        if left.is_some_and(|(_, kind)| matches!(kind, Fault::Crash | Fault::Dead)) {
            phone.restart();
            self.note("crash");
        }
        result
    }

    fn step(&mut self) {
        self.step += 1;
        self.network.advance(700);
        let account = self.random.below(ACCOUNTS.len());
        let actor = (account, self.random.below(self.devices[account].len()));
        let pair = self.random.below(self.pairs.len().max(1));
        let contact = find(self.phone(actor), pair);
        let is_active = |contact: &Contact| contact.account.is_some();
        match (self.random.below(100), contact) {
            (roll, _) if self.pairs.is_empty() || (roll < 3 && self.pairs.len() < INVITATIONS_MAX) => {
                self.invite(actor)
            }
            (3..13, _) if self.devices[account].len() < DEVICES_MAX => self.add_device(actor),
            (3..9, _) if self.thieves.len() < 2 => self.remove_device(actor),
            (13..19, _) => self.disturb(),
            (19..26, _) => drop(self.attempt(actor, |phone| run(phone.device.private_sync()))),
            (26..56, None) if account != self.pairs[pair].inviter && !self.pairs[pair].was_closed => {
                self.accept(actor, pair)
            }
            (26, Some(contact)) if self.step > STEPS / 2 => self.block(actor, pair, &contact),
            (27..31, Some(contact)) if is_active(&contact) => self.replace_mailbox(actor, pair, &contact),
            (31..37, Some(contact)) => {
                drop(self.attempt(actor, |phone| run(phone.device.private_read(&contact.id))))
            }
            (37..90, Some(contact)) if is_active(&contact) => self.write(actor, pair, &contact.id),
            _ => drop(self.attempt(actor, Phone::work)),
        }
        self.record_mailboxes(actor);
    }

    fn record_mailboxes(&mut self, (account, device): Actor) {
        for (index, pair) in self.pairs.iter_mut().enumerate() {
            let contact = self.devices[account]
                .get(device)
                .and_then(|(_, phone)| find(phone, index));
            let mailboxes = contact.into_iter().flat_map(|contact| contact.mailboxes);
            pair.mailboxes.entry(account).or_default().extend(mailboxes);
        }
    }

    fn invite(&mut self, actor: Actor) {
        let index = self.pairs.len();
        let result = self.attempt(actor, |phone| {
            run(phone.device.private_invite(&index.to_string()))
        });
        if result.is_ok() || find(self.phone(actor), index).is_some() {
            self.pairs.push(Pair {
                inviter: actor.0,
                invitation: result.map(|invitation| invitation.text).unwrap_or_default(),
                ..Pair::default()
            });
        }
    }

    fn accept(&mut self, actor: Actor, pair: usize) {
        let text = self.pairs[pair].invitation.clone();
        let result = self.attempt(actor, |phone| {
            run(phone.device.private_accept(&text, &pair.to_string()))
        });
        self.note(result.map_or_else(|error| error.code(), |_| "accepted"));
    }

    fn write(&mut self, actor: Actor, pair: usize, contact: &str) {
        let text = format!("text {}.", self.step);
        let mut own = self.phone(actor).history(contact);
        own.retain(|message| message.own && !message.revoked);
        let target = (!own.is_empty()).then(|| own[self.random.below(own.len())].id.clone());
        let roll = self.random.below(8);
        let target = target.filter(|_| roll < 3);
        let result = self.attempt(actor, |phone| match (&target, roll) {
            (Some(id), 0) => run(phone.device.private_revoke(contact, id)),
            (Some(id), _) => run(phone.device.private_edit(contact, id, &text)),
            (None, _) => run(phone.device.private_send(contact, &text, None)),
        });
        let is_revocation = target.is_some() && roll == 0;
        let history = self
            .phone(actor)
            .device
            .private_history(contact, None, usize::MAX);
        let is_it = |message: &Message| {
            message.text == text || (message.revoked && Some(&message.id) == target.as_ref())
        };
        // A call that fails in a crash may have been saved.
        let Some(message) = result
            .ok()
            .or(history.unwrap_or_default().into_iter().find(is_it))
        else {
            return;
        };
        self.note(if message.pending { "queued" } else { "delivered" });
        let written = self.pairs[pair].messages.entry(message.id).or_default();
        written.sender = actor.0;
        written.revoked |= is_revocation;
        written.texts.push(text.clone());
        written
            .devices
            .insert(format!("{} {}", actor.0, self.devices[actor.0][actor.1].0));
        for thief in self
            .thieves
            .iter_mut()
            .filter(|thief| thief.warned.contains(&pair))
        {
            thief.secrets.push(text.clone());
        }
    }

    fn block(&mut self, actor: Actor, pair: usize, contact: &Contact) {
        self.attempt(actor, |phone| run(phone.device.private_block(&contact.id)))
            .ok();
        if find(self.phone(actor), pair).is_none() {
            self.pairs[pair].blockers.insert(actor.0);
        }
    }

    /// If the mailboxes of both sides expire, the contact is lost, so each pair loses at most one.
    fn replace_mailbox(&mut self, actor: Actor, pair: usize, contact: &Contact) {
        let model = &mut self.pairs[pair];
        if model.moves >= 2 {
            return;
        }
        model.moves += 1;
        // A card in a replaced mailbox does not hold up sending.
        for thief in &mut self.thieves {
            thief.warned.remove(&pair);
        }
        let is_known = |devices: &&Vec<(String, Phone)>| {
            devices
                .iter()
                .any(|(_, phone)| find(phone, pair).is_some_and(|contact| contact.account.is_some()))
        };
        let is_complete = self.devices.iter().filter(is_known).count() == 2 && !self.has_rewinds;
        if self.random.below(2) == 0 && is_complete && !std::mem::replace(&mut model.has_expired, true) {
            let name = contact.mailboxes.last().unwrap();
            let holds = |index: &usize| self.network.cluster(*index).mailboxes.contains_key(name);
            let cluster = (0..URLS.len()).find(holds).unwrap();
            self.network.cluster(cluster).delete(name);
            return self.note("expired");
        }
        let home = self.random.below(URLS.len());
        self.phone(actor)
            .device
            .host()
            .home
            .store(home, Ordering::Relaxed);
        self.attempt(actor, |phone| run(phone.device.private_move(&contact.id)))
            .ok();
        self.note("moved");
    }

    fn add_device(&mut self, actor: Actor) {
        self.end_outages();
        self.restore_keys(actor.0);
        let id = format!("device {}", self.step);
        let phone = self.phone(actor).add_device(&id);
        self.devices[actor.0].push((id, phone));
    }

    /// Removes another device, once that has uploaded its vault.
    fn remove_device(&mut self, (account, device): Actor) {
        self.end_outages();
        self.restore_keys(account);
        let (id, mut victim) = self.devices[account].remove(device);
        for contact in victim.device.private_contacts() {
            run(victim.device.private_poll(&contact.id)).ok();
        }
        run(victim.device.private_sync()).unwrap();
        let mut thief = Thief {
            id: format!("{account} {id}"),
            phone: victim.steal(),
            warned: BTreeSet::new(),
            secrets: Vec::new(),
        };
        let phone = &mut self.devices[account][0].1;
        run(phone.device.remove_device(&phone.key, &id)).unwrap();
        for (index, pair) in self.pairs.iter().enumerate() {
            let Some(contact) = find(phone, index).filter(|contact| contact.state == ContactState::Active)
            else {
                continue;
            };
            let is_polled = (0..3).all(|_| run(phone.device.private_poll(&contact.id)).is_ok());
            if is_polled
                && pair.moves == 0
                && pair.blockers.is_empty()
                && !phone.device.private_due().contains(&contact.id)
            {
                thief.warned.insert(index);
            }
        }
        println!(
            "{}: removed {}, announced in {:?}",
            self.step, thief.id, thief.warned
        );
        self.thieves.push(thief);
    }

    fn disturb(&mut self) {
        let index = self.random.below(URLS.len());
        match self.random.below(8) {
            0 | 1 => self.network.cluster(index).is_down = true,
            2..5 => {
                self.network.cluster(index).liar = Some(Random(self.step as u64));
                self.note("lie");
            }
            5 if !self.has_rewinds => self.network.advance(4 * DAY_MS),
            _ => self.end_outages(),
        }
    }

    fn end_outages(&mut self) {
        for (index, url) in URLS.iter().enumerate() {
            if std::mem::take(&mut self.network.cluster(index).is_down) {
                self.network.cluster(index).restart();
                for (_, phone) in self.devices.iter_mut().flatten() {
                    phone.device.private_disconnected(url);
                }
            }
        }
    }

    /// Only events and due contacts drive the devices, so a missing subscription or retry loses a message.
    fn settle(&mut self) {
        self.end_outages();
        (0..URLS.len()).for_each(|index| self.network.cluster(index).liar = None);
        let mut quiet_rounds = 0;
        for round in 0..ROUNDS_MAX {
            self.network.advance(60_000);
            quiet_rounds += 1;
            for (_, phone) in self.devices.iter_mut().flatten() {
                if round < 2 || quiet_rounds == 2 {
                    run(phone.device.private_sync()).unwrap();
                }
                if phone.work() {
                    quiet_rounds = 0;
                }
            }
            if quiet_rounds > 2 {
                return;
            }
        }
        for (id, phone) in self.devices.iter_mut().flatten() {
            self.network.advance(60_000);
            for contact in phone.device.private_due() {
                println!("{id} still polls: {:?}", run(phone.device.private_poll(&contact)));
            }
        }
        panic!("the devices do not come to rest");
    }

    fn check_pair(&mut self, index: usize, pair: &Pair) {
        let mut views = Vec::new();
        for (account, devices) in self.devices.iter().enumerate() {
            let contacts: Vec<_> = devices
                .iter()
                .filter_map(|(_, phone)| Some((find(phone, index)?, phone)))
                .collect();
            assert!(
                contacts.is_empty() || contacts.len() == devices.len(),
                "the devices' lists differ"
            );
            assert!(
                contacts.is_empty() || !pair.blockers.contains(&account),
                "a blocked contact is listed"
            );
            views.extend(
                contacts
                    .into_iter()
                    .map(|(contact, phone)| (account, phone.history(&contact.id), contact)),
            );
        }
        let guests: BTreeSet<_> = views
            .iter()
            .map(|view| view.0)
            .filter(|account| *account != pair.inviter)
            .collect();
        assert!(guests.len() <= 1, "an invitation has two guests");
        let is_open = pair.blockers.is_empty() && !guests.is_empty();
        for (account, history, contact) in &views {
            for message in history {
                let written = &pair.messages[&message.id];
                assert_eq!(message.own, written.sender == *account);
                assert!(if message.revoked {
                    written.revoked
                } else {
                    written.texts.contains(&message.text)
                });
            }
            if is_open {
                let other = guests
                    .iter()
                    .chain([&pair.inviter])
                    .find(|other| *other != account)
                    .unwrap();
                assert_eq!(
                    contact.fingerprint,
                    Some(self.devices[*other][0].1.key.fingerprint())
                );
                assert_eq!((contact.state, contact.pending), (ContactState::Active, 0));
            }
        }
        if views.iter().any(|(.., contact)| contact.incomplete) {
            let is_small = self.network.cluster(0).entries_max < 100;
            assert!(
                is_small || pair.has_expired || self.counts.contains_key("lie"),
                "entries were missed without a cause"
            );
            self.note("incomplete");
        }
        views.retain(|(.., contact)| is_open && !contact.incomplete);
        self.check_complete(pair, &views);
        self.check_blocked(pair);
    }

    fn check_complete(&mut self, pair: &Pair, views: &[(usize, Vec<Message>, Contact)]) {
        // What a removed device wrote may be undelivered, and its edits count only where they were read in
        // time.
        let is_certain = |written: &Written| {
            !written.may_be_lost
                && !self
                    .thieves
                    .iter()
                    .any(|thief| written.devices.contains(&thief.id))
        };
        let expected: BTreeMap<_, _> = (pair.messages.iter().filter(|(_, written)| is_certain(written)))
            .map(|(id, written)| (id, written.texts.last().filter(|_| !written.revoked)))
            .collect();
        let mut orders = BTreeSet::new();
        for (account, history, contact) in views {
            let certain = history
                .iter()
                .filter(|message| expected.contains_key(&message.id));
            let shown: Vec<_> = certain
                .map(|it| (&it.id, Some(&it.text).filter(|_| !it.revoked)))
                .collect();
            assert_eq!(shown.iter().copied().collect::<BTreeMap<_, _>>(), expected);
            orders.insert(shown);
            let (.., first) = views.iter().find(|view| view.0 == *account).unwrap();
            assert!(
                !self.thieves.is_empty() || self.has_rewinds || contact.unread == first.unread,
                "the unread counts differ"
            );
        }
        assert!(orders.len() <= 1, "the orders differ");
        *self.counts.entry("compared").or_default() += views.len() * expected.len();
    }

    fn check_blocked(&mut self, pair: &Pair) {
        for account in &pair.blockers {
            for (_, phone) in &self.devices[*account] {
                let state = phone.saved_state();
                let mut texts = pair.messages.values().flat_map(|written| &written.texts);
                assert!(
                    !texts.any(|text| state.contains(text)),
                    "a blocked contact's message is kept"
                );
            }
            for index in 0..URLS.len() {
                let cluster = self.network.cluster(index);
                let mut mailboxes = pair.mailboxes[account]
                    .iter()
                    .filter_map(|name| cluster.mailboxes.get(name));
                assert!(
                    pair.was_closed || mailboxes.all(|mailbox| mailbox.deleted),
                    "a blocked contact's mailbox is kept"
                );
            }
            self.note("blocked");
        }
    }

    fn check(&mut self) {
        for (index, pair) in std::mem::take(&mut self.pairs).iter().enumerate() {
            self.check_pair(index, pair);
        }
        for mut thief in std::mem::take(&mut self.thieves) {
            let read = thief.phone.eavesdrop(&self.network);
            for secret in &thief.secrets {
                assert!(!read.contains(secret), "a removed device has read {secret}");
                self.note("secret");
            }
        }
    }
}

/// Returns what the histories contained.
fn check(seeds: impl IntoIterator<Item = u64>) -> BTreeMap<&'static str, usize> {
    let mut total = BTreeMap::new();
    for seed in seeds {
        println!("seed {seed}");
        let mut world = World::new(seed);
        (0..STEPS).for_each(|_| world.step());
        world.settle();
        world.check();
        println!("seed {seed} contained {:?}", world.counts);
        for (what, count) in world.counts {
            *total.entry(what).or_default() += count;
        }
    }
    total
}

fn check_coverage(seeds: impl IntoIterator<Item = u64>) {
    let counts = check(seeds);
    for what in "crash lie usedInvitation queued delivered moved expired incomplete compared blocked secret"
        .split(' ')
    {
        assert!(
            counts.get(what).is_some_and(|count| *count > 0),
            "no history has {what}"
        );
    }
}

fn chosen_seeds() -> Option<Range<u64>> {
    let text = std::env::var("TIM_TEST_MODEL_SEEDS").ok()?;
    let (start, end) = text.split_once("..").unwrap();
    Some(start.parse().unwrap()..end.parse().unwrap())
}

#[test]
fn random_histories() {
    check_coverage([0, 1, 2, 3]);
}

/// `TIM_TEST_MODEL_SEEDS=100..200` runs other seeds.
#[test]
#[ignore = "slow"]
fn full_random_histories() {
    match chosen_seeds() {
        Some(seeds) => drop(check(seeds)),
        None => check_coverage(0..60),
    }
}
