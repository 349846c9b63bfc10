//! The people directory's settings, its backfill and default rooms. The model in `model/people.rs` decides
//! who finds whom.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::directory::{ENABLED, enter};
use crate::support::messenger::request;
use crate::support::person::{Person, nodes_query, profile_change};
use crate::support::repartition::{self, split_request, until_phase};
use crate::support::{TestCluster, eventually, operator, sqlite, virtual_time};
use serde_json::{Value, json};
use std::time::Duration;
use tim_core::placement::SLOT_COUNT;
use tim_proto::control::v1::RepartitionPhase;
use tim_wire::extension::profile::DELETED;
use tim_wire::extension::{TimRequest, event, op};
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, TimUserBean};

const SESSIONS: &str =
    "[sessions]\nper_account_max = 10\nper_device_class_max = 10\nlogin_interval_seconds = 0\n";
const GENERAL: &str = "default_rooms = [\"General\"]\n";

async fn start(more: &str) -> Administered {
    Box::pin(Administered::with_lists(
        TestCluster::prepare(1, &["d0", "d1"]),
        &format!("{SESSIONS}{more}"),
    ))
    .await
}

async fn error_of(person: &mut Person, request: TimRequest) -> Option<i32> {
    person.try_call(request).await.error?.code
}

fn imported(name: &str, domain: &str, nickname: &str) -> Value {
    json!({"type": "account", "account": {"name": name, "domain": domain}, "profile": {"nickname": nickname}})
}

fn colleagues(count: usize, nickname: &str) -> Vec<Value> {
    Vec::from_iter((0..count).map(|number| imported(&format!("user{number}"), "shop", nickname)))
}

fn indexed_subjects(cluster: &TestCluster) -> usize {
    virtual_time::settle();
    sqlite::sum(
        &cluster.directory.path().join("data"),
        "SELECT COUNT(DISTINCT subject) FROM tim_name_term",
    )
}

/// Waits until a person is in exactly one room, and returns it.
async fn only_room(person: &mut Person) -> String {
    eventually("one room", async || {
        person.list(business::USER_ROOMS, "").await.len() == 1
    })
    .await;
    person.list(business::USER_ROOMS, "").await.remove(0)
}

#[tim_macros::scenario]
async fn tenant_has_its_own_directory_limit_and_rule_for_non_friends() {
    let it = start(
        "[[tenants.list]]\ndomain = \"shop\"\nallow_non_friend_messages = true\n\
         directory = { enabled = true, searches_per_minute = 2 }\n",
    )
    .await;
    for (domain, is_on) in [("shop", true), ("bank", false)] {
        let mut alice = enter(it.cluster.port(0), "alice", domain).await;
        let bob = enter(it.cluster.port(0), "bob", domain).await;
        alice.set_unlisted(true).await;
        alice.set_nickname("Alice").await;
        let settings = alice.call(request(op::DIRECTORY)).await.directory.unwrap();
        assert_eq!(
            (settings.enabled, settings.non_friend_messages, settings.unlisted),
            (is_on, is_on, true)
        );
        for (text, token) in [
            (Some("a".repeat(257)), None),
            (None, Some("fffffff-0".to_owned())),
        ] {
            let search = TimRequest {
                text,
                token,
                ..request(op::SEARCH_PEOPLE)
            };
            assert_eq!(error_of(&mut alice, search).await, Some(4104));
        }
        for (operation, error) in [
            (op::SEARCH_PEOPLE, None),
            (op::SEARCH_ROOMS, None),
            (op::SEARCH_PEOPLE, Some(5104)),
        ] {
            let expected = if is_on { error } else { Some(4107) };
            assert_eq!(error_of(&mut alice, request(operation)).await, expected);
        }
        assert_eq!(
            it.search_list("account", Some(domain), "ali").await,
            [alice.id.clone()]
        );
        if is_on {
            alice.send_text(&bob.id, "hello").await;
        } else {
            alice.say(&bob.id, "hello").await;
            assert!(!alice.ack(Command::Message).await.ok);
        }
    }
}

/// Returns the next presence as the account and whether it is online.
async fn next_state(viewer: &mut Person) -> (String, bool) {
    let presence = viewer.presence().await;
    (presence.from_tid.unwrap().node, presence.offline != Some(true))
}

#[tim_macros::scenario]
async fn colleagues_see_the_presence_of_those_they_watch_unless_it_is_hidden() {
    let tenant = "[[tenants.list]]\ndomain = \"shop\"\ndirectory = { enabled = true, presence = true }\n";
    let cluster = TestCluster::prepare(2, &["d0"]).steady();
    let it = Box::pin(Administered::with_lists(cluster, &format!("{SESSIONS}{tenant}"))).await;
    let [here, there] = [0, 1].map(|node| it.cluster.port(node));
    let mut alice = enter(here, "alice", "shop").await;
    let bob = enter(there, "bob", "shop").await;
    let mut unlisted = enter(there, "carol", "shop").await;
    unlisted.set_unlisted(true).await;
    let mut blocker = enter(there, "dave", "shop").await;
    blocker.performs(business::BLOCK_ROSTER, &alice.id, None).await;
    let mut foreign = enter(there, "erin", "bank").await;
    let named = Vec::from_iter([&bob, &unlisted, &blocker, &foreign].map(|person| person.id.clone()));
    let watch = |accounts: Vec<String>| TimRequest {
        accounts: Some(accounts),
        ..request(op::WATCH_PRESENCE)
    };
    assert_eq!(error_of(&mut foreign, watch(named.clone())).await, Some(4107));
    assert_eq!(
        error_of(&mut alice, watch(vec![bob.id.clone(); 101])).await,
        Some(4104)
    );
    alice.call(watch(named.clone())).await;
    for _ in &named {
        let (account, is_online) = next_state(&mut alice).await;
        assert_eq!(is_online, account == bob.id);
    }
    alice.call(watch(named.clone())).await;
    for person in [unlisted, blocker, foreign, bob] {
        person.close().await;
    }
    assert_eq!(next_state(&mut alice).await, (named[0].clone(), false));
    let mut returned = Vec::new();
    for (name, domain) in [
        ("carol", "shop"),
        ("dave", "shop"),
        ("erin", "bank"),
        ("bob", "shop"),
    ] {
        returned.push(enter(there, name, domain).await);
    }
    assert_eq!(next_state(&mut alice).await, (named[0].clone(), true));
    // Alice's node learns of this without a renewal.
    returned.last_mut().unwrap().set_unlisted(true).await;
    assert_eq!(next_state(&mut alice).await, (named[0].clone(), false));
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn index_is_built_for_existing_accounts_and_deleted_with_the_setting() {
    let mut it = start("").await;
    it.import_all(&colleagues(250, "Quentin")).await;
    it.import_all(&[imported("other", "bank", "Quentin")]).await;
    assert_eq!(indexed_subjects(&it.cluster), 0);

    it.cluster.extra +=
        "[[tenants.list]]\ndomain = \"shop\"\ndirectory = { enabled = true, searches_per_minute = 0 }\n";
    it.cluster.restart(0).await;
    let mut alice = enter(it.cluster.port(0), "alice", "shop").await;
    alice.await_directory().await;
    assert_eq!(alice.search_directory(op::SEARCH_PEOPLE, "quen").await.len(), 250);
    assert_eq!(indexed_subjects(&it.cluster), 250);
    it.cluster.kill(0);
    for file in std::fs::read_dir(it.cluster.directory.path().join("data")).unwrap() {
        let content = std::fs::read(file.unwrap().path()).unwrap();
        assert!(!String::from_utf8_lossy(&content).contains("uenti"));
    }

    it.cluster.extra = it.cluster.extra.replace("{ enabled = true", "{ enabled = false");
    it.cluster.run(0).await;
    eventually("no terms", async || indexed_subjects(&it.cluster) == 0).await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn name_written_during_a_rolling_change_is_found_after_it() {
    let mut cluster = TestCluster::start_with(2, &["d0"], SESSIONS).await;
    cluster.extra += ENABLED;
    cluster.restart(0).await;
    cluster.advance(Duration::from_secs(15)).await;
    let mut bob = enter(cluster.port(1), "bob", "shop").await;
    bob.set_nickname("Bob").await;
    cluster.restart(1).await;
    let mut alice = enter(cluster.port(0), "alice", "shop").await;
    eventually("Bob", async || {
        alice.search_directory(op::SEARCH_PEOPLE, "b").await.len() == 1
    })
    .await;
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn renamed_people_are_found_once_during_a_split() {
    let it = start(&format!(
        "{ENABLED}[partitioning]\nlayout = [{{ from = 0, database = \"d0\" }}]\n"
    ))
    .await;
    let mut alice = enter(it.cluster.port(0), "alice", "shop").await;
    it.import_all(&colleagues(8, "Alexandra Longname")).await;
    alice.await_directory().await;
    repartition::await_control_group(&it.cluster).await;
    let mut control = operator::connect(&it.cluster, 0).await;
    assert_eq!(
        repartition::start(&mut control, split_request("split", SLOT_COUNT / 2, 1_000)).await,
        None
    );
    for name in ["Bo", "Carla Diaz", "Ed"].repeat(4) {
        it.import_all(&colleagues(8, name)).await;
        assert_eq!(alice.search_directory(op::SEARCH_PEOPLE, name).await.len(), 8);
        it.cluster.advance(Duration::from_millis(100)).await;
    }
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    for text in ["", "ed"] {
        assert_eq!(alice.search_directory(op::SEARCH_PEOPLE, text).await.len(), 8);
    }
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn data_centers_agree_on_names_listings_and_the_default_room() {
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        sites[site].extra += &format!("{ENABLED}{GENERAL}");
    }
    sites.run_all().await;
    let ids = [
        sites[EAST].register(0, "alice").await,
        sites[EAST].register(0, "bob").await,
    ];
    let data = sites[WEST].directory.path().join("data");
    eventually("both accounts", async || {
        sqlite::sum(&data, "SELECT COUNT(*) FROM tim_account") == 2
    })
    .await;
    sites.cut(EAST, WEST);
    let mut alice = sites[EAST].person_with_id(0, "alice", &ids[0]).await;
    let mut bob = sites[WEST].person_with_id(0, "bob", &ids[1]).await;
    let room = only_room(&mut alice).await;
    assert_eq!(only_room(&mut bob).await, room);
    alice.set_nickname("Alice").await;
    sites.heal(EAST, WEST);
    eventually("Alice", async || {
        bob.search_directory(op::SEARCH_PEOPLE, "al").await.len() == 1
    })
    .await;
    alice.set_unlisted(true).await;
    eventually("no Alice", async || {
        bob.search_directory(op::SEARCH_PEOPLE, "al").await.is_empty()
    })
    .await;
    sites.in_sync().await;
    let mut founders = Vec::new();
    for person in [&mut alice, &mut bob] {
        eventually("both members", async || {
            person.list(business::ROOM_USERS, &room).await.len() == 2
        })
        .await;
        let details = person
            .query(&nodes_query(node_kind::ROOM_INFO, &[room.as_str()]))
            .await;
        founders.push(details.roommap.unwrap()[&room].founder.clone());
    }
    assert_eq!(founders, [None, None]);
}

#[tim_macros::scenario]
async fn each_person_joins_the_default_rooms_of_its_tenant_once() {
    let mut it = start(&format!("[directory]\n{GENERAL}")).await;
    let port = it.cluster.port(0);
    let (mut alice, mut bob) = tokio::join!(enter(port, "alice", "shop"), enter(port, "bob", "shop"));
    let room = only_room(&mut alice).await;
    for person in [&mut alice, &mut bob] {
        assert_eq!(person.event(event::CHANGED).await.room.as_ref(), Some(&room));
    }
    assert_ne!(only_room(&mut enter(port, "alice", "bank").await).await, room);
    let mut carol = enter(port, "carol", "shop").await;
    assert_eq!(only_room(&mut carol).await, room);
    carol.performs(business::LEAVE_ROOM, &room, None).await;

    // Rooms are joined in order, so Carol would be back in the first before she is in the last.
    let existing = it
        .must(
            "POST",
            "/rooms",
            json!({"founder": alice.id, "topic": "Old", "private": false}),
        )
        .await;
    let existing = existing["room"].as_str().unwrap();
    it.cluster.extra += &format!("default_room_ids = [\"missing\", {existing:?}]\n");
    it.cluster.restart(0).await;
    let mut carol = enter(port, "carol", "shop").await;
    eventually("a warning", async || {
        it.cluster.log(0).contains("default_room_ids[0]")
    })
    .await;
    assert_eq!(only_room(&mut carol).await, existing);

    it.must(
        "DELETE",
        &format!("/rooms/{room}?removeMembers=true"),
        Value::Null,
    )
    .await;
    let mut dave = enter(port, "dave", "shop").await;
    eventually("a new room", async || {
        dave.list(business::USER_ROOMS, "").await.len() == 2
    })
    .await;
}

#[tim_macros::scenario]
async fn default_room_has_no_founder_until_an_administrator_appoints_one() {
    let it = start(&format!("[directory]\n{GENERAL}")).await;
    let mut alice = enter(it.cluster.port(0), "alice", "shop").await;
    let room = only_room(&mut alice).await;
    let mut bob = enter(it.cluster.port(0), "bob", "shop").await;
    assert_eq!(only_room(&mut bob).await, room);
    let path = format!("/rooms/{room}");
    assert_eq!(it.get(0, &path).await.1.get("founder"), None);
    let removal = format!("{path}/members/{}?by={}", bob.id, alice.id);
    assert!(it.api("DELETE", &removal, Value::Null).await.0 >= 400);

    it.must("PUT", &format!("{path}/banned/{}", alice.id), Value::Null)
        .await;
    it.must("PATCH", &path, json!({"founder": bob.id})).await;
    let (_, found) = it.get(0, &path).await;
    assert_eq!(
        (&found["founder"], &found["members"]),
        (&json!(bob.id), &json!(1))
    );
}

#[tim_macros::scenario]
async fn only_the_server_flags_a_profile_as_deleted() {
    let it = start("").await;
    let mut alice = enter(it.cluster.port(0), "alice", "shop").await;
    let mut bob = enter(it.cluster.port(0), "bob", "shop").await;
    let forged = TimUserBean {
        extend: Some([(DELETED.to_owned(), "1".to_owned())].into()),
        ..TimUserBean::default()
    };
    bob.accepted(Command::Nodes, &profile_change(forged)).await;
    let query = nodes_query(node_kind::USER_INFO, &[bob.id.as_str()]);
    assert!(!alice.query(&query).await.usermap.unwrap()[&bob.id].is_deleted());
    it.must(
        "DELETE",
        &format!("/accounts/{}?messages=keep", bob.id),
        Value::Null,
    )
    .await;
    it.await_deletions(0).await;
    assert!(alice.query(&query).await.usermap.unwrap()[&bob.id].is_deleted());
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn unlisted_person_stays_so_in_imports_and_exports() {
    let it = start("").await;
    let mut record = imported("bob", "shop", "Bob");
    record["unlisted"] = json!(true);
    it.import_all(&[record]).await;
    it.import_all(&[imported("bob", "shop", "Robert")]).await;
    let (_, page) = it.get(0, "/accounts?search=rob").await;
    assert_eq!(page["accounts"][0]["unlisted"], true, "{page}");
    let records = it.export_tenant("shop").await;
    assert_eq!(records[1]["unlisted"], true, "{records:?}");
}

#[tim_macros::scenario]
async fn administrators_index_has_the_names_and_opens_no_directory() {
    let it = Box::pin(Administered::start(1, "index_names = true")).await;
    let mut alice = enter(it.cluster.port(0), "alice", "").await;
    alice.set_nickname("Alice").await;
    assert_eq!(it.search_list("account", None, "ali").await, [alice.id.clone()]);
    eventually("the index", async || indexed_subjects(&it.cluster) == 1).await;
    assert_eq!(error_of(&mut alice, request(op::SEARCH_PEOPLE)).await, Some(4107));
}
