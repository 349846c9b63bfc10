//! The bulk import beside live clients, compared with a model of its source.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]
#![allow(clippy::too_many_lines, reason = "a scenario reads best in one piece")]

mod rules;
mod states;

use crate::support::administered::{Administered, make_token};
use crate::support::datacenters::{Deployment, EAST};
use crate::support::person::{DIRECT_HISTORY, Person, ROOM_HISTORY, history};
use crate::support::raw::DOMAIN;
use crate::support::receiver::Receiver;
use crate::support::repartition::{self, await_control_group, split_request, until_phase};
use crate::support::{TestCluster, http, operator};
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tim_proto::control::v1::{RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest};
use tim_wire::IdScheme;

const START_MS: i64 = 1_600_000_000_000;
/// Dave is blocked and no member, but has written in the room.
const PEOPLE: [&str; 4] = ["alice", "bob", "carol", "dave"];

fn id(name: &str) -> String {
    IdScheme::default().account_id(name, DOMAIN)
}

fn room() -> String {
    IdScheme::default().room_id([1; 8], DOMAIN)
}

/// A message between alice and `peer`, or in the room. Its text is its ID.
#[derive(Clone, Copy)]
struct Said {
    id: i64,
    from: &'static str,
    peer: Option<&'static str>,
}

struct Source {
    random: StdRng,
    password_hash: String,
    messages: Vec<Said>,
}

impl Source {
    fn talk(&mut self, count: usize) {
        for _ in 0..count {
            let peer = [Some("bob"), Some("carol"), None][self.random.random_range(0..3_usize)];
            let from = match peer {
                Some(peer) => ["alice", peer][self.random.random_range(0..2_usize)],
                None => PEOPLE[self.random.random_range(0..4_usize)],
            };
            let id = self.messages.len() as i64;
            self.messages.push(Said { id, from, peer });
        }
    }

    fn of(&self, peer: Option<&str>) -> Vec<Said> {
        let messages = self.messages.iter().copied();
        messages.filter(|said| said.peer == peer).collect()
    }

    /// Returns the last six messages of a conversation, which its reader has not read.
    fn tail(&self, peer: Option<&str>) -> Vec<Said> {
        let mut all = self.of(peer);
        all.split_off(all.len() - 6)
    }

    fn unread(&self, reader: &str, peer: Option<&str>) -> Vec<String> {
        let of_others = self.tail(peer).into_iter().filter(|said| said.from != reader);
        of_others.map(|said| said.id.to_string()).collect()
    }

    fn records(&self) -> Vec<Value> {
        let account = |name| json!({"type": "account", "account": {"name": name, "domain": DOMAIN}, "passwordHash": self.password_hash});
        let mut records = Vec::from(PEOPLE.map(account));
        records.push(json!({"type": "block", "account": id("alice"), "peer": id("dave")}));
        records.push(json!({"type": "room", "room": room(), "founder": id("alice"), "topic": "old times", "private": false}));
        for name in ["bob", "carol"] {
            records.push(json!({"type": "friendship", "account": id("alice"), "peer": id(name)}));
            records.push(json!({"type": "member", "room": room(), "account": id(name)}));
        }
        for said in &self.messages {
            let sent_at = START_MS + said.id;
            let mut record = json!({"type": "message", "id": said.id, "from": id(said.from), "sentAt": sent_at, "text": said.id.to_string()});
            match said.peer {
                Some(peer) if peer == said.from => record["to"] = json!(id("alice")),
                Some(peer) => record["to"] = json!(id(peer)),
                None => record["room"] = json!(room()),
            }
            records.push(record);
        }
        let [direct, in_room] = [Some("bob"), None].map(|peer| self.tail(peer)[0].id);
        records
            .push(json!({"type": "read", "account": id("bob"), "peer": id("alice"), "firstUnread": direct}));
        records.push(json!({"type": "read", "account": id("carol"), "room": room(), "firstUnread": in_room}));
        records
    }
}

async fn send(it: &Administered, node: usize, path: &str, body: &str) -> Value {
    let (status, result) = it
        .cluster
        .admin_send(node, &it.admin, ("POST", path), body.as_bytes())
        .await;
    assert_eq!(status, 200, "{result}");
    result
}

/// Sends the records in batches to all nodes in turn, and returns their outcomes.
async fn import(it: &Administered, mode: &str, records: &[Value]) -> Vec<String> {
    let mut outcomes = Vec::new();
    for (node, batch) in records.chunks(100).enumerate() {
        let node = node % it.cluster.nodes.len();
        let body: String = batch.iter().map(|record| format!("{record}\n")).collect();
        let result = send(it, node, &format!("/import?mode={mode}"), &body).await;
        let found = result["outcomes"].as_array().unwrap().iter();
        outcomes.extend(found.map(|outcome| outcome.as_str().unwrap().to_owned()));
    }
    outcomes
}

fn count(outcomes: &[String], wanted: &str) -> usize {
    outcomes.iter().filter(|outcome| *outcome == wanted).count()
}

/// Returns the unread counts of an account's conversation with alice, and of the room.
async fn unread(it: &Administered, name: &str) -> [usize; 2] {
    let (status, list) = it
        .api(
            "POST",
            &format!("/accounts/{}/conversations", id(name)),
            json!({}),
        )
        .await;
    assert_eq!(status, 200, "{list}");
    let items = list["conversations"].as_array().unwrap();
    [("peer", id("alice")), ("room", room())].map(|(field, id)| {
        let item = items.iter().find(|item| item[field] == id).unwrap();
        item["unread"].as_u64().unwrap() as usize
    })
}

/// Asserts that a conversation's history holds exactly these imported messages, in order and with their
/// times.
async fn has_history(person: &mut Person, (rtype, of): (i32, &str), live: usize, expected: &[Said]) {
    let mut all = Vec::new();
    let mut number = 0;
    while all.len() < expected.len() + live {
        all.extend(person.pull(&history(rtype, of, number, 100)).await);
        number = all.last().unwrap().mid.unwrap() - 1;
    }
    let imported = all.iter().rev().filter_map(|message| {
        let number: i64 = message.data_string.as_ref()?.parse().ok()?;
        Some((
            number,
            message.from_tid.clone()?.node,
            message.timestamp? / 1_000_000,
        ))
    });
    let expected = expected
        .iter()
        .map(|said| (said.id, id(said.from), START_MS + said.id));
    assert_eq!(Vec::from_iter(imported), Vec::from_iter(expected));
}

#[tim_macros::scenario]
async fn import_catches_up_silently_beside_live_clients() {
    let receiver = Receiver::start().await;
    let cluster = TestCluster::prepare(2, &["d0", "d1"]).steady();
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "only the two of us know\n").unwrap();
    let port = receiver.port;
    let more = format!("[webhooks]\nurl = \"http://127.0.0.1:{port}/hook\"\nsecret_file = {secret:?}");
    let it = Administered::start_on(cluster, &more).await;
    let mut source = Source {
        random: StdRng::seed_from_u64(54),
        password_hash: bcrypt::hash("secret", 4).unwrap(),
        messages: Vec::new(),
    };
    source.talk(240);
    let records = source.records();
    assert_eq!(
        count(&import(&it, "validate", &records).await, "created"),
        records.len()
    );
    assert_eq!(count(&import(&it, "compare", &records).await, "unchanged"), 0);
    assert_eq!(
        count(&import(&it, "apply", &records).await, "created"),
        records.len()
    );
    assert_eq!(
        count(&import(&it, "apply", &records).await, "unchanged"),
        records.len()
    );
    assert_eq!(
        unread(&it, "bob").await,
        [source.unread("bob", Some("bob")).len(), 0]
    );

    let mut alice = it.cluster.person_with_id(0, "alice", &id("alice")).await;
    assert_eq!(alice.offline_texts().await, [""; 0]);
    alice.says(&id("bob"), "live").await;
    let revoked = source
        .of(Some("carol"))
        .iter()
        .position(|said| said.from == "alice")
        .unwrap();
    alice.revoke(&id("carol"), revoked as i64 + 1).await;

    source.talk(240);
    let records = source.records();
    let outcomes = import(&it, "validate", &records).await;
    let late = source
        .of(Some("bob"))
        .iter()
        .filter(|said| said.id >= 240)
        .count();
    assert_eq!(
        count(&outcomes, "refused"),
        late,
        "they are older than the live one"
    );
    let outcomes = import(&it, "apply&late=append", &records).await;
    assert_eq!(
        (count(&outcomes, "created"), count(&outcomes, "refused")),
        (242, 0)
    );
    let outcomes = import(&it, "compare", &records).await;
    assert_eq!(outcomes[0], "kept", "alice's login has replaced her hash");
    assert_eq!(count(&outcomes, "unchanged"), records.len() - 1);
    // An echo must be the next message, so the session has skipped the imported ones.
    alice.says_in(&room(), "afterwards").await;
    alice.says(&id("carol"), "hello").await;

    let mut expected = source.unread("bob", Some("bob"));
    assert_eq!(unread(&it, "bob").await, [expected.len() + 1, 1]);
    expected.extend(["live", "afterwards"].map(str::to_owned));
    let mut bob = it.cluster.person_with_id(1, "bob", &id("bob")).await;
    assert_eq!(bob.offline_texts().await, expected);
    has_history(
        &mut bob,
        (DIRECT_HISTORY, &id("alice")),
        1,
        &source.of(Some("bob")),
    )
    .await;
    has_history(&mut bob, (ROOM_HISTORY, &room()), 1, &source.of(None)).await;

    let mut expected = source.unread("carol", None);
    assert_eq!(unread(&it, "carol").await, [1, expected.len() + 1]);
    expected.extend(["afterwards", "hello"].map(str::to_owned));
    let mut carol = it.cluster.person_with_id(1, "carol", &id("carol")).await;
    assert_eq!(
        BTreeSet::from_iter(carol.offline_texts().await),
        BTreeSet::from_iter(expected)
    );
    let mut remaining = source.of(Some("carol"));
    remaining.remove(revoked);
    has_history(&mut carol, (DIRECT_HISTORY, &id("alice")), 1, &remaining).await;

    let sent = |receiver: &Receiver| {
        receiver
            .events()
            .iter()
            .filter(|event| event["type"] == "message.sent")
            .count()
    };
    receiver
        .until("the live messages", |receiver| sent(receiver) >= 3)
        .await;
    assert_eq!(sent(&receiver), 3);
    assert!(
        !receiver
            .events()
            .iter()
            .any(|event| event["type"] == "room.changed")
    );
}

#[tim_macros::scenario]
async fn files_are_imported_and_tenants_and_deletions_are_respected() {
    let cluster = TestCluster::prepare(1, &["d0"]).steady().with_attachments("");
    let it = Administered::start_on(cluster, "[tenants]\nenabled = true").await;
    let alice = id("alice");
    let bob = id("bob");
    let foreign = json!({"name": "eve", "domain": "bank"});
    let message = json!({"type": "message", "id": "a", "from": alice, "to": bob, "sentAt": START_MS, "file": {"path": "notes/a.txt"}});
    let records = [
        json!({"type": "account", "account": alice, "domain": DOMAIN}),
        json!({"type": "account", "account": {"name": "bob", "domain": DOMAIN}}),
        json!({"type": "account", "account": foreign}),
        json!({"type": "friendship", "account": alice, "peer": foreign}),
        json!({"type": "friendship", "account": alice, "peer": id("nobody")}),
        message.clone(),
    ];
    let outcomes = import(&it, "apply", &records).await;
    assert_eq!(
        outcomes,
        ["created", "created", "created", "refused", "refused", "refused"]
    );
    let metrics = it.cluster.metrics(0).await;
    let refused = r#"tim_import_records_total{tim_import_mode="apply",tim_import_outcome="refused"} 3"#;
    assert!(metrics.contains(refused), "{metrics}");
    let too_many = vec![b'\n'; 10_001];
    it.cluster
        .admin_send(0, &it.admin, ("POST", "/import"), &too_many)
        .await;
    it.cluster
        .until_text(
            0,
            "/metrics",
            "tim_import_batch_duration_seconds_count{error_type=",
        )
        .await;

    let upload = send(&it, 0, "/import/files?size=5", &format!("{message}\nfirst")).await;
    assert_eq!(upload["outcomes"], json!(["created"]), "{upload}");
    send(&it, 0, "/import/files?size=6", &format!("{message}\nsecond")).await;
    assert_eq!(import(&it, "apply", &records[5..]).await, ["created"]);
    let path = format!("/accounts/{bob}/history/{alice}/1/attachment");
    let (_, file) = it.api("GET", &path, Value::Null).await;
    assert_eq!(file["name"], "a.txt", "{file}");
    let download = http::get(it.cluster.port(0), file["path"].as_str().unwrap()).await;
    assert_eq!(download.unwrap(), (200, "second".to_owned()));

    let (status, _) = it.api("DELETE", &format!("/accounts/{alice}"), Value::Null).await;
    assert!(status < 300, "{status}");
    let outcomes = import(&it, "apply", &[records[0].clone(), message]).await;
    assert_eq!(outcomes, ["skipped", "skipped"]);
}

#[tim_macros::scenario]
async fn import_during_a_split_loses_and_repeats_nothing() {
    let layout = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let it = Administered::start_on(TestCluster::prepare(1, &["d0", "d1"]), layout).await;
    let mut source = Source {
        random: StdRng::seed_from_u64(9),
        password_hash: bcrypt::hash("secret", 4).unwrap(),
        messages: Vec::new(),
    };
    source.talk(60);
    import(&it, "apply", &source.records()).await;
    let mut catch_up = async || {
        source.talk(30);
        let mut records = source.records();
        records.retain(|record| record["type"] == "message");
        let outcomes = import(&it, "apply", &records).await;
        let counts = ["created", "unchanged"].map(|outcome| count(&outcomes, outcome));
        assert_eq!(counts, [30, records.len() - 30]);
    };
    await_control_group(&it.cluster).await;
    let mut control = operator::connect(&it.cluster, 0).await;
    let split = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1, 10_000)
    };
    assert_eq!(repartition::start(&mut control, split).await, None);
    catch_up().await;
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    catch_up().await;
    let approval = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        approved: true,
        ..Default::default()
    };
    control.update_repartition(approval).await.unwrap();
    catch_up().await;
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    catch_up().await;
    let mut bob = it.cluster.person_with_id(0, "bob", &id("bob")).await;
    let direct = (DIRECT_HISTORY, &*id("alice"));
    has_history(&mut bob, direct, 0, &source.of(Some("bob"))).await;
    has_history(&mut bob, (ROOM_HISTORY, &room()), 0, &source.of(None)).await;
}

#[tim_macros::scenario]
async fn data_center_refuses_an_import() {
    let mut all = Deployment::prepare(&[1, 1]);
    let (token, lines) = make_token("admin", "admin");
    all[EAST].extra = lines.replace("[[tokens]]", "[[admin.tokens]]");
    all.run_all().await;
    let account = json!({"type": "account", "account": id("alice")});
    let (_, problem) = all[EAST]
        .admin_call(0, &token, ("POST", "/import"), account)
        .await;
    assert_eq!(problem["code"], "TIM-A129", "{problem}");
}
