//! The rules of `security.profile = "app"` with direct messages: users reach only what the backend has given
//! them.
//!
//! A seeded backend changes rooms and friendships. After each change, every user tries to write to every
//! other and to read its profile, and must succeed exactly if the model allows it. The sweep in
//! [`super::tenants`] tries all other operations on strangers, and the main model has these rules for
//! rooms with founders.

use super::seeds_or;
use super::tenants::exchange::{self, Frames};
use crate::support::administered::Administered;
use crate::support::backend;
use crate::support::raw::Raw;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const USERS: usize = 4;
const ROOMS: usize = 2;
const STEPS: usize = 8;

type Pair = (usize, usize);

#[derive(Debug, Default)]
struct Model {
    members: [BTreeSet<usize>; ROOMS],
    /// The present and former members.
    visitors: [BTreeSet<usize>; ROOMS],
    friends: BTreeSet<Pair>,
    /// Those who have a direct conversation.
    talked: BTreeSet<Pair>,
}

fn pair(one: usize, other: usize) -> Pair {
    (one.min(other), one.max(other))
}

impl Model {
    fn may_write(&self, from: usize, to: usize) -> bool {
        let has_both = |room: &BTreeSet<usize>| room.contains(&from) && room.contains(&to);
        self.friends.contains(&pair(from, to)) || self.members.iter().any(has_both)
    }

    fn may_see(&self, viewer: usize, other: usize) -> bool {
        let shows =
            |room: usize| self.members[room].contains(&viewer) && self.visitors[room].contains(&other);
        self.talked.contains(&pair(viewer, other)) || (0..ROOMS).any(shows)
    }
}

async fn api(it: &Administered, method: &str, path: &str, body: Value) -> Value {
    let (status, response) = it.api(method, path, body).await;
    assert!(status < 300, "{method} {path}: {response}");
    response
}

async fn send(client: &mut Raw, target: &str, body: Value) -> Frames {
    Box::pin(exchange::send(client, target, &body.to_string()))
        .await
        .0
}

/// Declares a room's members, or makes or ends a friendship.
async fn change(it: &Administered, model: &mut Model, random: &mut StdRng) {
    if random.random_bool(0.7) {
        let room = random.random_range(0..ROOMS);
        let members: BTreeSet<usize> = (0..USERS).filter(|_| random.random_bool(0.4)).collect();
        let names: Vec<String> = members.iter().map(|user| format!("name:{user}")).collect();
        api(
            it,
            "PUT",
            &format!("/rooms/name:{room}"),
            json!({"members": names}),
        )
        .await;
        model.visitors[room].extend(&members);
        model.members[room] = members;
        return;
    }
    let one = random.random_range(0..USERS);
    let other = (one + random.random_range(1..USERS)) % USERS;
    let path = |from: usize, to: usize| format!("/accounts/name:{from}/roster/name:{to}");
    if model.friends.remove(&pair(one, other)) {
        api(it, "DELETE", &path(one, other), Value::Null).await;
        return;
    }
    api(it, "PUT", &path(one, other), Value::Null).await;
    api(it, "PUT", &path(other, one), Value::Null).await;
    model.friends.insert(pair(one, other));
    model.talked.insert(pair(one, other));
}

/// Returns the combinations of `may_see` and `may_write` that have occurred.
async fn run(seed: u64) -> BTreeSet<(bool, bool)> {
    let direct_messages = "[accounts]\nallow_non_friend_messages = true\n";
    let it = backend::start(1, &[backend::APP_PROFILE, direct_messages].concat()).await;
    let mut ids = Vec::new();
    let mut clients = Vec::new();
    for user in 0..USERS {
        ids.push(api(&it, "PUT", &format!("/accounts/name:{user}"), json!({})).await["account"].clone());
        let login = backend::login(&user.to_string(), 3_600);
        clients.push(Box::pin(exchange::log_in(it.cluster.port(0), &login)).await.0);
    }
    let mut random = StdRng::seed_from_u64(seed);
    let mut model = Model::default();
    let mut seen = BTreeSet::new();
    for step in 0..STEPS {
        change(&it, &mut model, &mut random).await;
        for (from, client) in clients.iter_mut().enumerate() {
            let profiles = send(client, "42", json!({"ntype": 4, "nodelist": ids})).await;
            for to in (0..USERS).filter(|to| *to != from) {
                let context = format!("seed {seed}, step {step}, {from} to {to}: {model:?}");
                let is_shown = profiles
                    .field(&format!("/usermap/{}", ids[to].as_str().unwrap()))
                    .is_some();
                assert_eq!(is_shown, model.may_see(from, to), "{context}: {profiles}");
                let message =
                    json!({"msType": 2, "odType": 1, "toTid": {"node": ids[to]}, "dataString": "hello"});
                let is_sent = send(client, "90", message).await.is_success();
                assert_eq!(is_sent, model.may_write(from, to), "{context}");
                model.talked.extend(is_sent.then_some(pair(from, to)));
                seen.insert((is_shown, is_sent));
            }
        }
    }
    // A user creates no relation, not even with those whom it knows.
    let room = api(
        &it,
        "PUT",
        "/rooms/name:last",
        json!({"members": ["name:0", "name:1"]}),
    )
    .await;
    let own = api(
        &it,
        "POST",
        "/rooms",
        json!({"founder": "name:0", "topic": "open", "private": false}),
    )
    .await;
    for (user, target, request) in [
        (0, "41", json!({"rtype": 8, "node": "topic", "reqInt": 2})),
        (0, "41", json!({"rtype": 4, "node": ids[1], "reqStr": ""})),
        (
            0,
            "41",
            json!({"rtype": 12, "node": own["room"], "node2": ids[1]}),
        ),
        (1, "41", json!({"rtype": 9, "node": own["room"], "reqStr": ""})),
        (2, "41", json!({"rtype": 9, "node": room["room"], "reqStr": ""})),
        (0, "createLink", json!({"room": own["room"], "seconds": 60})),
    ] {
        let response = send(&mut clients[user], target, request).await;
        assert!(response.to_string().contains("accounts.reach"), "{response}");
    }
    // A foreign room is like a missing one, and no remedy is a request from above.
    let outsider = api(&it, "PUT", "/accounts/name:outsider", json!({})).await;
    let mut refusals = Vec::new();
    for (kind, field, id) in [
        (3, "roomTid", &room["room"]),
        (3, "roomTid", &outsider["account"]),
        (2, "toTid", &outsider["account"]),
    ] {
        let message = json!({"msType": kind, "odType": 1, field: {"node": id}, "dataString": "hello"});
        let response = send(&mut clients[2], "90", message).await;
        let info = response.field("/error/info").unwrap().to_string();
        assert!(info.contains("backend") && !info.contains("rtype"), "{response}");
        refusals.push(info);
    }
    assert_eq!(refusals[0], refusals[1]);
    seen
}

#[tim_macros::scenario]
async fn users_see_and_message_exactly_those_whom_the_backend_has_assigned() {
    let mut seen = BTreeSet::new();
    for seed in seeds_or(&[1]) {
        seen.extend(Box::pin(run(seed)).await);
    }
    assert_eq!(seen, [(false, false), (true, false), (true, true)].into());
}
