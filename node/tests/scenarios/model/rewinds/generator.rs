//! Generates a history from a seed. It has several episodes, each with one switchover, one snapshot and one
//! rewind.

use super::event::Route::{OneWay, Rollback, Window};
use super::event::Stage::{Cleaning, Copying, CuttingOver, Done, Idle, Ready, RollingBack, Switched};
use super::event::{Event, Loss, Meanwhile, Mistake, Route, Side, Stage, Wrong};
use super::placement::Zone::{High, Low, Moving};
use super::placement::{Placement, ZONES, Zone};
use super::world::World;
use crate::model::action::{
    Action, Call, Chat, DEVICES, Device, Marker, OPEN, PRIVATE, Request, Role, RoomRequest, Text, USERS, User,
};
use crate::model::generator::{self, REFUSALS_KEPT};
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{Rng as _, SeedableRng as _};

/// The episodes of a history.
const EPISODES: usize = 5;
/// Lower seeds follow [`SCRIPTS`] and [`PLACEMENT`]. Others take the next ones of [`all_episodes`], with a
/// random placement.
const FIRST_EXHAUSTIVE_SEED: u64 = 1_000;
/// The most actions that are tried for one random step.
const ATTEMPTS_MAX: usize = 30;

/// A repartition's route, its stages at the snapshot and at the rewind, and what goes back.
#[derive(Debug, Clone, Copy)]
struct Episode(Route, Stage, Stage, Side);

/// Even and odd seeds together reach every stage. Both rewind `d0` first and `d1` second, which loses users 2
/// and 3.
const SCRIPTS: [[Episode; EPISODES]; 2] = [
    [
        Episode(OneWay, Idle, Idle, Side::Source),
        Episode(OneWay, Idle, Cleaning, Side::Target),
        Episode(Window, Copying, Ready, Side::Source),
        Episode(Window, Ready, Switched, Side::Target),
        Episode(OneWay, Ready, Done, Side::Source),
    ],
    [
        Episode(Window, Ready, Switched, Side::Source),
        Episode(Rollback, Switched, RollingBack, Side::Source),
        Episode(OneWay, Idle, Copying, Side::Target),
        Episode(OneWay, Copying, CuttingOver, Side::Target),
        Episode(Window, Idle, Switched, Side::Both),
    ],
];

/// Together they have every stage and every kind of mistake.
const MISTAKES: [[(Episode, Wrong, Meanwhile); EPISODES]; 2] = [
    [
        (
            Episode(OneWay, Idle, Idle, Side::Source),
            Wrong::Dump,
            Meanwhile::Nothing,
        ),
        (
            Episode(OneWay, Idle, Cleaning, Side::Target),
            Wrong::Dump,
            Meanwhile::Divergence,
        ),
        (
            Episode(OneWay, Ready, Ready, Side::Target),
            Wrong::Empty,
            Meanwhile::Chat,
        ),
        (
            Episode(OneWay, Copying, Copying, Side::Both),
            Wrong::Sibling,
            Meanwhile::Nothing,
        ),
        (
            Episode(Window, Switched, Switched, Side::Source),
            Wrong::FirstCopy,
            Meanwhile::Chat,
        ),
    ],
    [
        (
            Episode(OneWay, Idle, Idle, Side::Source),
            Wrong::Empty,
            Meanwhile::Divergence,
        ),
        (
            Episode(Window, Ready, Switched, Side::Target),
            Wrong::Dump,
            Meanwhile::Divergence,
        ),
        (
            Episode(OneWay, Ready, CuttingOver, Side::Source),
            Wrong::Dump,
            Meanwhile::Chat,
        ),
        (
            Episode(Rollback, Switched, RollingBack, Side::Source),
            Wrong::Dump,
            Meanwhile::Nothing,
        ),
        (
            Episode(OneWay, Ready, Done, Side::Target),
            Wrong::Dump,
            Meanwhile::Chat,
        ),
    ],
];

/// Users 0, 2 and 3 have a direct conversation and a room apart from their accounts.
const PLACEMENT: Placement = Placement {
    accounts: [Low, Moving, Low, High],
    chats: [
        Low, High, High, Low, Moving, Moving, Moving, High, Low, Low, Moving, High,
    ],
};

/// Returns every episode after which some database still has the range.
fn all_episodes() -> Vec<Episode> {
    let mut all = Vec::new();
    for route in [OneWay, Window, Rollback] {
        for &rewind in route.stages() {
            for &snapshot in route
                .stages()
                .iter()
                .filter(|stage| **stage <= rewind && **stage != CuttingOver)
            {
                let has_copy =
                    |side: &Side| *side != Side::Target || rewind != Done || snapshot > CuttingOver;
                let sides = [Side::Source, Side::Target, Side::Both]
                    .into_iter()
                    .filter(has_copy);
                all.extend(sides.map(|side| Episode(route, snapshot, rewind, side)));
            }
        }
    }
    all
}

/// Returns seeds that together contain every episode.
pub(super) fn exhaustive_seeds() -> Vec<u64> {
    (FIRST_EXHAUSTIVE_SEED..)
        .take(all_episodes().len().div_ceil(EPISODES))
        .collect()
}

pub(super) fn history(seed: u64) -> (Placement, Vec<Event>) {
    let mut episodes = SCRIPTS[seed as usize % 2];
    if seed >= FIRST_EXHAUSTIVE_SEED {
        let all = all_episodes();
        episodes = std::array::from_fn(|number| all[(seed as usize * EPISODES + number) % all.len()]);
    }
    let mut generator = Generator::start(seed, seed.is_multiple_of(2));
    for (number, episode) in episodes.into_iter().enumerate() {
        let is_silent = (seed as usize + number).is_multiple_of(EPISODES);
        generator.episode(number, episode, is_silent);
    }
    generator.push(Event::Relocate);
    generator.write(Moving);
    let mut events = Vec::new();
    for event in generator.events {
        events.extend((event == Event::Snapshot).then_some(Event::Switchover));
        events.push(event);
    }
    (generator.world.placement, events)
}

/// Returns a history whose episodes end with a corrected mistake instead of a rewind.
pub(super) fn history_with_mistakes(seed: u64) -> (Placement, Vec<Event>) {
    let mut generator = Generator::start(seed, seed % 4 == 2);
    let all = all_episodes();
    for (number, (mut episode, mut wrong, mut meanwhile)) in
        MISTAKES[seed as usize % 2].into_iter().enumerate()
    {
        if seed >= FIRST_EXHAUSTIVE_SEED {
            let random = &mut generator.random;
            episode = all[(seed as usize * EPISODES + number) % all.len()];
            let places = [
                Wrong::Dump,
                Wrong::Dump,
                Wrong::FirstCopy,
                Wrong::Empty,
                Wrong::Sibling,
            ];
            wrong = places.into_iter().choose(random).unwrap();
            let activities = [Meanwhile::Nothing, Meanwhile::Chat, Meanwhile::Divergence];
            meanwhile = activities.into_iter().choose(random).unwrap();
        }
        generator.lead_up(number, episode);
        generator.push(Event::Mistake(
            generator.marker(),
            Mistake(episode.3, wrong, meanwhile),
        ));
        for zone in ZONES {
            generator.write(zone);
        }
        generator.push(Event::Audit);
    }
    generator.push(Event::Relocate);
    (generator.world.placement, generator.events)
}

struct Generator {
    random: StdRng,
    actions: generator::Generator,
    world: World,
    events: Vec<Event>,
}

impl Generator {
    fn start(seed: u64, trusts_caches: bool) -> Self {
        let mut random = StdRng::seed_from_u64(!seed);
        let mut placement = PLACEMENT;
        if seed >= FIRST_EXHAUSTIVE_SEED {
            for zone in placement.accounts.iter_mut().chain(&mut placement.chats) {
                *zone = ZONES[random.random_range(0..ZONES.len())];
            }
        }
        let mut generator = Self {
            random,
            actions: generator::Generator::new(seed),
            world: World::new(placement),
            events: Vec::new(),
        };
        if trusts_caches {
            generator.push(Event::TrustCaches);
        }
        generator.step(Action::Api(Role::Admin, Call::AddMember(PRIVATE, 1)));
        generator.write(Moving);
        generator
    }

    /// Appends an event unless the model skips it. Returns whether it did.
    fn push(&mut self, event: Event) -> bool {
        let Some(next) = self.world.after(event) else {
            return false;
        };
        self.world = next;
        self.events.push(event);
        true
    }

    /// A step has the number of its event. A mistake takes a further number for each zone.
    fn marker(&self) -> Marker {
        let mistakes = self
            .events
            .iter()
            .filter(|event| matches!(event, Event::Mistake(..)));
        self.events.len() + mistakes.count() * ZONES.len() + 1
    }

    fn step(&mut self, action: Action) -> bool {
        self.push(Event::Step(self.marker(), action))
    }

    /// Prefers a device that is online, so that the others stay offline.
    fn request(&mut self, user: User, request: Request) {
        let online = DEVICES
            .into_iter()
            .filter(|device| self.world.online.contains(&(user, *device)));
        let device = online.choose(&mut self.random).unwrap_or(Device::Modern);
        self.step(Action::As(user, device, request));
    }

    fn befriend(&mut self, one: User, other: User) {
        self.request(one, Request::AddFriend(other, Text::Short));
        self.request(other, Request::AddFriend(one, Text::Short));
    }

    /// Takes a step of the reference model's generator.
    fn random_step(&mut self) {
        for _ in 0..ATTEMPTS_MAX {
            let marker = self.marker();
            let action = self.actions.action_in(&self.world.model, marker);
            let is_allowed = self.world.model.after(marker, action).is_ok();
            if (is_allowed || self.random.random_bool(REFUSALS_KEPT)) && self.step(action) {
                return;
            }
        }
    }

    /// Sends a message to one of a zone's conversations, if possible one with several readers.
    fn write(&mut self, zone: Zone) -> Option<(User, Chat)> {
        let World { model, placement, .. } = &self.world;
        let mut choices = Vec::new();
        for chat in Chat::all().filter(|chat| placement.of_chat(*chat) == zone) {
            let users = &model.participants(chat) - &model.deleted;
            let is_shared = users.len() > 1;
            let writers = users
                .into_iter()
                .filter(|user| model.may_write(*user, chat, None).is_ok());
            choices.extend(writers.map(|user| (is_shared, user, chat)));
        }
        let has_shared = choices.iter().any(|choice| choice.0);
        let best = choices.into_iter().filter(|choice| choice.0 == has_shared);
        let (_, user, chat) = best.choose(&mut self.random)?;
        self.request(user, Request::Send(chat, None));
        Some((user, chat))
    }

    /// Generates an episode up to its fault. Returns the devices that have gone offline.
    fn lead_up(
        &mut self,
        number: usize,
        Episode(route, snapshot, rewind, _): Episode,
    ) -> [(User, Device); 2] {
        // Each founder keeps one device online.
        let away = [(number % 2, Device::Classic), (1 - number % 2, Device::Modern)];
        for &stage in route.stages().iter().filter(|stage| **stage <= rewind) {
            if stage != Idle {
                self.push(if stage == Copying {
                    Event::Start(route)
                } else {
                    Event::Advance
                });
            }
            if stage == snapshot {
                self.push(Event::Snapshot);
                self.relate(number);
            }
            if stage < snapshot {
                continue;
            }
            self.random_step();
            for (user, device) in away {
                if self.world.online.contains(&(user, device)) {
                    self.step(Action::Disconnect(user, device));
                }
            }
            for zone in ZONES
                .into_iter()
                .filter(|zone| *zone == Moving || stage == snapshot)
            {
                self.write(zone);
            }
        }
        away
    }

    fn episode(&mut self, number: usize, episode: Episode, is_silent: bool) {
        let away = self.lead_up(number, episode);
        let side = episode.3;
        let database = self.world.databases(side)[0];
        if side == Side::Both {
            self.push(Event::Rewind(Loss::All));
        } else if !(is_silent && self.push(Event::Rewind(Loss::Silent(database)))) {
            self.push(Event::Rewind(Loss::Failover(database)));
        }
        self.resume(away);
    }

    /// Starts relationships in the lost interval. The first episodes also register the users that are
    /// missing.
    fn relate(&mut self, number: usize) {
        let user = number % USERS;
        let peer = (number + 1) % USERS;
        self.befriend(user, peer);
        self.request(user, Request::In(OPEN, RoomRequest::Join(Text::Short)));
        let Some(&user) = self.world.model.deleted.first() else {
            return;
        };
        self.push(Event::Register(user));
        self.step(Action::Remember(user));
        self.befriend(user, 0);
        self.request(user, Request::In(OPEN, RoomRequest::Join(Text::Short)));
        self.step(Action::Api(Role::Admin, Call::AddMember(PRIVATE, user)));
        for chat in [
            Chat::between(0, user),
            Chat::Room(PRIVATE),
            Chat::Room(OPEN),
            Chat::Direct(user, user),
        ] {
            self.request(user, Request::Send(chat, None));
        }
        self.request(0, Request::Send(Chat::between(0, user), None));
    }

    /// After a rewind, messages go to every zone before the offline devices return.
    fn resume(&mut self, away: [(User, Device); 2]) {
        for user in self.world.lost.clone() {
            self.try_to_inherit(user);
        }
        let written = ZONES.map(|zone| self.write(zone));
        for (user, device) in away {
            self.step(Action::As(user, device, Request::List));
        }
        for (user, chat) in written.into_iter().flatten() {
            self.request(chat.peer_of(user).unwrap_or(user), Request::History(chat));
        }
        self.random_step();
    }

    /// The new owner of a name looks for what the lost account had, also as a friend of its friend.
    fn try_to_inherit(&mut self, user: User) {
        let chat = Chat::between(0, user);
        let mut credentials = self.world.model.credentials.iter();
        if let Some((&credential, _)) = credentials.find(|(_, one)| one.user == user) {
            self.step(Action::LogIn(credential));
        }
        for request in [
            Request::Search(None),
            Request::Export,
            Request::History(Chat::Room(OPEN)),
        ] {
            self.request(user, request);
        }
        self.befriend(user, 0);
        self.request(0, Request::Send(chat, None));
        for device in DEVICES {
            self.step(Action::As(user, device, Request::History(chat)));
        }
        let mut orphans = self.world.orphans.iter().copied();
        if let Some(orphan) = orphans.find(|orphan| self.world.chats[orphan] == chat) {
            self.step(Action::As(user, Device::Modern, Request::Edit(orphan)));
            self.request(user, Request::Revoke(orphan));
        }
    }
}
