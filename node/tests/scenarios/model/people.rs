//! People of two tenants rename, unlist and block each other, and change their rooms. After each step, the
//! searches of users and of an administrator return what the model does, and presence reaches only those whom
//! the model names.

use crate::model::seeds_or;
use crate::support::TestCluster;
use crate::support::administered::Administered;
use crate::support::directory::{ENABLED, enter};
use crate::support::messenger::request;
use crate::support::person::Person;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tim_wire::extension::{TimRequest, op};
use tim_wire::structs::business;
use tim_wire::{Command, TimPresence};

const DOMAINS: [&str; 8] = ["shop", "shop", "shop", "shop", "shop", "shop", "bank", "bank"];
/// Each name, with the queries that find it. The first two both have the term that `mulle` reads.
const NAMES: [(&str, &[&str]); 4] = [
    ("Zoë Müller", &["", "ZO", "mulle", "m zoe"]),
    ("Zora Mullan", &["", "ZO"]),
    ("王小明", &["", "小明"]),
    ("", &[]),
];
const QUERIES: [&str; 4] = ["ZO", "mulle", "m zoe", "小明"];

/// A person does it, to another person or to its own room.
#[derive(Debug, Clone, Copy)]
enum Step {
    Rename,
    ToggleListing,
    Block,
    Retitle,
    ToggleClosed,
    BanFromRoom,
    IsBanned,
    IsDeleted,
}

/// A person and the room that it has founded. Names are indexes into [`NAMES`].
#[derive(Debug, Default)]
struct Entry {
    name: usize,
    is_unlisted: bool,
    is_banned: bool,
    is_deleted: bool,
    blocked: BTreeSet<usize>,
    room: String,
    topic: usize,
    is_private: bool,
    is_closed: bool,
    banned_from_room: BTreeSet<usize>,
}

struct World {
    it: Administered,
    people: Vec<Person>,
    model: Vec<Entry>,
}

impl World {
    async fn start() -> Self {
        let it = Box::pin(Administered::with_lists(
            TestCluster::prepare(1, &["d0", "d1"]),
            &format!("{ENABLED}presence = true\n"),
        ))
        .await;
        let mut people = Vec::<Person>::new();
        let mut model = Vec::new();
        for (number, domain) in DOMAINS.into_iter().enumerate() {
            let name = number % 3;
            let is_private = number == 5;
            let mut person = enter(it.cluster.port(0), &format!("user{number}"), domain).await;
            person.set_nickname(NAMES[name].0).await;
            let room = json!({"founder": person.id, "topic": NAMES[name].0, "private": is_private});
            let room = it.must("POST", "/rooms", room).await["room"]
                .as_str()
                .unwrap()
                .to_owned();
            model.push(Entry {
                name,
                room,
                topic: name,
                is_private,
                ..Entry::default()
            });
            people.push(person);
        }
        for [one, other] in people.as_chunks_mut().0 {
            one.befriend(other).await;
        }
        let bot = json!({"type": "account", "account": {"name": "bot", "domain": "shop"}, "bot": true, "profile": {"nickname": "Zorro"}});
        it.import_all(&[bot]).await;
        people[0].await_directory().await;
        Self { it, people, model }
    }

    fn is_active(&self, person: usize) -> bool {
        !self.model[person].is_banned && !self.model[person].is_deleted
    }

    fn has_block(&self, one: usize, other: usize) -> bool {
        self.model[one].blocked.contains(&other) || self.model[other].blocked.contains(&one)
    }

    /// The people start as pairs of friends.
    fn are_friends(&self, one: usize, other: usize) -> bool {
        one / 2 == other / 2 && !self.has_block(one, other)
    }

    /// Whether a presence that a person sends reaches the viewer.
    fn receives_presence(&self, viewer: usize, person: usize) -> bool {
        let is_hidden = self.model[person].is_unlisted && !self.are_friends(viewer, person);
        !is_hidden && !self.model[viewer].blocked.contains(&person)
    }

    /// Whether the viewer's watch shows that a person is online.
    fn sees_online(&self, viewer: usize, person: usize) -> bool {
        self.receives_presence(viewer, person) && !self.has_block(viewer, person)
    }

    /// Returns the other active people of a person's tenant.
    fn colleagues(&self, person: usize) -> Vec<usize> {
        let others = (0..DOMAINS.len()).filter(|other| *other != person && self.is_active(*other));
        others
            .filter(|other| DOMAINS[*other] == DOMAINS[person])
            .collect()
    }

    async fn perform(&mut self, step: Step, (actor, other): (usize, usize), name: usize) {
        let other_id = self.people[other].id.clone();
        let it = &self.it;
        let person = &mut self.people[actor];
        let entry = &mut self.model[actor];
        let account = format!("/accounts/{}", person.id);
        let room = format!("/rooms/{}", entry.room);
        match step {
            Step::Rename => {
                entry.name = name;
                person.set_nickname(NAMES[name].0).await;
            }
            Step::ToggleListing => {
                entry.is_unlisted = !entry.is_unlisted;
                person.set_unlisted(entry.is_unlisted).await;
            }
            Step::Block => {
                if entry.blocked.insert(other) {
                    person.performs(business::BLOCK_ROSTER, &other_id, None).await;
                }
            }
            Step::Retitle | Step::BanFromRoom if entry.is_closed => {}
            Step::Retitle => {
                entry.topic = (entry.topic + 1) % 3;
                it.must("PATCH", &room, json!({"topic": NAMES[entry.topic].0}))
                    .await;
            }
            Step::ToggleClosed => {
                entry.is_closed = !entry.is_closed;
                it.must(
                    "PATCH",
                    &format!("{room}/settings"),
                    json!({"closed": entry.is_closed}),
                )
                .await;
            }
            Step::BanFromRoom => {
                if entry.banned_from_room.insert(other) {
                    person
                        .performs(business::BLOCK_ROOM_MEMBER, &entry.room, Some(other_id.as_str()))
                        .await;
                }
            }
            Step::IsBanned => {
                entry.is_banned = true;
                it.must("PUT", &format!("{account}/block"), json!({"seconds": 86_400}))
                    .await;
            }
            Step::IsDeleted => {
                entry.is_deleted = true;
                it.must("DELETE", &account, Value::Null).await;
                it.await_deletions(0).await;
            }
        }
    }

    /// Returns the people and the rooms that a search finds. Without a viewer, it is an administrator's.
    fn expected(&self, domain: Option<&str>, viewer: Option<usize>, text: &str) -> [Vec<String>; 2] {
        let mut people = BTreeSet::new();
        let mut rooms = BTreeSet::new();
        let finds = |name: usize| NAMES[name].1.contains(&text);
        for (number, entry) in self.model.iter().enumerate() {
            if entry.is_deleted || domain.is_some_and(|domain| domain != DOMAINS[number]) {
                continue;
            }
            let hides_person = viewer.is_some_and(|viewer| {
                viewer == number || entry.is_unlisted || entry.is_banned || self.has_block(viewer, number)
            });
            if finds(entry.name) && !hides_person {
                people.insert(self.people[number].id.clone());
            }
            let hides_room = viewer.is_some_and(|viewer| {
                entry.is_private || entry.is_closed || entry.banned_from_room.contains(&viewer)
            });
            if finds(entry.topic) && !hides_room {
                rooms.insert(entry.room.clone());
            }
        }
        [Vec::from_iter(people), Vec::from_iter(rooms)]
    }

    async fn check_user(&mut self, viewer: usize, text: &str, context: &str) {
        let found = [
            self.people[viewer]
                .search_directory(op::SEARCH_PEOPLE, text)
                .await,
            self.people[viewer].search_directory(op::SEARCH_ROOMS, text).await,
        ];
        let expected = self.expected(Some(DOMAINS[viewer]), Some(viewer), text);
        assert_eq!(
            found, expected,
            "{context}: {viewer} searches {text:?}: {:?}",
            self.model
        );
    }

    async fn check_administrator(&self, domain: Option<&str>, text: &str, context: &str) {
        let found = [
            self.it.search_list("account", domain, text).await,
            self.it.search_list("room", domain, text).await,
        ];
        assert_eq!(
            found,
            self.expected(domain, None, text),
            "{context}: {text:?} in {domain:?}: {:?}",
            self.model
        );
    }
}

/// The checks of presence.
impl World {
    /// Returns whether the viewer's next presence of a person says that it is online.
    async fn next_state(&mut self, viewer: usize, person: usize) -> bool {
        loop {
            let presence = self.people[viewer].presence().await;
            if presence.from_tid.unwrap().node == self.people[person].id {
                return presence.offline != Some(true);
            }
        }
    }

    /// Lets each colleague start a new watch of only this person. Returns those who see it online.
    async fn check_watches(&mut self, person: usize, context: &str) -> Vec<usize> {
        let mut viewers = self.colleagues(person);
        for viewer in viewers.iter().copied() {
            for accounts in [Vec::new(), vec![self.people[person].id.clone()]] {
                let watch = TimRequest {
                    accounts: Some(accounts),
                    ..request(op::WATCH_PRESENCE)
                };
                self.people[viewer].call(watch).await;
            }
            let is_online = self.next_state(viewer, person).await;
            let expected = self.sees_online(viewer, person);
            assert_eq!(is_online, expected, "{context}: {viewer} watches {person}");
        }
        viewers.retain(|viewer| self.sees_online(*viewer, person));
        viewers
    }

    /// Sends a presence to some people and to its sender. Returns the senders of the presence frames that
    /// precede the sender's own copy.
    async fn send_presence(&mut self, sender: usize, recipients: &[usize]) -> Vec<String> {
        let all = recipients.iter().chain([&sender]);
        let presence = TimPresence {
            to_list: Some(all.map(|number| self.people[*number].id.clone()).collect()),
            ..TimPresence::default()
        };
        let sender = &mut self.people[sender];
        sender.send_struct(Command::Presence, &presence).await;
        let mut earlier = Vec::new();
        loop {
            let from = sender.presence().await.from_tid.unwrap().node;
            if from == sender.id {
                return earlier;
            }
            earlier.push(from);
        }
    }

    async fn check_sent_presence(&mut self, person: usize, context: &str) {
        let viewers = self.colleagues(person);
        self.send_presence(person, &viewers).await;
        for viewer in viewers {
            let senders = self.send_presence(viewer, &[]).await;
            let has_arrived = senders.contains(&self.people[person].id);
            let expected = self.receives_presence(viewer, person);
            assert_eq!(
                has_arrived, expected,
                "{context}: presence of {person} to {viewer}"
            );
        }
    }

    /// A person who becomes unlisted goes offline in the watches that were open before.
    async fn check_open_watches(&mut self, person: usize, viewers: &[usize], context: &str) {
        for viewer in viewers.iter().copied() {
            if !self.sees_online(viewer, person) {
                let is_online = self.next_state(viewer, person).await;
                assert!(!is_online, "{context}: {viewer} still sees {person}");
            }
        }
    }
}

async fn check_seed(seed: u64) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut steps = [
        Step::Rename,
        Step::ToggleListing,
        Step::Block,
        Step::Retitle,
        Step::BanFromRoom,
    ]
    .repeat(3);
    steps.extend([Step::Rename, Step::ToggleClosed, Step::IsBanned, Step::IsDeleted]);
    steps.shuffle(&mut random);
    let mut world = Box::pin(World::start()).await;
    for step in steps {
        let (actor, other) = loop {
            let [one, other]: [usize; 2] = [(); 2].map(|()| random.random_range(0..DOMAINS.len()));
            if one != other
                && DOMAINS[one] == DOMAINS[other]
                && world.is_active(one)
                && world.is_active(other)
            {
                break (one, other);
            }
        };
        let context = format!("seed {seed}, before {step:?} of {actor} and {other}");
        let watchers = world.check_watches(actor, &context).await;
        world
            .perform(step, (actor, other), random.random_range(0..NAMES.len()))
            .await;
        let context = format!("seed {seed}, after {step:?} of {actor} and {other}");
        if matches!(step, Step::ToggleListing) {
            world.check_open_watches(actor, &watchers, &context).await;
        }
        if world.is_active(actor) {
            world.check_sent_presence(actor, &context).await;
        }
        let text = QUERIES[random.random_range(0..QUERIES.len())];
        for (viewer, text) in [(actor, ""), (other, ""), (other, text)] {
            if world.is_active(viewer) {
                world.check_user(viewer, text, &context).await;
            }
        }
        let domain = random.random_bool(0.5).then_some(DOMAINS[actor]);
        world.check_administrator(domain, text, &context).await;
    }
}

#[tim_macros::scenario]
async fn directory_searches_and_presence_follow_the_model() {
    for seed in seeds_or(&[1]) {
        Box::pin(check_seed(seed)).await;
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn full_hundred_histories_with_searches() {
    for seed in seeds_or(&Vec::from_iter(100..200)) {
        Box::pin(check_seed(seed)).await;
    }
}
