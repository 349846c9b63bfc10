//! Rooms whose members come from an external database, on one node and on three.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]

mod tables;
mod talk;

use crate::support::administered::Administered;
use crate::support::database::Kind;
use crate::support::people::to_room;
use crate::support::person::{ROOM_HISTORY, history, nodes_query, room_change, texts};
use crate::support::raw::Raw;
use crate::support::{TestCluster, Wait};
use serde_json::json;
use std::time::Duration;
use tables::{NOT_REMEMBERED, ROOM_MEMBERS, Tables};
use talk::*;
use tim_wire::structs::{business, node_kind, operation};
use tim_wire::{Command, Tid, TimRoomBean};

const EVERYBODY: [&str; 4] = ["anna", "eva", "ida", "otto"];

on_one_node_and_on_three!(
    delivery_follows_external_membership,
    queries_follow_external_membership,
    concurrent_first_uses_add_each_member_once,
);

async fn delivery_follows_external_membership(count: usize) {
    let tables = Tables::with(&[("tea", &["anna", "otto"])]).await;
    check_delivery(&tables, count).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn delivery_follows_external_membership_on_postgresql() {
    let tables = Tables::at(Some(Kind::Postgres), &[("tea", &["anna", "otto"])]).await;
    check_delivery(&tables, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "starts processes"]
async fn delivery_follows_external_membership_on_mariadb() {
    let tables = Tables::at(Some(Kind::MariaDb), &[("tea", &["anna", "otto"])]).await;
    check_delivery(&tables, 1).await;
}

/// Anna and Otto must be the members of the room `tea`.
async fn check_delivery(tables: &Tables, count: usize) {
    let cluster = tables.cluster(count, NOT_REMEMBERED).await;
    let mut anna = log_in(&cluster, 0, "anna").await;
    let mut otto = log_in(&cluster, 1, "otto").await;
    let mut ida = log_in(&cluster, 2, "ida").await;
    anna.say_in("tea", "one").await;
    let taken_in = otto.notice(business::PULL_ROOM).await;
    assert_eq!(
        (taken_in.from_tid, taken_in.room_tid),
        (None, Some(Tid::of("tea")))
    );
    all_hear([&mut anna, &mut otto], "one").await;
    assert_eq!(may_not_say(&mut ida, "tea").await, 4105);
    assert_eq!(may_not_say(&mut ida, "nowhere").await, 4106, "no such room");

    tables.add("tea", "ida").await;
    ida.say_in("tea", "two").await;
    all_hear([&mut anna, &mut otto, &mut ida], "two").await;

    tables.remove("tea", "otto").await;
    anna.say_in("tea", "three").await;
    all_hear([&mut anna, &mut ida], "three").await;
    otto.notice(business::KICK_ROOM).await;
    assert_eq!(may_not_say(&mut otto, "tea").await, 4105);

    // A member that has never logged in gets offline messages too.
    tables.add("tea", "otto").await;
    tables.add("tea", "eva").await;
    anna.say_in("tea", "four").await;
    all_hear([&mut anna, &mut ida], "four").await;
    assert_eq!(
        hears(&mut otto).await,
        "four",
        "no message from before he rejoined"
    );
    let (mut eva, missed) = log_in_to(&cluster, 1, "eva").await;
    let texts = texts(missed);
    assert_eq!(texts, ["four"]);
    eva.say_in("tea", "five").await;
    all_hear([&mut anna, &mut otto, &mut ida, &mut eva], "five").await;

    // A room without members does not exist. It returns unchanged with its members.
    tables.run("UPDATE members SET room = 'gone'").await;
    assert_eq!(may_not_say(&mut anna, "tea").await, 4106);
    tables.run("UPDATE members SET room = 'tea'").await;
    otto.say_in("tea", "six").await;
    all_hear([&mut anna, &mut otto, &mut ida, &mut eva], "six").await;
}

async fn queries_follow_external_membership(count: usize) {
    let tables = Tables::with(&[("tea", &["anna", "otto"]), ("sun", &["otto", "ida"])]).await;
    let cluster = tables.cluster(count, NOT_REMEMBERED).await;
    let mut anna = log_in(&cluster, 0, "anna").await;
    let mut otto = log_in(&cluster, 1, "otto").await;
    // Neither room has a message yet.
    assert_eq!(own_rooms(&mut otto).await, ["sun", "tea"]);
    assert_eq!(own_rooms(&mut anna).await, ["tea"]);
    assert_eq!(members(&mut otto, "sun").await, ["ida", "otto"]);
    let known = anna
        .query(&nodes_query(node_kind::ROOM_INFO, &["tea", "sun", "nowhere"]))
        .await
        .roommap
        .unwrap();
    let ids: Vec<&str> = known.keys().map(String::as_str).collect();
    assert_eq!(ids, ["sun", "tea"]);
    assert!(known.values().all(|room| room.founder.is_none()));
    ask(&mut anna, business::ROOM_USERS, "sun", "").await;
    assert_eq!(anna.error_code(Command::Business).await, 4104);

    tables.add("sun", "anna").await;
    assert_eq!(members(&mut anna, "sun").await, ["anna", "ida", "otto"]);
    assert_eq!(own_rooms(&mut anna).await, ["sun", "tea"]);
    // Members of one room can send each other stored and transient messages.
    for kind in [operation::NORMAL, operation::STREAM] {
        say_within(&mut anna, "sun", "otto", kind).await;
        let told = otto.skip_to(|message| message.od_type == kind).await;
        assert_eq!(told.data_string.as_deref(), Some("between us"));
    }
    // This room has not been used yet.
    tables.add("moon", "anna").await;
    tables.add("moon", "otto").await;
    let live = to_room("moon", operation::STREAM, "live");
    anna.send_struct(Command::Message, &live).await;
    assert_eq!(hears(&mut otto).await, "live");
    otto.say_in("sun", "noted").await;
    assert_eq!(hears(&mut otto).await, "noted");
    let page = anna.newest(ROOM_HISTORY, "sun", 50).await;
    assert_eq!(page[0].data_string.as_deref(), Some("noted"));

    tables.remove("sun", "anna").await;
    anna.send_struct(Command::PullMessages, &history(ROOM_HISTORY, "sun", 0, 50))
        .await;
    assert_eq!(anna.error_code(Command::PullMessages).await, 4105);
    tables.remove("moon", "anna").await;
    say_within(&mut anna, "moon", "otto", operation::NORMAL).await;
    assert_eq!(anna.error_code(Command::Message).await, 4105);
    assert_eq!(own_rooms(&mut anna).await, ["tea"]);
    room_changes_are_refused(&mut otto).await;
    assert_eq!(members(&mut otto, "sun").await, ["ida", "otto"]);
}

async fn room_changes_are_refused(client: &mut Raw) {
    for rtype in business::NEW_ROOM..=business::CANCEL_ROOM {
        if rtype == business::PASS_ROOM {
            continue;
        }
        ask(client, rtype, "sun", "anna").await;
        assert_eq!(client.error_code(Command::Business).await, 4107, "{rtype}");
        if rtype != business::NEW_ROOM {
            assert_eq!(client.error_code(Command::Business).await, 4107, "the second ack");
        }
    }
    let topic = TimRoomBean {
        topic: Some("mine".to_owned()),
        ..TimRoomBean::default()
    };
    let change = room_change("sun", topic);
    client.send_struct(Command::Nodes, &change).await;
    assert_eq!(client.error_code(Command::Nodes).await, 4107);
}

/// Concurrent first uses on any nodes add each member exactly once.
async fn concurrent_first_uses_add_each_member_once(count: usize) {
    const CROWD: usize = 150;
    let names: Vec<String> = (0..CROWD).map(|number| format!("p{number:03}")).collect();
    let all: Vec<&str> = names.iter().map(String::as_str).chain(EVERYBODY).collect();
    let tables = Tables::with(&[("crowd", &all)]).await;
    let cluster = tables.cluster(count, "remembered_millis = 600000").await;
    let mut clients = Vec::new();
    for (place, name) in EVERYBODY.into_iter().enumerate() {
        clients.push(log_in(&cluster, place, name).await);
    }
    for (client, name) in clients.iter_mut().zip(EVERYBODY) {
        client.say_in("crowd", name).await;
    }
    for client in &mut clients {
        let mut texts = Vec::new();
        let mut notices = 0;
        while texts.len() < EVERYBODY.len() {
            let message = client.message().await;
            match message.bn_type {
                Some(business::PULL_ROOM) => notices += 1,
                other => {
                    assert_eq!(other, None);
                    texts.push(message.data_string.unwrap());
                }
            }
        }
        texts.sort();
        assert_eq!((texts, notices), (EVERYBODY.map(str::to_owned).to_vec(), 1));
    }
    let mut expected: Vec<String> = all.iter().map(|name| (*name).to_owned()).collect();
    expected.sort();
    assert_eq!(members(&mut clients[0], "crowd").await, expected);
}

#[tim_macros::scenario]
async fn cached_rooms_work_while_the_database_is_down() {
    let tables = Tables::with(&[("tea", &["anna", "otto"]), ("sun", &["anna"])]).await;
    let cluster = tables.cluster(1, "remembered_millis = 600000").await;
    let mut anna = log_in(&cluster, 0, "anna").await;
    let mut otto = log_in(&cluster, 0, "otto").await;
    anna.say_in("tea", "one").await;
    all_hear([&mut anna, &mut otto], "one").await;
    tables.run("ALTER TABLE members RENAME TO gone").await;
    anna.say_in("tea", "two").await;
    all_hear([&mut anna, &mut otto], "two").await;
    assert_eq!(may_not_say(&mut anna, "sun").await, 5104);
    ask(&mut anna, business::USER_ROOMS, "", "").await;
    assert_eq!(anna.error_code(Command::Business).await, 5104);
    let told = cluster.status(0).await.to_string();
    assert!(told.contains("TIM-N125"), "{told}");
    tables.run("ALTER TABLE gone RENAME TO members").await;
    let mut wait = Wait::start();
    loop {
        anna.say_in("sun", "back").await;
        // The message is echoed, or refused during the backoff.
        let frame = anna
            .frame_where(|frame| matches!(frame.command(), Some(Command::Message | Command::Ack)))
            .await;
        if frame.command() == Some(Command::Message) {
            break;
        }
        assert!(wait.continues());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tim_macros::scenario]
async fn member_list_beyond_rows_max_is_refused() {
    let tables = Tables::with(&[("tea", &["anna", "otto", "zoe"]), ("sun", &["anna"])]).await;
    let more = format!("{NOT_REMEMBERED}\nrows_max = 3");
    let cluster = tables.cluster(1, &more).await;
    let mut anna = log_in(&cluster, 0, "anna").await;
    let mut otto = log_in(&cluster, 0, "otto").await;
    anna.say_in("tea", "one").await;
    all_hear([&mut anna, &mut otto], "one").await;
    tables.add("tea", "ida").await;
    assert_eq!(may_not_say(&mut anna, "tea").await, 5104);
    let told = cluster.status(0).await.to_string();
    for part in [
        "TIM-N125",
        "accounts.database.room_members",
        "accounts.database.rows_max",
    ] {
        assert!(told.contains(part), "{part}: {told}");
    }
    assert!(!told.contains("tea"), "{told}");
    // The database is healthy, so other rooms are unaffected.
    anna.say_in("sun", "alone").await;
    assert_eq!(hears(&mut anna).await, "alone");
    tables.remove("tea", "zoe").await;
    anna.say_in("tea", "two").await;
    let next = otto.message().await;
    assert_eq!(
        (next.bn_type, next.data_string.as_deref()),
        (None, Some("two")),
        "he was never out"
    );
    let told = cluster.status(0).await.to_string();
    assert!(!told.contains("rows_max"), "{told}");
}

#[tim_macros::scenario]
async fn room_beyond_the_member_limit_is_reported() {
    let tables = Tables::with(&[("tea", &EVERYBODY)]).await;
    let more = format!("{NOT_REMEMBERED}\n[limits]\nroom_members_max = 3");
    let cluster = tables.cluster(1, &more).await;
    let mut anna = log_in(&cluster, 0, "anna").await;
    assert_eq!(may_not_say(&mut anna, "tea").await, 5104);
    let told = cluster.status(0).await.to_string();
    assert!(
        told.contains("limits.room_members_max") && told.contains("room_members:"),
        "{told}"
    );
}

#[tim_macros::scenario]
async fn invalid_statement_stops_the_start() {
    let tables = Tables::with(&[]).await;
    let mut cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let right = tables.configuration(&cluster, "");
    for (wrong, told) in [
        (
            "SELECT person FROM no_members WHERE room = ?",
            ["TIM-C102", "accounts.database.room_members", "no_members"],
        ),
        (
            "SELECT person FROM members",
            ["TIM-C102", "accounts.database.room_members", "0 question marks"],
        ),
        ("", ["TIM-C102", "accounts.database.room_members", "or neither"]),
    ] {
        cluster.extra = right.replace(ROOM_MEMBERS, wrong);
        cluster.spawn(0);
        assert_ne!(cluster.ended(0).await, Some(0));
        let log = cluster.log(0);
        for part in told {
            assert!(log.contains(part), "{part}: {log}");
        }
    }
}

#[tim_macros::scenario]
async fn admin_api_reads_external_rooms_and_refuses_changes() {
    let tables = Tables::with(&[("tea", &["anna", "otto"])]).await;
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let more = tables.configuration(&cluster, NOT_REMEMBERED);
    let it = Administered::start_on(cluster, &more).await;
    let read = async |path: &str| it.api("GET", path, json!(null)).await;
    let (code, room) = read("/rooms/tea").await;
    assert_eq!((code, &room["members"]), (200, &json!(2)), "{room}");
    assert!(room.get("founder").is_none(), "{room}");
    tables.add("tea", "ida").await;
    let (_, listed) = read("/rooms/tea/members").await;
    assert_eq!(listed["accounts"], json!(["anna", "ida", "otto"]));
    assert_eq!(read("/rooms/nowhere").await.0, 404);
    let mut anna = log_in(&it.cluster, 0, "anna").await;
    anna.say_in("tea", "hello").await;
    assert_eq!(hears(&mut anna).await, "hello");
    let (_, page) = read("/rooms/tea/history").await;
    assert_eq!(page["messages"][0]["text"], "hello", "{page}");
    for (what, body) in [
        (("POST", "/rooms"), json!({"founder": "anna", "topic": "mine"})),
        (("PUT", "/rooms/tea/members/eva"), json!(null)),
        (("DELETE", "/rooms/tea/members/otto"), json!(null)),
        (("PATCH", "/rooms/tea"), json!({"topic": "ours"})),
        (("DELETE", "/rooms/tea"), json!(null)),
    ] {
        let (code, problem) = it.call(0, &it.admin, what, body).await;
        assert_eq!(code, 409, "{what:?}: {problem}");
        assert!(
            problem.to_string().contains("accounts.database"),
            "{what:?}: {problem}"
        );
    }
}
