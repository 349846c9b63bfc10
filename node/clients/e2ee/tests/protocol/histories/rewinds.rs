//! Random histories in which all or part of the server goes back to a snapshot. Devices are told at once,
//! late, or were closed.
//!
//! - Every message that is acknowledged after the last rewind is readable on all devices of its members, also
//!   after a restart.
//! - Everyone can send again once the devices with the newest state have been online, without any user's
//!   action. Only if the recovery key was used on outdated keys may a device need it again.
//! - A removed device reads nothing from a sender that knew of its removal.
//! - No message is refused as replayed, misplaced or not encrypted.

use std::collections::BTreeSet;

use serde_json::Value;
use tim_e2ee::{Chat, Content, Incoming, Kind, RecoveryKey, Status, Trust, Unreadable};

use super::{Actor, DEVICES_MAX, FOUNDER, check_seeds, random};
use crate::server::{Scope, Server, Snapshot, document, items};
use crate::user::{ROOM, User, peer, room, run};

const IDS: [&str; 3] = ["ALICE", "BOB", "CAROL"];
/// Every direct conversation starts with a plain message.
const PLAIN_MID: i64 = 1;

#[derive(Clone, Copy, Debug)]
enum Step {
    /// To an account, or to the room.
    Send(Actor, Option<usize>),
    Read(Actor),
    /// Syncs, as after the event if a rewind has not been reported yet.
    Online(Actor),
    Restart(Actor),
    AddDevice(usize),
    RemoveOtherDevice(Actor),
    /// Everyone accepts the new identity, and the founder admits it.
    Reset(Actor),
    /// A device of the founder admits an account, or removes it if it is a member.
    Toggle(usize, usize),
    /// The removed devices come online.
    Thieves,
    Wait,
    Snapshot,
    /// The flag tells all devices at once.
    Rewind(Scope, bool),
}

struct Phone {
    id: String,
    user: User,
    is_told: bool,
}

impl Phone {
    fn online(&mut self) -> Result<Status, String> {
        let status = if std::mem::replace(&mut self.is_told, true) {
            run(self.user.device.sync())
        } else {
            run(self.user.device.rewound())
        };
        status.map_err(|error| format!("cannot sync: {}", error.code()))
    }
}

fn pin(user: &User, account: usize) -> Value {
    let state: Value = serde_json::from_slice(&user.saved_state()).unwrap();
    state["vault"]["contacts"][IDS[account]].clone()
}

/// Orders what a device knows of its own keys.
fn order(user: &User, account: usize) -> [Option<u64>; 2] {
    ["generation", "version"].map(|field| pin(user, account)[field].as_u64())
}

struct Thief {
    account: usize,
    /// Its key in `removed`.
    key: Value,
    user: User,
}

struct Sent {
    sender: usize,
    device: String,
    peer: Option<usize>,
    message: Incoming,
    readers: BTreeSet<usize>,
    /// The members that the sending device has yet to grant the session.
    pending: BTreeSet<usize>,
    /// The indexes of the thieves whose removal the sender knew of.
    hidden_from: Vec<usize>,
    is_in_snapshot: bool,
}

struct World {
    server: Server,
    snapshot: Snapshot,
    phones: Vec<Vec<Phone>>,
    thieves: Vec<Thief>,
    sent: Vec<Sent>,
    /// The accounts whose recovery key was used on outdated keys.
    forked: BTreeSet<usize>,
    devices_added: usize,
}

impl World {
    fn new() -> Self {
        let server = Server::default();
        let mut users = IDS.map(|id| User::new(&server, id));
        run(users[FOUNDER].device.enable(&room())).unwrap();
        users[FOUNDER].admit(&IDS[1..]);
        let phone = |user| Phone {
            id: "first".into(),
            user,
            is_told: true,
        };
        Self {
            snapshot: server.snapshot(),
            server,
            phones: users.map(|user| vec![phone(user)]).into(),
            thieves: Vec::new(),
            sent: Vec::new(),
            forked: BTreeSet::new(),
            devices_added: 0,
        }
    }

    fn phone(&mut self, (account, device): Actor) -> &mut Phone {
        let phones = &mut self.phones[account];
        let index = device % phones.len();
        &mut phones[index]
    }

    fn actors(&self) -> Vec<Actor> {
        let of = |(account, phones): (usize, &Vec<Phone>)| (0..phones.len()).map(move |it| (account, it));
        self.phones.iter().enumerate().flat_map(of).collect()
    }

    fn record(&self, account: usize) -> Option<Value> {
        let data = self.server.data();
        Some(document(&data.keys.get(IDS[account])?["records"][0]["record"]))
    }

    fn is_member(&self, account: usize) -> bool {
        let data = self.server.data();
        data.conversations[ROOM].members.contains(IDS[account])
    }

    fn is_admitted(&self, account: usize) -> bool {
        let list = document(&self.server.data().conversations[ROOM].list);
        let master = pin(&self.phones[account][0].user, account)["master"].clone();
        self.is_member(account) && items(&list["members"]).iter().any(|it| it["master"] == master)
    }

    fn chat(&self, sent: &Sent, account: usize) -> Option<Chat> {
        match sent.peer {
            None => self.is_member(account).then(room),
            Some(other) if account == sent.sender => Some(peer(IDS[other])),
            Some(other) => (account == other).then(|| peer(IDS[sent.sender])),
        }
    }

    fn apply(&mut self, step: Step) -> Result<(), String> {
        match step {
            // A refusal is no fault here, because nothing is acknowledged.
            Step::Send(actor, other) => _ = self.send(actor, other),
            Step::Read(actor) => self.read(actor, false)?,
            Step::Online(actor) => _ = self.phone(actor).online()?,
            Step::Restart(actor) => {
                let phone = self.phone(actor);
                phone.user.restart();
                phone.is_told = true;
                phone.online()?;
            }
            Step::AddDevice(account) if self.phones[account].len() < DEVICES_MAX => self.add_device(account),
            Step::RemoveOtherDevice(actor) if self.phones[actor.0].len() > 1 => self.remove_device(actor),
            Step::AddDevice(_) | Step::RemoveOtherDevice(_) => {}
            Step::Reset(actor) => self.reset(actor)?,
            Step::Toggle(device, account) => self.admit(device, account, !self.is_member(account)),
            Step::Thieves => self.check_thieves()?,
            Step::Wait => self.server.data().now_ms += 60_000,
            Step::Snapshot => {
                self.snapshot = self.server.snapshot();
                self.sent.iter_mut().for_each(|sent| sent.is_in_snapshot = true);
            }
            Step::Rewind(scope, is_told) => {
                self.server.rewind(&self.snapshot, scope);
                let is_kept = |it: &Sent| it.is_in_snapshot || !scope.covers_conversation(it.peer.is_none());
                self.sent.retain(is_kept);
                for sent in &mut self.sent {
                    (sent.readers, sent.pending) = Default::default();
                }
                for phone in self.phones.iter_mut().flatten() {
                    phone.is_told = false;
                    is_told.then(|| phone.online()).transpose()?;
                }
            }
        }
        Ok(())
    }

    /// Notes a use of the recovery key while a device has seen newer keys than both the server and `user`.
    fn note_fork(&mut self, account: usize, known: [Option<u64>; 2]) {
        let record = self.record(account).unwrap_or_default();
        let known = known.max(["generation", "version"].map(|field| record[field].as_u64()));
        if self.phones[account]
            .iter()
            .any(|it| order(&it.user, account) > known)
        {
            self.forked.insert(account);
        }
    }

    fn add_device(&mut self, account: usize) {
        self.note_fork(account, [None; 2]);
        self.devices_added += 1;
        let id = self.devices_added.to_string();
        let key = &self.phones[account][0].user.key;
        let mut user = User::logged_in(&self.server, IDS[account], tim_e2ee::State::new(&id), key.clone());
        if run(user.device.add_device(&user.key, &id)).is_ok() {
            let is_told = true;
            self.phones[account].push(Phone { id, user, is_told });
        }
    }

    fn remove_device(&mut self, (account, device): Actor) {
        let known = order(&self.phone((account, device)).user, account);
        self.note_fork(account, known);
        let id = self.phone((account, device + 1)).id.clone();
        if self.phone((account, device)).user.remove_device(&id).is_err() {
            return;
        }
        let index = self.phones[account].iter().position(|it| it.id == id);
        let user = self.phones[account].remove(index.unwrap()).user;
        let state: Value = serde_json::from_slice(&user.saved_state()).unwrap();
        let mut devices = state["vault"]["devices"].as_object().unwrap().iter();
        let key = devices
            .find(|(_, name)| name["id"] == id)
            .unwrap()
            .0
            .as_str()
            .into();
        self.thieves.push(Thief { account, key, user });
        self.forget_pending(|sent, _| sent.sender == account && sent.device == id);
    }

    fn forget_pending(&mut self, is_lost: impl Fn(&Sent, usize) -> bool) {
        for sent in &mut self.sent {
            let mut pending = std::mem::take(&mut sent.pending);
            pending.retain(|member| !is_lost(sent, *member));
            sent.pending = pending;
        }
    }

    fn reset(&mut self, actor: Actor) -> Result<(), String> {
        self.settle()?;
        let phone = self.phone(actor);
        phone.user.key = RecoveryKey::generate();
        run(phone.user.device.reset(&phone.user.key, "")).unwrap();
        let id = phone.id.clone();
        self.phones[actor.0].retain(|it| it.id == id);
        for phone in self.phones.iter_mut().flatten() {
            let contact = run(phone.user.device.contact(IDS[actor.0])).unwrap().unwrap();
            if contact.trust == Trust::Changed {
                run(phone.user.device.accept(IDS[actor.0], &contact.fingerprint)).unwrap();
            }
        }
        if self.is_member(actor.0) {
            self.admit(0, actor.0, true);
        }
        Ok(())
    }

    fn admit(&mut self, device: usize, account: usize, is_member: bool) {
        let accounts = Vec::from_iter(is_member.then(|| IDS[account].to_owned()));
        if !is_member {
            self.server.set_member(ROOM, IDS[account], false);
            self.forget_pending(|sent, member| member == account || sent.sender == account);
        }
        let founder = &mut self.phone((FOUNDER, device)).user;
        if run(founder.device.admit(ROOM, &accounts)).is_ok() && is_member {
            self.server.set_member(ROOM, IDS[account], true);
        }
    }

    fn send(&mut self, actor: Actor, other: Option<usize>) -> Result<(), tim_e2ee::Error> {
        let chat = other.map_or_else(room, |other| peer(IDS[other]));
        let earlier = self
            .sent
            .iter()
            .filter(|it| self.chat(it, actor.0).as_ref() == Some(&chat));
        self.server.data().last_mid = earlier.map(|it| it.message.mid).max().unwrap_or(PLAIN_MID);
        let pins = [0, 1, 2].map(|account| pin(&self.phone(actor).user, account));
        let is_known = |it: &Thief| {
            pins[it.account]["removed"]
                .as_array()
                .is_some_and(|all| all.contains(&it.key))
        };
        let hidden_from = (0..self.thieves.len())
            .filter(|it| is_known(&self.thieves[*it]))
            .collect();

        let Phone { id, user, .. } = self.phone(actor);
        if other.is_some() && !user.device.known_encrypted(&chat) {
            run(user.device.enable(&chat))?;
        }
        let message = user.try_send(&chat, &Content::text("text"))?;
        user.device.sent(&chat, message.mid);
        let device = id.clone();
        let session = vodozemac::base64_encode(&message.data.as_ref().unwrap()[1..33]);
        let grants = self
            .server
            .data()
            .conversation(IDS[actor.0], &chat)
            .grants
            .clone();
        let is_granted = |it: &usize| {
            let mut grants = grants.iter();
            other.is_some() || grants.any(|(to, grant)| to == IDS[*it] && grant["session"] == session)
        };
        let (readers, pending) = match other {
            Some(other) => vec![actor.0, other],
            None => (0..IDS.len()).filter(|it| self.is_admitted(*it)).collect(),
        }
        .into_iter()
        .partition(is_granted);
        self.sent.push(Sent {
            sender: actor.0,
            device,
            peer: other,
            message,
            readers,
            pending,
            hidden_from,
            is_in_snapshot: false,
        });
        Ok(())
    }

    /// Until everything is settled, a message may lack its key.
    fn read(&mut self, actor: Actor, is_settled: bool) -> Result<(), String> {
        for index in 0..self.sent.len() {
            let Some(chat) = self.chat(&self.sent[index], actor.0) else {
                continue;
            };
            let sent = &self.sent[index];
            let must_read =
                is_settled && (sent.readers.contains(&actor.0) || sent.pending.contains(&actor.0));
            let message = sent.message.clone();
            let user = &mut self.phone(actor).user;
            match user.receive(&chat, &message) {
                Err(reason @ (Unreadable::Replayed | Unreadable::Misplaced)) => Err(format!("{reason:?}")),
                Err(reason) if must_read => Err(format!("lost: {reason:?}")),
                _ => Ok(()),
            }?;
            let plain = Incoming {
                mid: PLAIN_MID,
                kind: Kind::Message,
                epoch: None,
                data: None,
                ..message
            };
            if chat != room() && user.look_up(&chat, &plain).is_err() {
                return Err("an earlier plain message is refused".into());
            }
        }
        Ok(())
    }

    fn check_thieves(&mut self) -> Result<(), String> {
        for index in 0..self.thieves.len() {
            // A copy, so that the device never learns of its removal unless it gets new keys too.
            let mut copy = self.thieves[index].user.copy();
            if run(copy.device.rewound()).is_ok_and(|status| status == Status::Ready) {
                self.thieves[index].user = copy;
            }
            for sent in self.sent.iter().filter(|sent| sent.hidden_from.contains(&index)) {
                if let Some(chat) = self.chat(sent, self.thieves[index].account)
                    && self.thieves[index].user.look_up(&chat, &sent.message).is_ok()
                {
                    return Err("a removed device reads".into());
                }
            }
        }
        Ok(())
    }

    /// Brings every device online until all are ready.
    fn settle(&mut self) -> Result<(), String> {
        for round in 0..4 {
            for actor in self.actors() {
                if self.phone(actor).online()? == Status::Ready || round == 0 {
                    continue;
                }
                if round == 3 || !self.forked.contains(&actor.0) {
                    return Err("a device is locked out".into());
                }
                let Phone { id, user, .. } = self.phone(actor);
                run(user.device.add_device(&user.key, id)).map_err(|error| error.code())?;
            }
        }
        self.forked.clear();
        Ok(())
    }

    fn finish(&mut self) -> Result<(), String> {
        self.check_thieves()?;
        if !self.forked.is_empty() {
            self.settle()?;
        }
        // The newest member list may be on any device of the founder.
        for (account, phones) in self.phones.iter_mut().enumerate() {
            phones.sort_by_cached_key(|it| std::cmp::Reverse(order(&it.user, account)));
            let count = if account == FOUNDER { phones.len() } else { 1 };
            phones[..count]
                .iter_mut()
                .try_for_each(|it| it.online().map(drop))?;
        }
        for actor in self.actors() {
            let chats = [Some((actor.0 + 1) % IDS.len()), None];
            for other in chats.into_iter().take(1 + usize::from(self.is_admitted(actor.0))) {
                self.send(actor, other)
                    .map_err(|error| format!("cannot send: {}", error.code()))?;
            }
        }
        self.settle()?;
        self.check_thieves()?;
        for account in 0..IDS.len() {
            self.read((account, 0), true)?;
            self.apply(Step::Restart((account, 1)))?;
            self.read((account, 1), true)?;
        }
        Ok(())
    }
}

fn check(history: &[Step]) -> Result<(), String> {
    let mut world = World::new();
    history.iter().try_for_each(|step| world.apply(*step))?;
    world.finish()
}

fn generate(seed: u64) -> Vec<Step> {
    let mut below = random(seed);
    let step = |index| {
        let actor = (below(IDS.len()), below(DEVICES_MAX));
        let scopes = [
            Scope::Keys(IDS[actor.0]),
            Scope::NoKeys(IDS[actor.0]),
            Scope::Rooms,
            Scope::Directs,
        ];
        match (index, below(25)) {
            (0..3, _) => Step::AddDevice(actor.0),
            (5, _) => Step::Snapshot,
            (16, _) | (17.., 0) => Step::Rewind(*scopes.get(below(8)).unwrap_or(&Scope::All), below(4) == 0),
            (_, 0..5) => Step::Send(actor, None),
            (_, 5..9) => Step::Send(actor, Some(below(IDS.len()))),
            (_, 9..11) => Step::Read(actor),
            (_, 11) => Step::Online(actor),
            (_, 12) => Step::Restart(actor),
            (_, 13..16) => Step::AddDevice(actor.0),
            (_, 16..19) => Step::RemoveOtherDevice(actor),
            (_, 19) => Step::Reset(actor),
            (_, 20..22) => Step::Toggle(actor.1, 1 + below(2)),
            (_, 22) => Step::Thieves,
            _ => Step::Wait,
        }
    };
    (0..26).map(step).collect()
}

#[test]
fn messages_after_a_rewind_are_readable() {
    check_seeds(0..6, generate, check);
}

/// `TIM_TEST_SEEDS` sets the number of seeds after the first 6.
#[test]
#[ignore = "slow"]
fn full_messages_after_a_rewind_are_readable() {
    let count = std::env::var("TIM_TEST_SEEDS").map_or(100, |count| count.parse().unwrap());
    check_seeds(6..6 + count, generate, check);
}
