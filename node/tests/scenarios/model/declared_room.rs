//! The rules of one declared room (`docs/protocols/rooms.md#declared-rooms`), on two nodes.
//!
//! A fixed opening reaches the rules, and seeded steps combine them. Each step must succeed exactly if the
//! model allows it. After it, every user's history and unread total must be those of the model.

use super::checker::POLL_INTERVAL;
use super::seeds_or;
use super::tenants::exchange;
use crate::support::administered::Administered;
use crate::support::raw::Raw;
use crate::support::{Wait, backend};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const USERS: usize = 3;
const SEEDED_STEPS: usize = 30;
const ROOM: &str = "/rooms/name:order";
const SLOW_MODE: &str = "slowModeSeconds";
/// Longer than a run, so a pause never ends.
const PAUSE_SECONDS: u32 = 300;
const RULES: [&str; 5] = ["closed", "announcement", "historyHidden", "archived", SLOW_MODE];

type User = usize;
type Users = BTreeSet<User>;

#[derive(Debug)]
enum Action {
    /// Declares the members and the moderators, with a revision.
    Declare(Users, Users, u64),
    /// Declares one of [`RULES`].
    Set(&'static str, bool),
    Add(User),
    /// Without `by`, the backend bans.
    Ban {
        by: Option<User>,
        user: User,
    },
    Send(User),
    Post {
        is_silent: bool,
        only_for: Option<User>,
    },
    /// Revokes the message of a step. Without `by`, the backend deletes it.
    Revoke {
        by: Option<User>,
        step: usize,
    },
    /// Marks everything as read, up to the message of a step.
    Read {
        by: User,
        step: usize,
    },
}

#[derive(Debug)]
struct Message {
    step: usize,
    /// `None` is the backend.
    author: Option<User>,
    is_silent: bool,
    only_for: Option<User>,
    /// The members when it was sent.
    witnesses: Users,
}

#[derive(Debug, Default)]
struct Model {
    revision: u64,
    rules: BTreeSet<&'static str>,
    members: Users,
    moderators: Users,
    banned: Users,
    have_sent: Users,
    /// The step at which each user last joined, or whose message it has read.
    read_until: [usize; USERS],
    messages: Vec<Message>,
}

impl Model {
    fn allows(&self, action: &Action) -> bool {
        let is_moderator = |user: User| self.moderators.contains(&user);
        let outranks = |user: User, other: User| is_moderator(user) && !is_moderator(other);
        let may_write = |user: User| self.members.contains(&user) && !self.rules.contains("closed");
        match *action {
            Action::Declare(_, _, revision) => revision >= self.revision,
            Action::Set(..) | Action::Add(_) => true,
            Action::Ban { by, user } => by.is_none_or(|by| outranks(by, user)),
            Action::Send(user) => {
                let must_pause = self.rules.contains(SLOW_MODE) && self.have_sent.contains(&user);
                may_write(user)
                    && (is_moderator(user) || !(must_pause || self.rules.contains("announcement")))
            }
            Action::Post { only_for, .. } => only_for.is_none_or(|user| self.members.contains(&user)),
            Action::Revoke { by, step } => by.is_none_or(|by| {
                let message = self.messages.iter().find(|message| message.step == step);
                let author = message.unwrap().author;
                may_write(by) && author.is_some_and(|author| author == by || outranks(by, author))
            }),
            Action::Read { by, .. } => self.members.contains(&by),
        }
    }

    fn apply(&mut self, now: usize, action: &Action) {
        let before = self.members.clone();
        let message = |author, is_silent, only_for| Message {
            step: now,
            author,
            is_silent,
            only_for,
            witnesses: before.clone(),
        };
        match *action {
            Action::Declare(ref members, ref moderators, revision) => {
                self.members = members - &self.banned;
                self.moderators.clone_from(moderators);
                self.revision = revision;
            }
            Action::Set(rule, true) => _ = self.rules.insert(rule),
            Action::Set(rule, false) => _ = self.rules.remove(rule),
            Action::Add(user) => {
                self.banned.remove(&user);
                self.members.insert(user);
            }
            Action::Ban { user, .. } => {
                self.banned.insert(user);
                self.members.remove(&user);
            }
            Action::Send(user) => {
                self.have_sent.insert(user);
                self.messages.push(message(Some(user), false, None));
            }
            Action::Post { is_silent, only_for } => self.messages.push(message(None, is_silent, only_for)),
            Action::Revoke { step, .. } => self.messages.retain(|message| message.step != step),
            Action::Read { by, step } => self.read_until[by] = self.read_until[by].max(step),
        }
        self.moderators = &self.moderators & &self.members;
        for &newcomer in self.members.difference(&before) {
            self.read_until[newcomer] = now;
        }
    }

    /// Returns the messages that a member can read, newest first.
    fn history(&self, user: User) -> Vec<&Message> {
        let is_hidden = self.rules.contains("historyHidden");
        let readable = self.messages.iter().rev().filter(|message| {
            message.only_for.is_none_or(|only| only == user)
                && (!is_hidden || message.witnesses.contains(&user))
        });
        readable.collect()
    }

    /// Returns what [`World::view`] must find.
    fn view(&self, user: User) -> Value {
        if !self.members.contains(&user) {
            return json!({"history": "refused", "unread": 0});
        }
        let history = self.history(user);
        let unread = history
            .iter()
            .take_while(|message| message.author != Some(user) && message.step > self.read_until[user])
            .filter(|message| !message.is_silent && !self.rules.contains("archived"))
            .count();
        let texts = Vec::from_iter(history.iter().map(|message| message.step.to_string()));
        json!({"history": texts, "unread": unread})
    }
}

fn opening() -> Vec<Action> {
    let everyone = |revision| Action::Declare((0..USERS).collect(), [0].into(), revision);
    let revoke = |by, step| Action::Revoke { by: Some(by), step };
    let post = |is_silent, only_for| Action::Post { is_silent, only_for };
    let mut actions = vec![everyone(2), Action::Send(1), Action::Send(0)];
    actions.extend([post(true, None), post(false, Some(2)), revoke(0, 4)]);
    actions.extend([Action::Set(SLOW_MODE, true), Action::Send(1), Action::Send(0)]);
    actions.extend([Action::Set("announcement", true), Action::Send(2)]);
    actions.extend([Action::Set("closed", true), revoke(1, 2), post(false, None)]);
    actions.extend([Action::Set("archived", true), Action::Set("archived", false)]);
    actions.extend([Action::Set("closed", false), Action::Ban { by: Some(0), user: 1 }]);
    actions.extend([everyone(2), revoke(1, 2), revoke(0, 2), post(false, None)]);
    actions.extend([Action::Add(1), Action::Set("historyHidden", true)]);
    actions.extend([
        Action::Declare(Users::new(), Users::new(), 1),
        Action::Read { by: 2, step: 14 },
    ]);
    actions.extend([Action::Set(SLOW_MODE, false), Action::Set("announcement", false)]);
    actions
}

fn generate(model: &Model, random: &mut StdRng) -> Action {
    let user = random.random_range(0..USERS);
    let other = (user + random.random_range(1..USERS)) % USERS;
    let by = random.random_bool(0.7).then_some(user);
    let readable = model.history(user);
    match random.random_range(0..14) {
        0 | 1 => {
            let members: Users = (0..USERS).filter(|_| random.random_bool(0.8)).collect();
            let moderators = members
                .iter()
                .copied()
                .filter(|_| random.random_bool(0.4))
                .collect();
            Action::Declare(
                members,
                moderators,
                model.revision.max(1) - 1 + random.random_range(0..3_u64),
            )
        }
        2 | 3 => {
            let rule = RULES[random.random_range(0..RULES.len())];
            Action::Set(rule, !model.rules.contains(rule))
        }
        4 => Action::Add(user),
        5 if model.members.contains(&other) => Action::Ban { by, user: other },
        6 | 7 => Action::Post {
            is_silent: random.random_bool(0.3),
            only_for: random.random_bool(0.4).then_some(user),
        },
        8 | 9 if !model.messages.is_empty() => {
            let step = model.messages[random.random_range(0..model.messages.len())].step;
            Action::Revoke { by, step }
        }
        10 if !readable.is_empty() => Action::Read {
            by: user,
            step: readable[0].step,
        },
        _ => Action::Send(user),
    }
}

struct World {
    it: Administered,
    room: Value,
    accounts: Vec<Value>,
    clients: Vec<Raw>,
}

impl World {
    async fn start() -> Self {
        let it = backend::start(2, "").await;
        let room = it.must("PUT", ROOM, json!({})).await["room"].take();
        let mut accounts = Vec::new();
        let mut clients = Vec::new();
        for user in 0..USERS {
            let path = format!("/accounts/name:{user}");
            accounts.push(it.must("PUT", &path, json!({})).await["account"].take());
            let login = backend::login(&user.to_string(), 3_600);
            clients.push(
                Box::pin(exchange::log_in(it.cluster.port(user % 2), &login))
                    .await
                    .0,
            );
        }
        Self {
            it,
            room,
            accounts,
            clients,
        }
    }

    /// Returns the response, or `None` for a refusal.
    #[tim_macros::boxed]
    async fn call(&self, node: usize, method: &str, path: &str, body: Value) -> Option<Value> {
        let (status, response) = self.it.call(node % 2, &self.it.admin, (method, path), body).await;
        assert!(status < 500, "{method} {path}: {response}");
        (status < 300).then_some(response)
    }

    #[tim_macros::boxed]
    async fn number_of(&self, step: usize) -> Value {
        let page = self
            .it
            .must("GET", &format!("{ROOM}/history?limit=100"), Value::Null)
            .await;
        let text = json!(step.to_string());
        let mut messages = page["messages"].as_array().unwrap().iter();
        messages.find(|message| message["text"] == text).unwrap()["number"].clone()
    }

    /// Returns whether the server has accepted an action.
    async fn perform(&mut self, now: usize, action: &Action, is_allowed: bool) -> bool {
        let names = |users: &Users| Vec::from_iter(users.iter().map(|user| format!("name:{user}")));
        let room = json!({"node": self.room});
        // The actor, a command or a method, the path below the room, and the body.
        let (by, target, rest, body) = match *action {
            Action::Declare(ref members, ref moderators, revision) => {
                let body =
                    json!({"members": names(members), "moderators": names(moderators), "revision": revision});
                (None, "PUT", String::new(), body)
            }
            Action::Set(SLOW_MODE, is_on) => (
                None,
                "PUT",
                String::new(),
                json!({SLOW_MODE: u32::from(is_on) * PAUSE_SECONDS}),
            ),
            Action::Set(rule, is_on) => (None, "PUT", String::new(), json!({rule: is_on})),
            Action::Add(user) => (None, "PUT", format!("/members/name:{user}"), Value::Null),
            Action::Ban { by: None, user } => (None, "PUT", format!("/banned/name:{user}"), Value::Null),
            Action::Ban { by, user } => {
                let body = json!({"rtype": 15, "node": self.room, "node2": self.accounts[user]});
                (by, "41", String::new(), body)
            }
            Action::Send(user) => {
                let text = now.to_string();
                let body = json!({"msType": 3, "odType": 1, "id": now, "roomTid": room, "dataString": text});
                (Some(user), "90", String::new(), body)
            }
            Action::Post { is_silent, only_for } => {
                let mut body = json!({"id": now, "text": now.to_string(), "silent": is_silent});
                if let Some(user) = only_for {
                    body["visibleTo"] = json!([self.accounts[user]]);
                }
                (None, "POST", "/messages".to_owned(), body)
            }
            Action::Revoke { by: None, step } => (
                None,
                "DELETE",
                format!("/history/{}", self.number_of(step).await),
                Value::Null,
            ),
            Action::Revoke { by, step } => {
                let mid = self.number_of(step).await;
                let body = json!({"msType": 3, "odType": 2, "roomTid": room, "mid": mid});
                (by, "92", String::new(), body)
            }
            Action::Read { by, step } => {
                let mid = self.number_of(step).await;
                (
                    Some(by),
                    "read",
                    String::new(),
                    json!({"room": self.room, "mid": mid}),
                )
            }
        };
        let Some(user) = by else {
            let response = self.call(now, target, &format!("{ROOM}{rest}"), body).await;
            return response.is_some_and(|response| response["superseded"].is_null());
        };
        let client = &mut self.clients[user];
        let mut frames = Box::pin(exchange::send(client, target, &body.to_string()))
            .await
            .0;
        // A command has no response if it succeeds, and a refusal by the other node can come later.
        let mut wait = Wait::start();
        while !is_allowed && frames.is_success() && wait.continues() {
            tokio::time::sleep(POLL_INTERVAL).await;
            frames = Box::pin(exchange::receive(client)).await;
        }
        frames.is_success()
    }

    #[tim_macros::boxed]
    async fn view(&self, node: usize, user: User) -> Value {
        let path = format!("/accounts/name:{user}{ROOM}/history?limit=100");
        let history = match self.call(node, "GET", &path, Value::Null).await {
            Some(page) => {
                let messages = page["messages"].as_array().unwrap();
                messages.iter().map(|message| message["text"].clone()).collect()
            }
            None => json!("refused"),
        };
        let path = format!("/accounts/name:{user}/unread");
        let total = self.call(node, "GET", &path, Value::Null).await.unwrap();
        json!({"history": history, "unread": total["messages"]})
    }
}

async fn run(seed: u64) {
    let mut world = Box::pin(World::start()).await;
    let mut random = StdRng::seed_from_u64(seed);
    let mut model = Model::default();
    let mut fixed = opening().into_iter();
    let mut lines = vec![format!("seed {seed}")];
    let steps = fixed.len() + SEEDED_STEPS;
    for now in 1..=steps {
        let action = fixed.next().unwrap_or_else(|| generate(&model, &mut random));
        let is_allowed = model.allows(&action);
        lines.push(format!("{now}: {action:?}, allowed: {is_allowed}"));
        let history = lines.join("\n");
        let is_accepted = Box::pin(world.perform(now, &action, is_allowed)).await;
        assert_eq!(is_accepted, is_allowed, "{history}\n{model:?}");
        if is_allowed {
            model.apply(now, &action);
        }
        for user in 0..USERS {
            let expected = model.view(user);
            let mut found = world.view(now + user, user).await;
            // A command's commit is not acknowledged, so it may still be on its way.
            let mut wait = Wait::start();
            while found != expected && wait.continues() {
                tokio::time::sleep(POLL_INTERVAL * 20).await;
                found = world.view(now + user, user).await;
            }
            assert_eq!(found, expected, "user {user}, {history}\n{model:?}");
        }
    }
}

#[tim_macros::scenario]
async fn outcomes_histories_and_unread_totals_follow_the_model() {
    for seed in seeds_or(&[1]) {
        Box::pin(run(seed)).await;
    }
}
