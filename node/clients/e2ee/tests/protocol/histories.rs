//! Random histories through an honest server, checked against a model of who can read what.
//!
//! - A message that an account could decrypt when it was sent stays decryptable on all its devices, unless
//!   the account loses its own keys.
//! - A member that was left out because its record could not be fetched reads the message once the outage is
//!   over.
//! - An account never reads a room message from a time when it was not a member.
//! - A delivery and history give the same result.

mod rewinds;

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::Range;

use tim_e2ee::{Chat, Content, Incoming, RecoveryKey, Status, Trust, Unreadable};

use crate::addresses::address_user;
use crate::server::{Server, document, items};
use crate::user::{ROOM, User, peer, room, run};

const FOUNDER: usize = 0;
/// The last account is an address, which cannot be reset.
const ADDRESS: usize = 3;
const ACCOUNTS: Range<usize> = 0..4;
const DEVICES_MAX: usize = 3;
const STEPS: usize = 24;

/// An account's index, and that of its device modulo their number.
type Actor = (usize, usize);

#[derive(Clone, Copy, Debug)]
enum Step {
    SendToRoom(Actor),
    SendTo(Actor, usize),
    Read(Actor),
    /// Accepts every changed identity.
    Accept(Actor),
    /// The founder accepts every identity, and admits this account.
    Admit(usize),
    /// The founder accepts every identity, and admits all members again.
    AdmitAll,
    Remove(usize),
    Reset(Actor),
    ResetOnNewDevice(usize),
    AddDevice(usize),
    RemoveOtherDevice(Actor),
    Restart(Actor),
    /// The account's record cannot be fetched.
    Outage(usize),
    EndOutages,
}

struct Sent {
    sender: usize,
    device: String,
    /// `None` for the room.
    peer: Option<usize>,
    message: Incoming,
    readers: BTreeSet<usize>,
    /// Admitted members that have no grant yet.
    left_out: BTreeSet<usize>,
    outsiders: BTreeSet<usize>,
}

struct World {
    server: Server,
    ids: Vec<String>,
    /// The current devices of each account, with their IDs.
    devices: Vec<Vec<(String, User)>>,
    sent: Vec<Sent>,
    devices_added: usize,
}

impl World {
    fn new() -> Self {
        let server = Server::default();
        let mut users = Vec::from(["ALICE", "BOB", "CAROL"].map(|id| User::new(&server, id)));
        users.push(address_user(&server).0);
        let ids: Vec<String> = users
            .iter()
            .map(|user| user.device.host().account.clone())
            .collect();
        run(users[FOUNDER].device.enable(&room())).unwrap();
        users[FOUNDER].admit(&[&ids[1], &ids[2], &ids[ADDRESS]]);
        Self {
            server,
            ids,
            devices: users
                .into_iter()
                .map(|user| vec![("first".into(), user)])
                .collect(),
            sent: Vec::new(),
            devices_added: 0,
        }
    }

    fn device(&mut self, (account, device): Actor) -> &mut (String, User) {
        let devices = &mut self.devices[account];
        let index = device % devices.len();
        &mut devices[index]
    }

    /// Clients sync when they log in and before they exit.
    fn synced(&mut self, actor: Actor) -> &mut User {
        let user = &mut self.device(actor).1;
        assert_eq!(run(user.device.sync()).unwrap(), Status::Ready);
        user
    }

    fn is_member(&self, account: usize) -> bool {
        self.server.data().conversations[ROOM]
            .members
            .contains(&self.ids[account])
    }

    /// Whether the account's current identity is on the list.
    fn is_admitted(&self, account: usize) -> bool {
        let data = self.server.data();
        let record = document(&data.keys[&self.ids[account]]["records"][0]["record"]);
        let list = document(&data.conversations[ROOM].list);
        items(&list["members"])
            .iter()
            .any(|entry| entry["master"] == record["master"])
    }

    /// Returns a message's conversation as `account` names it, if it takes part.
    fn chat(&self, sent: &Sent, account: usize) -> Option<Chat> {
        match sent.peer {
            None => self.is_member(account).then(room),
            Some(other) if account == sent.sender => Some(peer(&self.ids[other])),
            Some(other) => (account == other).then(|| peer(&self.ids[sent.sender])),
        }
    }

    fn apply(&mut self, step: Step) -> Result<(), String> {
        match step {
            Step::SendToRoom(actor) => self.send(actor, None),
            Step::SendTo(actor, other) => self.send(actor, Some(other)),
            Step::Read(actor) => self.read(actor)?,
            Step::Accept(actor) => self.accept(actor),
            Step::Admit(account) => self.admit(&[account]),
            Step::AdmitAll => self.admit(&Vec::from_iter(
                ACCOUNTS.filter(|account| self.is_member(*account)),
            )),
            Step::Remove(account) => {
                self.server.set_member(ROOM, &self.ids[account], false);
                self.cancel_late_grants(account);
                self.admit(&[]);
            }
            Step::Reset(actor) => {
                let (id, user) = self.device(actor);
                user.key = RecoveryKey::generate();
                run(user.device.reset(&user.key, "")).unwrap();
                let id = id.clone();
                self.devices[actor.0].retain(|(other, _)| *other == id);
                self.cancel_late_grants(actor.0);
            }
            Step::ResetOnNewDevice(account) => {
                self.devices[account] = vec![("reset".into(), User::reset(&self.server, &self.ids[account]))];
                self.cancel_late_grants(account);
                self.sent
                    .iter_mut()
                    .for_each(|sent| _ = sent.readers.remove(&account));
            }
            Step::AddDevice(account) if self.devices[account].len() < DEVICES_MAX => {
                self.devices_added += 1;
                let id = self.devices_added.to_string();
                let user = self.devices[account][0].1.add_device(&id);
                self.devices[account].push((id, user));
            }
            Step::RemoveOtherDevice((account, device)) if self.devices[account].len() > 1 => {
                let id = self.device((account, device + 1)).0.clone();
                self.device((account, device)).1.remove_device(&id).unwrap();
                self.devices[account].retain(|(other, _)| *other != id);
                let of_device = |sent: &&mut Sent| sent.sender == account && sent.device == id;
                self.sent
                    .iter_mut()
                    .filter(of_device)
                    .for_each(|sent| sent.left_out.clear());
            }
            Step::AddDevice(_) | Step::RemoveOtherDevice(_) => {}
            Step::Restart(actor) => self.device(actor).1.restart(),
            Step::Outage(account) => _ = self.server.data().unavailable.insert(self.ids[account].clone()),
            Step::EndOutages => self.server.data().unavailable.clear(),
        }
        Ok(())
    }

    /// A late grant needs both accounts to be members, with the identities that they had.
    fn cancel_late_grants(&mut self, account: usize) {
        for sent in &mut self.sent {
            sent.left_out
                .retain(|member| *member != account && sent.sender != account);
        }
    }

    fn accept(&mut self, actor: Actor) {
        let ids = self.ids.clone();
        let device = &mut self.synced(actor).device;
        for id in &ids {
            if let Ok(Some(contact)) = run(device.contact(id))
                && contact.trust == Trust::Changed
            {
                run(device.accept(id, &contact.fingerprint)).unwrap();
            }
        }
        self.synced(actor);
    }

    /// Fails during an outage of one of the accounts.
    fn admit(&mut self, accounts: &[usize]) {
        self.accept((FOUNDER, 0));
        let ids: Vec<String> = accounts
            .iter()
            .map(|account| self.ids[*account].clone())
            .collect();
        if run(self.synced((FOUNDER, 0)).device.admit(ROOM, &ids)).is_ok() {
            ids.iter().for_each(|id| self.server.set_member(ROOM, id, true));
        }
        self.synced((FOUNDER, 0));
    }

    /// A refusal, such as for a changed identity, is no fault.
    fn send(&mut self, actor: Actor, other: Option<usize>) {
        let chat = other.map_or_else(room, |other| peer(&self.ids[other]));
        let user = self.synced(actor);
        let is_enabled = other.is_none() || run(user.device.enable(&chat)).is_ok();
        let outcome = is_enabled.then(|| user.try_send(&chat, &Content::text("text")));
        self.synced(actor);
        let Some(Ok(message)) = outcome else {
            return;
        };
        let mut sent = Sent {
            sender: actor.0,
            device: self.device(actor).0.clone(),
            peer: other,
            message,
            readers: BTreeSet::new(),
            left_out: BTreeSet::new(),
            outsiders: BTreeSet::new(),
        };
        for account in ACCOUNTS {
            let Some(chat) = self.chat(&sent, account) else {
                sent.outsiders.insert(account);
                continue;
            };
            // A copy reads it, so that the account itself stays as unaware as one that is offline.
            match self.synced((account, 0)).copy().look_up(&chat, &sent.message) {
                Ok(_) => _ = sent.readers.insert(account),
                Err(Unreadable::NoKey) if self.is_admitted(account) => _ = sent.left_out.insert(account),
                Err(_) => {}
            }
        }
        self.sent.push(sent);
    }

    fn read(&mut self, actor: Actor) -> Result<(), String> {
        self.synced(actor);
        for index in (0..self.sent.len()).rev() {
            let Some(chat) = self.chat(&self.sent[index], actor.0) else {
                continue;
            };
            let message = self.sent[index].message.clone();
            let user = &mut self.device(actor).1;
            let live = user.receive(&chat, &message);
            let history = user.look_up(&chat, &message);
            let sent = &self.sent[index];
            match history {
                _ if live != history => return Err(format!("live {live:?}, but in history {history:?}")),
                Err(reason) if sent.readers.contains(&actor.0) => return Err(format!("lost: {reason:?}")),
                Ok(_) if sent.outsiders.contains(&actor.0) => return Err("an outsider reads".into()),
                _ => {}
            }
        }
        self.synced(actor);
        Ok(())
    }

    /// Reads everything after a restart, and again on a new device once all outages and changes are settled.
    fn finish(&mut self) -> Result<(), String> {
        for account in ACCOUNTS {
            self.apply(Step::Restart((account, 0)))?;
            self.read((account, 0))?;
        }
        self.apply(Step::EndOutages)?;
        self.apply(Step::AdmitAll)?;
        for account in ACCOUNTS {
            (0..self.devices[account].len()).for_each(|device| self.accept((account, device)));
        }
        self.sent
            .iter_mut()
            .for_each(|sent| sent.readers.append(&mut sent.left_out));
        for account in ACCOUNTS {
            self.apply(Step::AddDevice(account))?;
            self.read((account, self.devices[account].len() - 1))?;
        }
        Ok(())
    }
}

fn check(history: &[Step]) -> Result<(), String> {
    let mut world = World::new();
    history.iter().try_for_each(|step| world.apply(*step))?;
    world.finish()
}

/// Returns a generator of numbers below a bound: SplitMix64.
fn random(mut state: u64) -> impl FnMut(usize) -> usize {
    move |bound| {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ mixed >> 31) >> 32).unwrap() % bound
    }
}

fn generate(seed: u64) -> Vec<Step> {
    let mut below = random(seed);
    let step = |_| {
        let actor = (below(ACCOUNTS.end), below(DEVICES_MAX));
        let member = 1 + below(ADDRESS);
        let local = below(ADDRESS);
        match below(28) {
            0..7 => Step::SendToRoom(actor),
            7..9 => Step::SendTo(actor, below(ACCOUNTS.end)),
            9..11 => Step::Read(actor),
            11..14 => Step::Accept(actor),
            14 => Step::Admit(member),
            15..17 => Step::AdmitAll,
            17 => Step::Remove(member),
            18 => Step::Reset((local, actor.1)),
            19 => Step::ResetOnNewDevice(local),
            20..22 => Step::AddDevice(actor.0),
            22..24 => Step::RemoveOtherDevice(actor),
            24 => Step::Restart(actor),
            25 => Step::Outage(member),
            _ => Step::EndOutages,
        }
    };
    (0..STEPS).map(step).collect()
}

type Check<S> = fn(&[S]) -> Result<(), String>;

/// Returns the history without the steps that `fault` does not need.
fn shrink<S>(mut history: Vec<S>, fault: &str, check: Check<S>) -> Vec<S> {
    for index in (0..history.len()).rev() {
        let step = history.remove(index);
        if check(&history).err().as_deref() != Some(fault) {
            history.insert(index, step);
        }
    }
    history
}

/// Reports each kind of fault once, with a short history.
fn check_seeds<S: Debug>(seeds: Range<u64>, generate: fn(u64) -> Vec<S>, check: Check<S>) {
    let mut faults = BTreeSet::new();
    let mut report = Vec::new();
    for seed in seeds {
        let history = generate(seed);
        if let Err(fault) = check(&history)
            && faults.insert(fault.clone())
        {
            report.push(format!(
                "seed {seed}: {fault}: {:?}",
                shrink(history, &fault, check)
            ));
        }
    }
    assert!(report.is_empty(), "{}", report.join("\n"));
}

#[test]
fn messages_stay_readable() {
    check_seeds(0..8, generate, check);
}

#[test]
#[ignore = "slow"]
fn messages_stay_readable_for_further_seeds() {
    check_seeds(8..16, generate, check);
}

/// `TIM_TEST_SEEDS` sets the number of seeds after the first 16.
#[test]
#[ignore = "slow"]
fn full_messages_stay_readable() {
    let count = std::env::var("TIM_TEST_SEEDS").map_or(100, |count| count.parse().unwrap());
    check_seeds(16..16 + count, generate, check);
}

#[test]
fn histories_that_once_lost_messages_pass() {
    use Step::*;
    let alice = (FOUNDER, 0);
    let bob = (1, 0);
    let histories: [&[Step]; 7] = [
        &[
            SendToRoom(alice),
            Read(bob),
            ResetOnNewDevice(FOUNDER),
            Admit(1),
            Accept(bob),
        ],
        &[SendToRoom(bob), Reset(alice)],
        &[
            SendToRoom(alice),
            ResetOnNewDevice(FOUNDER),
            Admit(2),
            ResetOnNewDevice(FOUNDER),
            Admit(1),
        ],
        &[SendTo(alice, 1), ResetOnNewDevice(FOUNDER)],
        &[
            SendTo(alice, 1),
            AddDevice(FOUNDER),
            RemoveOtherDevice((FOUNDER, 1)),
        ],
        &[
            Outage(2),
            SendToRoom(bob),
            Restart(bob),
            EndOutages,
            SendToRoom(bob),
        ],
        &[
            AddDevice(1),
            AddDevice(1),
            RemoveOtherDevice(bob),
            SendTo(alice, 1),
            Reset((1, 1)),
        ],
    ];
    let faults = histories.map(|history| check(history).err().map(|fault| (fault, history)));
    assert!(faults.iter().all(Option::is_none), "{faults:?}");
}
