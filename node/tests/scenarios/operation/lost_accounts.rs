//! The DSN of d1 leads to an old copy. The accounts that it lacks come back with the real database, or are
//! deleted on request.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::database::{Kind, Server};
use crate::support::people::PRIVATE;
use crate::support::person::{DIRECT_HISTORY, Person, code, direct, texts};
use crate::support::raw;
use crate::support::rewind::await_scanned;
use crate::support::{TestCluster, eventually, replace_file, sqlite, virtual_time};
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::id::{AccountId, RoomId};
use tim_core::placement::{self, SLOT_COUNT};
use tim_wire::structs::{business, operation};
use tim_wire::{Command, Encoding};

pub(super) const QUICK_DELETION: &str = "[accounts.deletion]\nsettle_seconds = 2\n";

fn is_in_d1(id: &[u8]) -> bool {
    placement::slot(id).0 >= SLOT_COUNT / 2
}

pub(super) fn is_in_d1_with_chat_in_d0(id: &str, friend: &str) -> bool {
    let [one, other] = [id, friend].map(|id| AccountId::new(id).unwrap());
    is_in_d1(one.as_bytes()) && !is_in_d1(&placement::direct_conversation(&one, &other).0)
}

/// Registers accounts until one is in d1, and its conversation with `friend` would be in d0. Returns it with
/// its name.
pub(super) async fn person_in_d1(cluster: &TestCluster, prefix: &str, friend: &str) -> (String, Person) {
    for name in (0..100).map(|number| format!("{prefix}{number}")) {
        let id = cluster.register(0, &name).await;
        if is_in_d1_with_chat_in_d0(&id, friend) {
            let person = cluster.person_with_id(0, &name, &id).await;
            return (name, person);
        }
    }
    unreachable!("a quarter of all names fit");
}

async fn room_in_d0(founder: &mut Person, members: &[&str]) -> String {
    loop {
        let room = founder.new_room(PRIVATE, members).await;
        if !is_in_d1(&placement::room_conversation(&RoomId::new(&room).unwrap()).0) {
            return room;
        }
    }
}

pub(super) async fn can_register(cluster: &TestCluster, name: &str) -> bool {
    let auth = raw::auth(name, "secret");
    let ack = raw::post(cluster.port(0), Command::Register, Encoding::Thrift, &auth).await;
    assert!(ack.ok || code(&ack) == Some(4101), "{ack:?}");
    ack.ok
}

/// Waits until a lost name is free, and checks that its next owner inherits nothing.
pub(super) async fn next_owner_starts_afresh(
    cluster: &TestCluster,
    name: &str,
    friend: &mut Person,
    id: &str,
) {
    eventually("the name is free", async || {
        tokio::time::sleep(Duration::from_secs(2)).await;
        can_register(cluster, name).await
    })
    .await;
    let mut next = cluster.person_with_id(0, name, id).await;
    assert!(next.list(business::ROSTER, "").await.is_empty());
    next.befriend(friend).await;
    next.send_text(&friend.id, "afresh").await;
    assert_eq!(
        texts(next.newest(DIRECT_HISTORY, &friend.id, 9).await),
        ["afresh"]
    );
}

fn real_dsn(cluster: &TestCluster) -> String {
    std::fs::read_to_string(cluster.directory.path().join("dsn/d1")).unwrap()
}

/// Returns the DSN of a copy of d1.
fn copy_file(cluster: &TestCluster) -> String {
    let root = cluster.directory.path();
    let copy = root.join("copy.db").display().to_string();
    virtual_time::settle();
    sqlite::query(&root.join("data/d1.db"), &format!("VACUUM INTO '{copy}'"));
    format!("sqlite:{copy}")
}

/// Changes the DSN of d1, and returns the status of the rewind after its repair.
async fn point_at(cluster: &TestCluster, dsn: &str) -> Value {
    let previous = cluster.status(0).await["rewind"]["epoch"].as_u64().unwrap_or(0);
    replace_file(&cluster.directory.path().join("dsn/d1"), dsn);
    await_scanned(cluster, previous).await;
    cluster.status(0).await["rewind"].clone()
}

async fn hit(site: &Administered) -> Value {
    site.get(0, "/cluster/rewind/accounts").await.1
}

/// Each of `count` accounts has a friend, a message and a room that the copy does not know of.
async fn corrected_dsn_leaves_no_damage(site: &Administered, count: usize, copy: impl FnOnce() -> String) {
    let cluster = &site.cluster;
    let mut friend = cluster.person(0, "friend").await;
    let real = real_dsn(cluster);
    let copy = copy();
    let mut people = Vec::new();
    for number in 0..count {
        let (name, mut person) = person_in_d1(cluster, &format!("user{number}x"), &friend.id).await;
        person.befriend(&mut friend).await;
        friend.send_text(&person.id, "before").await;
        let room = room_in_d0(&mut person, &[&friend.id]).await;
        people.push((person.id.clone(), name, room));
        person.close().await;
    }
    people.sort();
    let ids = Vec::from_iter(people.iter().map(|(id, ..)| id.clone()));
    let friend_id = friend.id.clone();
    friend.close().await;

    let rewind = point_at(cluster, &copy).await;
    assert!(
        rewind["state"] == "unconfirmed" && rewind["lostAccounts"] == count,
        "{rewind}"
    );
    assert_eq!(hit(site).await, json!({"lost": ids, "contested": []}));
    // A deletion would have ended by now.
    tokio::time::sleep(Duration::from_secs(25)).await;
    let mut friend = cluster.person_with_id(0, "friend", &friend_id).await;
    assert!(friend.list(business::ROSTER, "").await.is_empty());
    for (id, name, room) in &people {
        assert!(!can_register(cluster, name).await);
        let message = direct(id, operation::NORMAL, None, "hidden");
        assert_eq!(friend.is_refused(Command::Message, &message).await, 4105);
        assert_eq!(
            friend.list(business::ROOM_USERS, room).await,
            [friend_id.as_str()]
        );
        friend.send_text_in(room, "chat goes on").await;
    }
    friend.close().await;

    let rewind = point_at(cluster, &real).await;
    assert!(
        rewind["state"] == "undone" && rewind["lostAccounts"] == 0,
        "{rewind}"
    );
    assert_eq!(
        cluster.login(0, "friend").await.list(business::ROSTER, "").await,
        ids
    );
    for (id, name, room) in &people {
        let mut person = cluster.login(0, name).await;
        assert_eq!(
            texts(person.newest(DIRECT_HISTORY, &friend_id, 9).await),
            ["before"]
        );
        person.send_text(&friend_id, "after").await;
        person.send_text_in(room, "after").await;
        assert_eq!(site.get(0, &format!("/rooms/{room}")).await.1["founder"], *id);
    }
}

#[tim_macros::scenario]
async fn lost_accounts_are_hidden_and_come_back_whole() {
    let site = Administered::start(1, QUICK_DELETION).await;
    Box::pin(corrected_dsn_leaves_no_damage(&site, 2, || {
        copy_file(&site.cluster)
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn full_dsn_of_a_loaded_dump_leaves_no_damage_on_postgresql() {
    let server = Server::start(Kind::Postgres).unwrap();
    let cluster = TestCluster::prepare(2, &["d0", "d1"]);
    cluster.use_server(&server);
    let site = Administered::start_on(cluster.steady(), QUICK_DELETION).await;
    let load_dump = || {
        let real = real_dsn(&site.cluster);
        let copy = server.dsn(&server.create_database().unwrap());
        let script = r#"set -o pipefail; pg_dump "$0" | psql -q -v ON_ERROR_STOP=1 "$1""#;
        let output = std::process::Command::new("bash")
            .args(["-c", script, &real, &copy])
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        copy
    };
    Box::pin(corrected_dsn_leaves_no_damage(&site, 16, load_dump)).await;
}

#[tim_macros::scenario]
async fn diverged_copy_is_reported_and_no_owner_reads_the_messages_of_another() {
    let site = Administered::start(1, QUICK_DELETION).await;
    let cluster = &site.cluster;
    let mut friend = cluster.person(0, "friend").await;
    let real = real_dsn(cluster);
    let copy = copy_file(cluster);
    let (twice, first) = person_in_d1(cluster, "twice", &friend.id).await;
    first.close().await;
    let outdated = point_at(cluster, &copy).await["epoch"].clone();
    let mut second = cluster.person(0, &twice).await;
    let (name, mut only_there) = person_in_d1(cluster, "new", &friend.id).await;
    for person in [&mut second, &mut only_there] {
        person.befriend(&mut friend).await;
        friend.send_text(&person.id, "private").await;
    }

    let rewind = point_at(cluster, &real).await;
    assert!(
        rewind["state"] == "unconfirmed" && rewind["diverged"] == true,
        "{rewind}"
    );
    assert_eq!(
        hit(&site).await,
        json!({"lost": [only_there.id], "contested": [second.id]})
    );
    second.closed().await;
    assert!(cluster.try_login(0, &raw::auth(&twice, "secret")).await.is_err());

    let shown = site.get(0, "/cluster").await.1["rewind"].take();
    assert!(
        shown["epoch"] == rewind["epoch"] && shown["closed"] == false,
        "{shown}"
    );
    assert_eq!(shown["cause"]["remedy"], tim_proto::rewind::advice(true));

    for (epoch, status, open) in [(&outdated, 400, "1"), (&rewind["epoch"], 204, "0")] {
        assert!(!can_register(cluster, &name).await);
        let response = site
            .api("POST", "/cluster/rewind/acknowledge", json!({"epoch": epoch}))
            .await;
        assert_eq!(response.0, status, "{response:?}");
        let metrics = cluster.metrics(0).await;
        let gauge = metrics.lines().find(|line| line.starts_with("tim_rewind_open"));
        assert!(gauge.is_some_and(|line| line.ends_with(open)), "{gauge:?}");
    }
    let id = friend.id.clone();
    friend.close().await;
    let mut friend = cluster.person_with_id(0, "friend", &id).await;
    next_owner_starts_afresh(cluster, &name, &mut friend, &only_there.id).await;
}

#[tim_macros::scenario]
async fn block_that_only_the_copy_has_withdraws_no_invitation() {
    let site = Administered::start(1, "[rooms]\ninvitations_need_consent = true").await;
    let cluster = &site.cluster;
    let mut guest = cluster.person(0, "guest").await;
    let (name, host) = person_in_d1(cluster, "host", &guest.id).await;
    let block = format!("/accounts/{}/block", host.id);
    assert_eq!(site.api("PUT", &block, json!({"seconds": 3_600})).await.0, 200);
    let real = real_dsn(cluster);
    let copy = copy_file(cluster);
    // The replay does not lift a block that is newer than its end.
    let postdate = "UPDATE tim_account_block SET version = version + 86400000";
    sqlite::query(&cluster.directory.path().join("copy.db"), postdate);
    assert_eq!(site.api("DELETE", &block, Value::Null).await.0, 200);
    let mut host = cluster.person_with_id(0, &name, &host.id).await;
    let room = room_in_d0(&mut host, &[&guest.id]).await;
    let accept = format!("/accounts/{}/invitations/{room}", guest.id);
    for (dsn, is_accepted) in [(copy, false), (real, true)] {
        point_at(cluster, &dsn).await;
        let response = site.api("PUT", &accept, Value::Null).await;
        assert_eq!(response.0 < 300, is_accepted, "{response:?}");
    }
    guest.send_text_in(&room, "joined").await;
}

#[tim_macros::scenario]
async fn no_second_owner_is_created_without_a_fresh_witness() {
    let site = Administered::start(1, QUICK_DELETION).await;
    let cluster = &site.cluster;
    let root = site.cluster.directory.path();
    let mut friend = cluster.person(0, "friend").await;
    let real = real_dsn(cluster);
    let copy = copy_file(cluster);
    std::fs::copy(root.join("copy.db"), root.join("next.db")).unwrap();
    let (name, first) = person_in_d1(cluster, "twice", &friend.id).await;
    first.close().await;
    point_at(cluster, &copy).await;
    let in_d0 = |sql: &str| {
        virtual_time::settle();
        sqlite::query(&root.join("data/d0.db"), sql);
    };

    let hash = bcrypt::hash("secret", 4).unwrap();
    let record =
        json!({"type": "account", "account": {"name": name, "domain": raw::DOMAIN}, "passwordHash": hash});
    let response = site.api("POST", "/import?mode=apply", record).await;
    assert!(response.1.to_string().contains("TIM-S175"), "{response:?}");

    in_d0(
        "CREATE TRIGGER broken BEFORE INSERT ON tim_expiring_record BEGIN SELECT RAISE(ABORT, 'broken'); END",
    );
    let auth = raw::auth(&name, "secret");
    let ack = raw::post(cluster.port(0), Command::Register, Encoding::Thrift, &auth).await;
    assert!(!ack.ok, "{ack:?}");
    in_d0("DROP TRIGGER broken");
    cluster.advance(Duration::from_secs(5)).await;
    assert!(can_register(cluster, &name).await);

    // A dismissed witness does not hide the owner on the next copy.
    in_d0("UPDATE tim_expiring_record SET expires_ms = 0");
    point_at(cluster, &copy.replace("copy.db", "next.db")).await;
    let mut second = cluster.person(0, &name).await;
    second.befriend(&mut friend).await;
    friend.send_text(&second.id, "private").await;
    point_at(cluster, &real).await;
    assert_eq!(hit(&site).await["contested"], json!([second.id]));
}
