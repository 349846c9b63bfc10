//! The reference model, with the databases that hold its parts and the messages that wait for offline
//! devices.

use super::event::{Database, Event, Loss, Meanwhile, Mistake, Route, Side, Stage};
use super::placement::{Placement, ZONES, Zone};
use crate::model::action::{
    Action, Call, Chat, DEVICES, Device, Marker, OPEN, PRIVATE, Policy, Request, Role, RoomRequest, USERS,
    User,
};
use crate::model::checker::devices;
use crate::model::rules::Denial;
use crate::model::state::Model;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

#[derive(Debug, Clone, Copy)]
pub(super) struct Repartition {
    pub(super) route: Route,
    pub(super) stage: Stage,
    pub(super) source: Database,
}

/// The state at a snapshot.
#[derive(Clone)]
pub(super) struct Saved {
    pub(super) model: Rc<Model>,
    pub(super) holder: Database,
    handovers: usize,
    /// The number of steps so far.
    steps: usize,
}

#[derive(Clone)]
pub(super) struct World {
    /// Users that have yet to register count as deleted.
    pub(super) model: Model,
    pub(super) placement: Placement,
    /// The conversation that each step has written to.
    pub(super) chats: BTreeMap<Marker, Chat>,
    pub(super) online: BTreeSet<(User, Device)>,
    /// The messages that were sent while a device was offline, until its next login.
    missed: BTreeSet<(User, Device, Marker)>,
    /// The database that serves [`Zone::Moving`].
    pub(super) holder: Database,
    /// How often a repartition has changed the holder.
    handovers: usize,
    /// The repartition since the last rewind.
    pub(super) repartition: Option<Repartition>,
    /// What the previous holder has of the range, from the end of the copy until the cleanup.
    retained: Option<(Rc<Model>, usize)>,
    /// The states around each step, whose withdrawals a rewind repeats.
    steps: Vec<Rc<[Model; 2]>>,
    pub(super) snapshot: Option<Saved>,
    /// The users whose accounts the last rewind has lost.
    pub(super) lost: BTreeSet<User>,
    /// The surviving messages that a lost account wrote, or received in a direct conversation.
    pub(super) orphans: BTreeSet<Marker>,
}

/// Returns the other user that a request names.
fn other_user(request: Request, user: User) -> Option<User> {
    use RoomRequest::{Add, Ban, Mute, Reject, Remove, SetManager, Transfer};
    match request {
        Request::AddFriend(other, _)
        | Request::RemoveFriend(other)
        | Request::Block(other)
        | Request::Find(other)
        | Request::RemoveReaction(_, other)
        | Request::In(
            _,
            Add(other, _)
            | Reject(other)
            | Remove(other)
            | Ban(other)
            | Mute(other, _)
            | Transfer(other)
            | SetManager(Some(other)),
        ) => Some(other),
        Request::Send(chat, _)
        | Request::Forward(_, chat)
        | Request::Hide(chat)
        | Request::History(chat)
        | Request::Newer(chat, _)
        | Request::Search(Some(chat))
        | Request::Pins(chat)
        | Request::Receipts(chat) => chat.peer_of(user),
        _ => None,
    }
}

impl World {
    pub(super) fn new(placement: Placement) -> Self {
        let founders = [PRIVATE, OPEN];
        let mut model = Model::new(Policy::Plain);
        model
            .deleted
            .extend((0..USERS).filter(|user| !founders.contains(user)));
        Self {
            model,
            placement,
            chats: BTreeMap::new(),
            online: devices().filter(|(user, _)| founders.contains(user)).collect(),
            missed: BTreeSet::new(),
            holder: 0,
            handovers: 0,
            repartition: None,
            retained: None,
            steps: Vec::new(),
            snapshot: None,
            lost: BTreeSet::new(),
            orphans: BTreeSet::new(),
        }
    }

    pub(super) fn stage(&self) -> Stage {
        self.repartition
            .map_or(Stage::Idle, |repartition| repartition.stage)
    }

    /// Returns the state after an event, or `None` if it is skipped.
    pub(super) fn after(&self, event: Event) -> Option<Self> {
        let mut next = self.clone();
        next.apply(event).map(|()| next)
    }

    /// Returns the messages that a device must get at its next login.
    pub(super) fn due_at_login(&self, (user, device): (User, Device)) -> BTreeSet<Marker> {
        let unedited = self
            .model
            .history(user, None)
            .filter(|message| message.text == message.id);
        let markers = unedited.map(|message| message.id);
        markers
            .filter(|marker| self.missed.contains(&(user, device, *marker)))
            .collect()
    }

    fn apply(&mut self, event: Event) -> Option<()> {
        match event {
            Event::Advance => self.advance()?,
            Event::Rewind(loss) => self.rewind(loss)?,
            Event::Mistake(first, mistake) => self.mistake(first, mistake)?,
            _ if self.stage() == Stage::CuttingOver => return None,
            Event::Step(marker, action) => self.step(marker, action)?,
            Event::Register(user) => {
                self.model.deleted.take(&user)?;
                self.log_in_anew(user);
            }
            Event::TrustCaches | Event::Switchover => {}
            Event::Audit => {
                for user in &BTreeSet::from_iter(0..USERS) - &self.model.deleted {
                    self.log_in_anew(user);
                }
            }
            Event::Snapshot => {
                self.snapshot = Some(Saved {
                    model: Rc::new(self.model.clone()),
                    holder: self.holder,
                    handovers: self.handovers,
                    steps: self.steps.len(),
                });
            }
            Event::Start(_) | Event::Relocate if self.repartition.is_some() => return None,
            Event::Start(route) => {
                self.repartition = Some(Repartition {
                    route,
                    stage: Stage::Copying,
                    source: self.holder,
                });
            }
            Event::Relocate => {
                self.holder = 1 - self.holder;
                self.snapshot = None;
            }
        }
        Some(())
    }

    pub(super) fn databases(&self, side: Side) -> Vec<Database> {
        let source = self
            .repartition
            .map_or(self.holder, |repartition| repartition.source);
        match side {
            Side::Source => vec![source],
            Side::Target => vec![1 - source],
            Side::Both => vec![0, 1],
        }
    }

    /// Returns the messages that are sent during a mistake, at most one to each zone.
    pub(super) fn posts(&self, first: Marker, Mistake(side, _, meanwhile): Mistake) -> Vec<(Marker, Call)> {
        let post = |(marker, zone): (Marker, Zone)| {
            let is_hit = self.databases(side).contains(&zone.database(self.holder));
            let least = if is_hit {
                Meanwhile::Divergence
            } else {
                Meanwhile::Chat
            };
            let chats =
                Chat::all().filter(|chat| meanwhile >= least && self.placement.of_chat(*chat) == zone);
            let mut writers = chats.flat_map(|chat| {
                self.model
                    .participants(chat)
                    .into_iter()
                    .map(move |user| (user, chat))
            });
            let (user, chat) = writers.find(|(user, chat)| self.model.may_post(*user, *chat).is_ok())?;
            Some((marker, Call::Post(user, chat)))
        };
        (first..).zip(ZONES).filter_map(post).collect()
    }

    /// Whether a friendship or a membership names a user in a database that is not `hit`.
    pub(super) fn has_traces(&self, user: User, hit: &[Database]) -> bool {
        Chat::all().any(|chat| {
            let zone = self.placement.of_chat(chat);
            let is_named = match chat.peer_of(user) {
                Some(peer) => self.model.are_friends(user, peer),
                None => self.model.participants(chat).contains(&user),
            };
            is_named && zone != Zone::Moving && !hit.contains(&zone.database(self.holder))
        })
    }

    /// A corrected mistake changes nothing. Only the founders, whose logins every copy knows, stay online.
    fn mistake(&mut self, first: Marker, mistake: Mistake) -> Option<()> {
        self.snapshot.take()?;
        self.online
            .retain(|online| online.0 <= OPEN && self.model.logouts[online.0] == 0);
        for (marker, call) in self.posts(first, mistake) {
            self.step(marker, Action::Api(Role::Admin, call))?;
        }
        self.repartition = None;
        self.retained = None;
        Some(())
    }

    fn log_in_anew(&mut self, user: User) {
        self.online.extend(DEVICES.map(|device| (user, device)));
        self.missed.retain(|missed| missed.0 != user);
    }

    /// Leaves out what is transient, the deletion of accounts, and requests about users that have yet to
    /// register.
    fn covers(&self, action: Action) -> bool {
        use Request::{Abandon, Finish, Start, Stream, Type};
        let named = match action {
            Action::RegisterPush(_)
            | Action::As(_, _, Start(..) | Finish(_) | Abandon(_) | Stream(..) | Type(_))
            | Action::Api(_, Call::DeleteAccount(_)) => return false,
            Action::As(user, _, request) => [Some(user), other_user(request, user)],
            Action::Api(_, Call::Greet(user, peer)) => [Some(user), Some(peer)],
            Action::Api(_, Call::Post(user, chat) | Call::Pipe(user, chat)) => {
                [Some(user), chat.peer_of(user)]
            }
            Action::Api(
                _,
                Call::AddMember(_, user)
                | Call::AcceptFor(_, user)
                | Call::HandOver(_, user)
                | Call::Silence(_, user, _)
                | Call::IssueBot(user),
            ) => [Some(user), None],
            _ => [None, None],
        };
        named
            .iter()
            .flatten()
            .all(|user| !self.model.deleted.contains(user))
    }

    /// Whether the model can predict an allowed action that leads to `next`.
    fn predicts(&self, action: Action, next: &Model) -> bool {
        let mut files = self
            .model
            .messages
            .values()
            .filter(|message| message.file.is_some());
        // The file's row is in another database than its message.
        let keeps_files =
            self.snapshot.is_none() || files.all(|message| next.messages.contains_key(&message.id));
        keeps_files
            && action
                .target()
                .is_none_or(|target| !self.orphans.contains(&target))
    }

    fn step(&mut self, marker: Marker, action: Action) -> Option<()> {
        let ruling = self.model.after(marker, action);
        if !self.covers(action) || matches!(ruling, Err(Denial::Skipped)) {
            return None;
        }
        if let Action::Connect(user, device) | Action::As(user, device, _) = action {
            self.online.insert((user, device));
            self.missed
                .retain(|missed| (missed.0, missed.1) != (user, device));
        }
        let Ok(next) = ruling else {
            return Some(());
        };
        if !self.predicts(action, &next) {
            return None;
        }
        match action {
            Action::Disconnect(user, device) => _ = self.online.remove(&(user, device)),
            Action::Api(_, Call::LogOut(user) | Call::ResetPassword(user)) => {
                self.online.retain(|online| online.0 != user);
            }
            _ => {}
        }
        if let Some(message) = next.messages.get(&marker) {
            let offline =
                devices().filter(|one| message.witnesses.contains(&one.0) && !self.online.contains(one));
            self.missed
                .extend(offline.map(|(user, device)| (user, device, marker)));
        }
        self.chats
            .extend(self.model.chat_of(action).map(|chat| (marker, chat)));
        let before = std::mem::replace(&mut self.model, next.clone());
        self.steps.push(Rc::new([before, next]));
        Some(())
    }

    fn advance(&mut self) -> Option<()> {
        let repartition = self.repartition.as_mut()?;
        let previous = repartition.stage;
        let next = *repartition
            .route
            .stages()
            .iter()
            .find(|stage| **stage > previous)?;
        repartition.stage = next;
        if previous == Stage::CuttingOver || next == Stage::RollingBack {
            self.holder = 1 - self.holder;
            self.handovers += 1;
        }
        self.retained = matches!(next, Stage::Cleaning | Stage::RollingBack)
            .then(|| (Rc::new(self.model.clone()), self.steps.len()));
        Some(())
    }

    /// Returns the state of the moving range after its holder has gone back, with its number of steps, and
    /// chooses its next holder. Returns `None` if no database has the range any more.
    fn recover_range(&mut self, saved: &Saved, loss: Loss) -> Option<(Rc<Model>, usize)> {
        if loss == Loss::All || saved.handovers == self.handovers {
            self.holder = saved.holder;
            return Some((Rc::clone(&saved.model), saved.steps));
        }
        // The holder has got the range in the lost interval, so the other database takes it back.
        self.holder = 1 - self.holder;
        match self.stage() {
            Stage::Switched => Some((Rc::new(self.model.clone()), self.steps.len())),
            _ => self.retained.clone(),
        }
    }

    fn rewind(&mut self, loss: Loss) -> Option<()> {
        let saved = self.snapshot.take()?;
        let holder = self.holder;
        let placement = self.placement;
        let messages = self.model.sent.len();
        let mut copies = Vec::new();
        for zone in ZONES.into_iter().filter(|zone| loss.hits(zone.database(holder))) {
            let earlier = match zone {
                Zone::Moving => self.recover_range(&saved, loss)?,
                Zone::Low | Zone::High => (Rc::clone(&saved.model), saved.steps),
            };
            copies.push((zone, earlier));
        }
        self.lost.clear();
        for (zone, (earlier, steps)) in copies {
            for chat in Chat::all().filter(|chat| placement.of_chat(*chat) == zone) {
                self.model.rewind_chat(chat, &earlier, &self.chats);
                for step in &self.steps[steps..] {
                    self.model.repeat_withdrawals(chat, &step[0], &step[1]);
                }
            }
            for user in (0..USERS).filter(|user| placement.accounts[*user] == zone) {
                if self.model.logouts[user] != earlier.logouts[user] {
                    // A node may check their sessions before the revocation is replayed.
                    self.online.retain(|online| online.0 != user);
                }
                self.model.rewind_credentials(user, &earlier);
                if earlier.deleted.contains(&user) && !self.model.deleted.contains(&user) {
                    self.lost.insert(user);
                }
            }
        }
        // Without a lost write, the mark need not have risen.
        if matches!(loss, Loss::Silent(_)) && self.model.sent.len() == messages {
            return None;
        }
        for user in self.lost.clone() {
            self.replace_owner(user);
        }
        self.repartition = None;
        self.retained = None;
        Some(())
    }

    fn replace_owner(&mut self, user: User) {
        self.model.replace_owner(user, &self.chats);
        for (marker, (chat, _)) in &self.model.sent {
            let message = self.model.messages.get(marker);
            if chat.peer_of(user).is_some() || message.is_some_and(|message| message.author == user) {
                self.orphans.insert(*marker);
            }
        }
        self.log_in_anew(user);
    }
}
