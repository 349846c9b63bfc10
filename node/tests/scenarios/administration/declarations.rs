//! A backend uses its own names for users and rooms, stores no IDs, and can repeat any request.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::backend::{self, api, call, named};
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::person::{business_request, nodes_query};
use crate::support::raw::Raw;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, eventually, http, sqlite};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures::StreamExt as _;
use futures::future::{join, join_all};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tim_config::Role;
use tim_wire::structs::{business, node_kind};
use tim_wire::{Command, TimReq};

const NULL: Value = Value::Null;

/// Returns the names of the accounts in a field of a response.
fn names_in(response: &Value, field: &str) -> BTreeSet<String> {
    let name = |id: &Value| {
        response["accountNames"][id.as_str().unwrap()]
            .as_str()
            .unwrap()
            .to_owned()
    };
    response[field].as_array().unwrap().iter().map(name).collect()
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

fn batch<'a>(names: impl IntoIterator<Item = &'a String>) -> Value {
    let profiles = names
        .into_iter()
        .map(|name| (name.clone(), json!({"nickname": name})));
    json!({"accounts": Value::Object(profiles.collect())})
}

fn members<'a>(names: impl IntoIterator<Item = &'a String>) -> Value {
    names.into_iter().map(|name| format!("name:{name}")).collect()
}

#[tim_macros::scenario]
async fn any_subject_is_a_name_with_every_kind_of_id() {
    let long = "é".repeat(128);
    let hashed = format!("~{}", "0".repeat(32));
    let subjects = set(&[
        "alice",
        "auth0|1",
        "a/b c?d#e%41+",
        "..",
        "名前",
        "name:x",
        "me",
        &long,
        &hashed,
    ]);
    for ids in ["derived", "keyed", "names"] {
        let it = backend::start(1, &format!("[accounts]\nids = \"{ids}\"\n")).await;
        let mut sessions = Vec::new();
        for subject in &subjects {
            let path = format!("/accounts/{}", named(subject));
            let declared = api(&it, "PUT", &path, json!({"nickname": subject}), 201).await;
            assert_eq!(declared["name"], *subject);
            let profile = api(&it, "GET", &format!("{path}/profile"), NULL, 200).await;
            assert_eq!(profile, json!({"nickname": subject}), "{ids}");
            let encoded = format!("/accounts/name64:{}/profile", URL_SAFE_NO_PAD.encode(subject));
            assert_eq!(api(&it, "GET", &encoded, NULL, 200).await, profile, "{ids}");
            let look_up = format!("/accounts?name={}", &named(subject)["name:".len()..]);
            let found = api(&it, "GET", &look_up, NULL, 200).await;
            assert_eq!(found["account"], declared["account"], "{ids}: {subject}");
            let (session, ack) = Raw::attempt(it.cluster.port(0), &backend::login(subject, 60)).await;
            assert_eq!(ack.n.as_deref(), declared["account"].as_str(), "{ids}: {subject}");
            sessions.push(session);
        }
        let name = "orders/1001 ü";
        let room = format!("/rooms/{}", named(name));
        let declared = api(&it, "PUT", &room, json!({"members": members(&subjects)}), 201).await;
        assert_eq!(names_in(&declared, "added"), subjects, "{ids}");

        let message =
            json!({"id": 1, "room": format!("name:{name}"), "text": "hello", "mentions": ["name:alice"]});
        api(
            &it,
            "POST",
            &format!("/accounts/{}/messages", named("auth0|1")),
            message,
            201,
        )
        .await;
        for session in &mut sessions {
            session.ask_offline().await;
            session.skip_to_text("hello").await;
        }
        let history = api(&it, "GET", &format!("{room}/history"), NULL, 200).await;
        let from = history["messages"][0]["from"].as_str().unwrap();
        assert_eq!(history["accountNames"], json!({from: "auth0|1"}), "{ids}");
        let rooms = api(&it, "GET", "/accounts/name:alice/rooms", NULL, 200).await;
        assert_eq!(
            rooms["roomNames"],
            json!({declared["room"].as_str().unwrap(): name})
        );

        // A request without a name gets the response of earlier versions, unless it asks for names.
        let by_id = format!("/rooms/{}/members", declared["room"].as_str().unwrap());
        assert_eq!(api(&it, "GET", &by_id, NULL, 200).await.get("accountNames"), None);
        let listed = api(&it, "GET", &format!("{by_id}?names=true"), NULL, 200).await;
        assert_eq!(names_in(&listed, "accounts"), subjects, "{ids}");
    }
}

#[tim_macros::scenario]
async fn id_that_begins_like_a_name_keeps_working_and_takes_no_other_account() {
    let it = Administered::start(1, "[accounts]\nids = \"names\"\n").await;
    let body = json!({"name": "name:alice", "password": "secret", "displayName": "Literal"});
    api(&it, "POST", "/accounts", body, 201).await;
    let nickname = async |account: &str, status: u16| {
        api(&it, "GET", &format!("/accounts/{account}/profile"), NULL, status).await["nickname"].clone()
    };
    assert_eq!(nickname("name:alice", 200).await, "Literal");
    api(
        &it,
        "PUT",
        "/accounts/name:alice",
        json!({"nickname": "Alice"}),
        201,
    )
    .await;
    nickname("name:alice", 400).await;
    assert_eq!(nickname("name:name:alice", 200).await, "Literal");
    assert_eq!(nickname("alice", 200).await, "Alice");
}

#[tim_macros::scenario]
async fn declarations_report_what_changed_and_a_repeat_writes_no_row() {
    let it = backend::start(1, "").await;
    let names: BTreeSet<String> = (0..20).map(|number| format!("user{number}")).collect();
    let room = json!({"topic": "Order 1", "members": members(&names)});
    let accounts = api(&it, "PUT", "/accounts", batch(&names), 200).await;
    assert_eq!(
        accounts,
        json!({"created": names, "updated": [], "unchanged": 0, "refused": []})
    );
    let created = api(&it, "PUT", "/rooms/name:order", room.clone(), 201).await;
    assert_eq!(created["result"], "created");

    // Every write encrypts its row again, so equal bytes mean that none took place.
    let rows = || {
        let mut rows = BTreeSet::new();
        for database in ["d0", "d1"] {
            let file = it.cluster.directory.path().join(format!("data/{database}.db"));
            for table in [
                "account",
                "room",
                "room_member",
                "conversation",
                "message",
                "account_conversation",
            ] {
                for row in sqlite::query(&file, &format!("SELECT * FROM tim_{table}")) {
                    rows.insert((table, Vec::from_iter(row.into_iter().map(|cell| cell.bytes))));
                }
            }
        }
        rows
    };
    let before = rows();
    assert!(before.len() > 4 * names.len(), "{}", before.len());
    assert_eq!(
        api(&it, "PUT", "/accounts", batch(&names), 200).await["unchanged"],
        names.len()
    );
    assert_eq!(
        api(&it, "PUT", "/accounts/name:user0", json!({}), 200).await["result"],
        "unchanged"
    );
    let repeated = api(&it, "PUT", "/rooms/name:order", room, 200).await;
    assert_eq!(
        (&repeated["result"], &repeated["room"]),
        (&json!("unchanged"), &created["room"])
    );
    assert_eq!(rows().symmetric_difference(&before).count(), 0);

    let changed = api(&it, "PUT", "/accounts/name:user0", json!({"cover": "a.png"}), 200).await;
    assert_eq!(changed["result"], "updated");
    assert!(rows() != before);
    api(&it, "PUT", "/accounts/name:new", json!({}), 201).await;
    let mut wanted = names.clone();
    wanted.remove("user1");
    wanted.insert("new".to_owned());
    let changed = api(
        &it,
        "PUT",
        "/rooms/name:order",
        json!({"members": members(&wanted)}),
        200,
    )
    .await;
    assert_eq!(
        [names_in(&changed, "added"), names_in(&changed, "removed")],
        [set(&["new"]), set(&["user1"])]
    );
    let changed = api(&it, "PUT", "/rooms/name:order", json!({"label": "late"}), 200).await;
    assert_eq!(changed["result"], "updated");
    let found = api(&it, "GET", "/rooms/name:order", NULL, 200).await;
    let fields = ["topic", "label", "members", "private", "founder"].map(|field| &found[field]);
    assert_eq!(json!(fields), json!(["Order 1", "late", 20, true, null]));
}

#[tim_macros::scenario]
async fn declared_room_is_changed_only_by_the_admin_api_until_it_is_deleted() {
    let it = backend::start(1, "").await;
    api(&it, "PUT", "/accounts", batch(&set(&["alice", "bob"])), 200).await;
    let room = api(
        &it,
        "PUT",
        "/rooms/name:order",
        json!({"members": ["name:alice"]}),
        201,
    )
    .await;
    let room = room["room"].as_str().unwrap();
    let mut outsider = Raw::logged_in(it.cluster.port(0), &backend::login("bob", 60)).await;
    let join_request = TimReq {
        req_str: Some(String::new()),
        ..business_request(business::ADD_ROOM, room, None)
    };
    assert_eq!(outsider.is_refused(Command::Business, &join_request).await, 4105);

    let by_name = nodes_query(node_kind::ROOM_INFO, &["name:order", "name:other"]);
    let mut member = Raw::logged_in(it.cluster.port(0), &backend::login("alice", 60)).await;
    for (client, expected) in [(&mut member, vec![room]), (&mut outsider, vec![])] {
        let found = client.query(&by_name).await.roommap.unwrap_or_default();
        assert_eq!(Vec::from_iter(found.keys()), expected);
    }

    for (method, path, body, status) in [
        ("PUT", "/members/name:bob", NULL, 204),
        ("PUT", "/members/name:bob", NULL, 204),
        ("PUT", "/members/name:unknown", NULL, 404),
        ("DELETE", "/members/name:alice", NULL, 204),
        ("DELETE", "/members/name:alice", NULL, 204),
        ("PUT", "/banned/name:bob", NULL, 204),
        ("PUT", "/members/name:bob", NULL, 204),
        ("PUT", "/muted/name:bob", json!({"seconds": 60}), 204),
        ("PATCH", "", json!({"topic": "New"}), 204),
        ("PATCH", "", json!({"managers": ["name:bob"]}), 400),
        (
            "PUT",
            "",
            json!({"members": ["name:bob", "name:unknown"], "topic": "Lost"}),
            404,
        ),
        ("DELETE", "", NULL, 409),
    ] {
        api(&it, method, &format!("/rooms/name:order{path}"), body, status).await;
    }
    let listed = api(&it, "GET", "/rooms/name:order/members", NULL, 200).await;
    assert_eq!(names_in(&listed, "accounts"), set(&["bob"]));
    assert_eq!(
        api(&it, "GET", "/rooms/name:order", NULL, 200).await["topic"],
        "New"
    );

    api(&it, "DELETE", "/rooms/name:order?removeMembers=true", NULL, 204).await;
    api(&it, "GET", "/rooms/name:order", NULL, 404).await;
    api(
        &it,
        "PUT",
        "/rooms/name:order",
        json!({"members": ["name:alice"]}),
        409,
    )
    .await;
    api(&it, "DELETE", "/accounts/name:alice", NULL, 202).await;
    api(&it, "PUT", "/accounts/name:alice", json!({}), 409).await;
    for (member, advice) in [("name:alice", "was deleted"), ("name:unknown", "declare it")] {
        let members = json!({"members": ["name:bob", member]});
        let refused = api(&it, "PUT", "/rooms/name:other", members, 404).await;
        let detail = refused["detail"].as_str().unwrap();
        assert!(detail.contains(member) && detail.contains(advice), "{refused}");
    }
    let both = api(&it, "PUT", "/accounts", batch(&set(&["alice", "bob"])), 200).await;
    assert_eq!(
        (&both["refused"][0]["name"], &both["unchanged"]),
        (&json!("alice"), &json!(1))
    );

    let too_long = format!("/accounts/name:{}", "x".repeat(257));
    for (path, body, field) in [
        ("/accounts/alice", json!({}), "account"),
        ("/accounts/name:", json!({}), "account"),
        (&too_long, json!({}), "account"),
        ("/accounts", json!({"accounts": {"": {}}}), "accounts"),
        (
            "/accounts",
            json!({"accounts": {"a": {"nickName": "A"}}}),
            "accounts.a.nickName",
        ),
        (
            "/accounts",
            json!({"accounts": {"a": {"bot": true}}}),
            "accounts.a.bot",
        ),
        ("/accounts", json!({"accounts": {"name:zed": {}}}), "accounts"),
        ("/accounts/name64:!", json!({}), "account"),
        ("/rooms/order", json!({}), "room"),
        ("/rooms/name:other", json!({"members": ["name:"]}), "members"),
    ] {
        assert_eq!(api(&it, "PUT", path, body, 400).await["field"], field, "{path}");
    }
}

#[tim_macros::scenario]
async fn equal_declarations_race_on_three_nodes_while_one_is_killed() {
    let mut it = backend::start(3, "").await;
    let names: BTreeSet<String> = (0..150).map(|number| format!("user{number}")).collect();
    let declared =
        join_all((0..3).map(|node| it.call(node, &it.admin, ("PUT", "/accounts"), batch(&names)))).await;
    let created = declared
        .iter()
        .map(|(_, one)| one["created"].as_array().unwrap().len());
    assert_eq!(created.sum::<usize>(), names.len());

    let body = json!({"topic": "Race", "members": members(&names)}).to_string();
    let bearer = format!("Bearer {}", it.admin);
    let ports = Vec::from_iter(it.cluster.nodes.iter().map(|node| node.admin_port));
    let put = async |port: u16| {
        let what = ("PUT", "/api/v1/rooms/name:race");
        http::request_with(port, what, &[("Authorization", &bearer)], body.as_bytes()).await
    };
    let data = it.cluster.directory.path().join("data");
    let in_each_database = |sql: &str| {
        for name in ["d0", "d1"] {
            sqlite::query(&data.join(format!("{name}.db")), sql);
        }
    };
    // This stops every request between the room and its members.
    in_each_database(
        "CREATE TRIGGER halfway BEFORE INSERT ON tim_room_member BEGIN SELECT RAISE(ABORT, 'refused'); END",
    );
    let kill_halfway = async {
        eventually("the room exists", async || {
            it.get(0, "/rooms/name:race").await.0 == 200
        })
        .await;
        it.cluster.kill(2);
        let count = sqlite::sum(&data, "SELECT COUNT(*) FROM tim_room_member");
        in_each_database("DROP TRIGGER halfway");
        count
    };
    let (_, count_at_kill) = join(join_all(ports.iter().copied().map(&put)), kill_halfway).await;
    assert_eq!(count_at_kill, 0);
    for port in &ports[..2] {
        let succeeds = async || put(*port).await.is_ok_and(|(status, _)| status == 200);
        eventually("a repeat succeeds", succeeds).await;
    }

    let listed = api(&it, "GET", "/rooms/name:race/members?limit=200", NULL, 200).await;
    assert_eq!(names_in(&listed, "accounts"), names);
    let rooms = api(&it, "GET", "/rooms", NULL, 200).await;
    assert_eq!(rooms["rooms"].as_array().unwrap().len(), 1, "{rooms}");
    assert_eq!(rooms["rooms"][0]["members"], names.len());
}

#[tim_macros::scenario]
async fn different_declarations_on_three_nodes_end_in_one_of_their_states() {
    let it = backend::start(3, "").await;
    let couriers = ["a", "b", "c"];
    api(
        &it,
        "PUT",
        "/accounts",
        batch(&set(&["buyer", "a", "b", "c"])),
        200,
    )
    .await;
    for round in 0..6 {
        let has_revisions = round >= 3;
        let path = format!("/rooms/name:order{round}");
        api(&it, "PUT", &path, json!({"members": ["name:buyer"]}), 201).await;
        let requests = couriers.iter().enumerate().map(|(place, courier)| {
            let name = format!("name:{courier}");
            let body = json!({
                "topic": courier,
                "members": ["name:buyer", name],
                "moderators": [name],
                "revision": has_revisions.then_some(place),
            });
            it.call((place + round) % 3, &it.admin, ("PUT", &path), body)
        });
        for (status, response) in join_all(requests).await {
            assert_eq!(status, 200, "{response}");
        }
        let room = api(&it, "GET", &path, NULL, 200).await;
        let winner = room["topic"].as_str().unwrap();
        assert!(!has_revisions || winner == "c", "{room}");
        assert_eq!(names_in(&room, "managers"), set(&[winner]));
        let listed = api(&it, "GET", &format!("{path}/members"), NULL, 200).await;
        assert_eq!(names_in(&listed, "accounts"), set(&["buyer", winner]));
    }
}

#[tim_macros::scenario]
async fn declaration_keeps_bans_other_keys_and_higher_revisions() {
    let it = backend::start(1, "").await;
    api(&it, "PUT", "/accounts", batch(&set(&["alice", "bob"])), 200).await;
    let path = "/rooms/name:order";
    let both = json!(["name:alice", "name:bob"]);
    let first = json!({"members": both, "revision": 1, "extend": {"status": "open", "due": "May", "x": "y"}});
    api(&it, "PUT", path, first.clone(), 201).await;
    api(&it, "PUT", &format!("{path}/banned/name:bob"), NULL, 204).await;
    let second = json!({
        "members": both,
        "revision": 2,
        "archived": true,
        "slowModeSeconds": 300,
        "extendChanges": {"status": "shipped", "x": null},
    });
    let declared = api(&it, "PUT", path, second, 200).await;
    assert_eq!(names_in(&declared, "banned"), set(&["bob"]));
    assert_eq!(api(&it, "PUT", path, first, 200).await["superseded"], true);
    for (revision, is_stale) in [(1, true), (2, false)] {
        let invalid = json!({"members": ["name:nobody"], "revision": revision});
        let (status, response) = it.call(0, &it.admin, ("PUT", path), invalid).await;
        assert_eq!(status == 200, is_stale, "{response}");
        assert_eq!(response["superseded"].as_bool(), is_stale.then_some(true));
    }
    let found = api(&it, "GET", path, NULL, 200).await;
    let fields = ["members", "revision", "archived", "slowModeSeconds", "extend"].map(|field| &found[field]);
    assert_eq!(
        json!(fields),
        json!([1, 2, true, 300, {"status": "shipped", "due": "May"}])
    );

    let send = async |id: u32| {
        let message = json!({"id": id, "room": "name:order", "text": "hello"});
        it.call(0, &it.admin, ("POST", "/accounts/name:alice/messages"), message)
            .await
    };
    assert_eq!(send(1).await.0, 201);
    let (_, refused) = send(2).await;
    assert!(
        refused.to_string().contains("slow mode; try again in"),
        "{refused}"
    );
    assert_eq!(send(1).await.0, 200, "a retry passes");
    for id in 1..=2 {
        let card = json!({"id": id, "text": "The backend does not wait."});
        api(&it, "POST", &format!("{path}/messages"), card, 201).await;
    }
    api(&it, "PUT", path, json!({"moderators": ["name:alice"]}), 200).await;
    assert_eq!(send(2).await.0, 201);
}

#[tim_macros::scenario]
async fn inbox_has_the_apps_data_and_no_archived_room() {
    let it = backend::start(1, "[accounts.deletion]\nsettle_seconds = 1\n").await;
    api(&it, "PUT", "/accounts", batch(&set(&["alice", "bob"])), 200).await;
    let declare = async |body: Value, status: u16| api(&it, "PUT", "/rooms/name:order", body, status).await;
    let list = async |body: Value| api(&it, "POST", "/accounts/name:alice/conversations", body, 200).await;
    let unread = async || api(&it, "GET", "/accounts/name:alice/unread", NULL, 200).await;
    let send = async |id: u32| {
        let message = json!({"id": id, "room": "name:order", "text": "hello"});
        api(&it, "POST", "/accounts/name:bob/messages", message, 201).await
    };
    let extend = json!({"status": "open", "notes": "x".repeat(1_020)});
    declare(
        json!({"members": ["name:alice", "name:bob"], "kind": 7, "extend": extend}),
        201,
    )
    .await;
    send(1).await;
    let first = list(json!({})).await;
    let item = &first["conversations"][0];
    let fields = ["name", "kind", "extend", "extendTruncated"].map(|field| &item[field]);
    assert_eq!(json!(fields), json!(["order", 7, {"status": "open"}, true]));
    assert_eq!(
        unread().await["kinds"],
        json!([{"kind": 7, "messages": 1, "conversations": 1, "mutedMessages": 0, "mentions": 0}])
    );

    declare(json!({"extendChanges": {"status": "paid"}}), 200).await;
    let paid = list(json!({"token": first["token"]})).await;
    assert_eq!(paid["conversations"][0]["extend"]["status"], "paid");

    declare(json!({"archived": true}), 200).await;
    send(2).await;
    let without = list(json!({"token": paid["token"]})).await;
    assert_eq!(without["conversations"], json!([]));
    assert_eq!(without["removed"], json!([item["key"]]));
    assert_eq!(unread().await["messages"], 0);
    let archive = list(json!({"archived": true})).await;
    assert_eq!(archive["conversations"][0]["archived"], true);

    declare(json!({"archived": false}), 200).await;
    let back = list(json!({"token": without["token"]})).await;
    assert_eq!(back["conversations"][0]["unread"], 2);
    let emptied = list(json!({"archived": true, "token": archive["token"]})).await;
    assert_eq!(emptied["removed"], json!([item["key"]]));

    // An erasure rewrites the conversation's row without reading the room.
    declare(json!({"archived": true}), 200).await;
    api(&it, "DELETE", "/accounts/name:bob", NULL, 202).await;
    it.await_deletions(0).await;
    assert_eq!(list(json!({})).await["conversations"], json!([]));
    let archive = list(json!({"archived": true})).await;
    assert_eq!(archive["conversations"][0]["name"], "order");
}

#[tim_macros::scenario]
async fn names_belong_to_a_tenant_and_end_with_it() {
    let [shop, bank] =
        ["shop", "bank"].map(|name| tim_node_admin::new_token(name, Role::Admin).of_tenant(Some(name)));
    let tokens = format!("{}{}", shop.lines, bank.lines).replace("[[tokens]]", "[[admin.tokens]]");
    let it = Administered::start(1, &format!("{tokens}[tenants]\nenabled = true\n")).await;
    let mut rooms = Vec::new();
    for token in [&shop.token, &bank.token] {
        call(&it, token, ("PUT", "/accounts/name:alice"), json!({}), 201).await;
        let members = json!({"members": ["name:alice"]});
        rooms.push(call(&it, token, ("PUT", "/rooms/name:order"), members, 201).await);
        let message = json!({"id": 1, "room": "name:order", "text": "hello"});
        call(
            &it,
            token,
            ("POST", "/accounts/name:alice/messages"),
            message,
            201,
        )
        .await;
    }
    let foreign_room = format!("/rooms/{}", rooms[1]["room"].as_str().unwrap());
    call(&it, &shop.token, ("GET", &foreign_room), NULL, 404).await;
    call(
        &it,
        &shop.token,
        ("GET", "/rooms/name:order?domain=bank"),
        NULL,
        403,
    )
    .await;
    call(
        &it,
        &shop.token,
        ("PUT", "/rooms/name:order?domain=bank"),
        json!({}),
        403,
    )
    .await;
    let foreign_members = json!({"members": rooms[1]["added"]});
    call(
        &it,
        &shop.token,
        ("PUT", "/rooms/name:order"),
        foreign_members.clone(),
        404,
    )
    .await;
    api(&it, "PUT", "/rooms/name:order?domain=shop", foreign_members, 404).await;
    api(&it, "GET", "/rooms/name:order", NULL, 404).await;
    let listed = api(&it, "GET", "/rooms/name:order/members?domain=bank", NULL, 200).await;
    assert_eq!(listed["accounts"], rooms[1]["added"]);

    let summary = async |token: &str| call(&it, token, ("GET", "/tenants/summary"), NULL, 200).await;
    assert_eq!(summary(&shop.token).await["rooms"], 1);
    let mut path = "/tenants/export".to_owned();
    let mut exported = String::new();
    loop {
        let page = call(&it, &shop.token, ("GET", &path), NULL, 200).await;
        exported += &page.to_string().replace('\\', "");
        let Some(next) = page["next"].as_str() else { break };
        path = format!("/tenants/export?after={next}");
    }
    assert!(
        exported.contains(&format!("\"account\":{}", rooms[0]["added"][0])),
        "{exported}"
    );
    assert!(exported.contains("hello"), "{exported}");

    let erasure = ("POST", "/tenants/erasure");
    assert_eq!(
        call(&it, &shop.token, erasure, json!({"confirm": "shop"}), 200).await["begun"],
        2
    );
    assert_eq!(summary(&shop.token).await["rooms"], 0);
    assert_eq!(summary(&bank.token).await["rooms"], 1);
}

#[tim_macros::scenario]
async fn domain_of_a_name_comes_from_the_body_or_else_the_query() {
    let it = Administered::start(1, "[tenants]\nenabled = true\n").await;
    let alice = api(&it, "PUT", "/accounts/name:alice?domain=shop", json!({}), 201).await;
    let plain = json!({"founder": "name:alice", "topic": "plans"});
    let with_domain = json!({"founder": "name:alice", "topic": "plans", "domain": "shop"});
    for (path, body) in [("/rooms?domain=shop", plain), ("/rooms?domain=bank", with_domain)] {
        let created = api(&it, "POST", path, body, 201).await;
        let room = format!("/rooms/{}", created["room"].as_str().unwrap());
        assert_eq!(
            api(&it, "GET", &room, NULL, 200).await["founder"],
            alice["account"]
        );
    }

    // Without a name, the parameter would have no effect.
    api(&it, "GET", "/accounts/name:alice/rooms?domain=shop", NULL, 200).await;
    let refused = api(&it, "GET", "/blocks?domain=shop", NULL, 400).await;
    assert_eq!(refused["field"], "domain");
}

#[tim_macros::scenario]
#[ignore = "slow"]
async fn room_declared_in_two_separated_data_centres_is_one_room() {
    let token = tim_node_admin::new_token("backend", Role::Admin);
    let mut sites = Deployment::prepare(&[1, 1]);
    for site in [EAST, WEST] {
        sites[site].extra = token.lines.replace("[[tokens]]", "[[admin.tokens]]");
    }
    sites.run_all().await;
    let call = async |site: usize, method: &str, path: &str, body: Value| {
        sites[site]
            .admin_call(0, &token.token, (method, path), body)
            .await
    };
    let names = set(&["alice", "bob"]);
    assert_eq!(
        call(EAST, "PUT", "/accounts", batch(&names)).await.1["created"],
        json!(names)
    );
    assert_eq!(
        call(WEST, "PUT", "/accounts", batch(&names)).await.1["unchanged"],
        2
    );

    let (_, problem) = call(EAST, "PUT", "/rooms/name:stage", json!({"audience": "readers"})).await;
    assert!(problem.to_string().contains("several data centres"), "{problem}");

    sites.cut(EAST, WEST);
    for site in [EAST, WEST] {
        let room = json!({"topic": "Order", "members": members(&names)});
        assert_eq!(call(site, "PUT", "/rooms/name:order", room).await.0, 201);
    }
    let change = json!({"label": "late", "members": ["name:alice"]});
    assert_eq!(call(WEST, "PUT", "/rooms/name:order", change).await.0, 200);
    sites.heal(EAST, WEST);
    eventually("the change arrives", async || {
        let (_, room) = call(EAST, "GET", "/rooms/name:order", NULL).await;
        room["label"] == "late" && room["members"] == 1
    })
    .await;
    let (_, listed) = call(EAST, "GET", "/rooms/name:order/members", NULL).await;
    assert_eq!(names_in(&listed, "accounts"), set(&["alice"]));

    assert_eq!(
        call(EAST, "DELETE", "/rooms/name:order?removeMembers=true", NULL)
            .await
            .0,
        204
    );
    let is_deleted = async || call(WEST, "GET", "/rooms/name:order", NULL).await.0 == 404;
    eventually("the deletion arrives", is_deleted).await;
    assert_eq!(call(WEST, "PUT", "/rooms/name:order", json!({})).await.0, 409);
}

#[tim_macros::scenario]
async fn webhooks_and_the_send_hook_carry_the_names() {
    let receiver = Receiver::start().await;
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "a secret of the two").unwrap();
    receiver.says(br#"{"results": [{"action": "allow"}]}"#);
    let url = format!("http://127.0.0.1:{}", receiver.port);
    let webhooks = format!(
        "[accounts]\nids = \"keyed\"\n[send_hook]\nurl = \"{url}/send\"\nsecret_file = {secret:?}\ntimeout_millis = 5000\n\
         [webhooks]\nurl = \"{url}/hook\"\nsecret_file = {secret:?}\ninclude_names = true\n"
    );
    let it = Administered::start_on(cluster, &webhooks).await;
    let names = set(&["alice", "bob"]);
    api(&it, "PUT", "/accounts", batch(&names), 200).await;
    api(
        &it,
        "PUT",
        "/rooms/name:order",
        json!({"members": members(&names)}),
        201,
    )
    .await;
    let message = json!({"id": 1, "room": "name:order", "text": "hello"});
    api(&it, "POST", "/accounts/name:alice/messages", message, 201).await;
    let find = |field: &str, value: &str| receiver.events().into_iter().find(|event| event[field] == value);
    let name = |event: &Value, kind: &str, id: &Value| event[kind][id.as_str().unwrap()].clone();

    receiver
        .until("the message", |_| find("type", "message.sent").is_some())
        .await;
    let sent = find("type", "message.sent").unwrap();
    assert_eq!(name(&sent, "accountNames", &sent["message"]["from"]), "alice");
    assert_eq!(
        name(&sent, "accountNames", &sent["offlineRecipients"][0]["account"]),
        "bob"
    );
    assert_eq!(name(&sent, "roomNames", &sent["message"]["room"]), "order");
    let first_at = |path: &str, list: &str| {
        serde_json::from_slice::<Value>(&receiver.requests(path)[0].body).unwrap()[list][0].take()
    };
    let moderated = first_at("/send", "messages");
    assert_eq!(name(&moderated, "accountNames", &moderated["from"]), "alice");
    assert_eq!(name(&moderated, "roomNames", &moderated["room"]), "order");
    let bot = json!({"name": "helper", "webhookUrl": format!("{url}/bot")});
    let bot = api(&it, "POST", "/bots", bot, 201).await;
    let message = json!({"id": 2, "peer": bot["account"], "text": "help"});
    api(&it, "POST", "/accounts/name:bob/messages", message, 201).await;
    receiver
        .until("the bot's event", |_| !receiver.requests("/bot").is_empty())
        .await;
    let for_bot = first_at("/bot", "events");
    assert_eq!(name(&for_bot, "accountNames", &for_bot["message"]["from"]), "bob");
    // Only the second and the third modify the room.
    for declaration in [
        json!({"revision": 1, "members": ["name:alice"]}),
        json!({"moderators": ["name:alice"]}),
        json!({"slowModeSeconds": 5}),
        json!({"moderators": ["name:alice"], "slowModeSeconds": 5, "extendChanges": {"absent": null}}),
    ] {
        api(&it, "PUT", "/rooms/name:order", declaration, 200).await;
    }
    api(&it, "DELETE", "/rooms/name:order?removeMembers=true", NULL, 204).await;
    let modifications = || -> BTreeSet<String> {
        let events = receiver.events().into_iter();
        let modified = events.filter(|event| event["change"] == "modified");
        modified.map(|event| event["id"].to_string()).collect()
    };
    receiver
        .until("the end", |_| {
            find("change", "cancelled").is_some() && modifications().len() >= 2
        })
        .await;
    assert_eq!(modifications().len(), 2);
    for change in ["created", "joined", "modified", "left", "cancelled"] {
        let event = find("change", change).unwrap();
        assert_eq!(name(&event, "roomNames", &event["room"]), "order", "{change}");
    }
}

#[tim_macros::scenario]
async fn message_for_one_member_counts_only_in_its_total_of_unread_messages() {
    let it = backend::start(1, backend::APP_PROFILE).await;
    api(
        &it,
        "PUT",
        "/accounts",
        batch(&set(&["alice", "bob", "shop", "outsider"])),
        200,
    )
    .await;
    let send =
        async |body: Value, status: u16| api(&it, "POST", "/accounts/name:shop/messages", body, status).await;
    // More than a page of the conversation list.
    let rooms = (1..=101).map(async |number| {
        let room = format!("name:{number}");
        let names = json!({"members": ["name:alice", "name:bob", "name:shop"]});
        api(&it, "PUT", &format!("/rooms/{room}"), names, 201).await;
        send(json!({"id": number, "room": room, "text": "all"}), 201).await;
    });
    futures::stream::iter(rooms)
        .for_each_concurrent(8, |room| room)
        .await;
    send(
        json!({"id": 200, "room": "name:1", "text": "you", "mentions": ["name:alice"]}),
        201,
    )
    .await;
    send(
        json!({"id": 201, "room": "name:1", "peer": "name:alice", "text": "private"}),
        201,
    )
    .await;
    send(
        json!({"id": 202, "room": "name:1", "peer": "name:outsider", "text": "private"}),
        409,
    )
    .await;
    api(
        &it,
        "PATCH",
        "/accounts/name:alice/rooms/name:2/conversation",
        json!({"muted": true}),
        204,
    )
    .await;

    let unread =
        async |name: &str| api(&it, "GET", &format!("/accounts/name:{name}/unread"), NULL, 200).await;
    assert_eq!(
        unread("alice").await,
        json!({"messages": 102, "conversations": 101, "mutedMessages": 1, "mentions": 1})
    );
    assert_eq!(
        unread("bob").await,
        json!({"messages": 102, "conversations": 101, "mutedMessages": 0, "mentions": 0})
    );
    let history = api(&it, "GET", "/rooms/name:1/history", NULL, 200).await;
    assert!(!history.to_string().contains("private"), "{history}");
    let history = api(&it, "GET", "/accounts/name:alice/history/name:shop", NULL, 200).await;
    assert_eq!(history["messages"][0]["text"], "private");
    api(&it, "GET", "/accounts/name:nobody/unread", NULL, 404).await;
}

#[tim_macros::scenario]
async fn export_moves_declarations_to_a_cluster_with_another_storage_key() {
    let tenants = "[tenants]\nenabled = true\n";
    let it = backend::start(1, tenants).await;
    let copy = backend::start(1, tenants).await;
    let names = set(&["alice", "bob"]);
    let room = json!({
        "topic": "Order",
        "members": members(&names),
        "moderators": ["name:alice"],
        "revision": 7,
        "slowModeSeconds": 5,
        "archived": true,
    });
    let declarations = [
        ("/accounts?domain=shop", batch(&names)),
        ("/rooms/name:order?domain=shop", room),
        ("/rooms/name:empty?domain=shop", json!({})),
    ];
    for (path, body) in declarations.clone() {
        it.must("PUT", path, body).await;
    }
    for message in [
        json!({"id": 1, "room": "name:order", "text": "all"}),
        json!({"id": 2, "room": "name:order", "peer": "name:bob", "text": "private"}),
    ] {
        it.must("POST", "/accounts/name:alice/messages?domain=shop", message)
            .await;
    }
    let older = api(&it, "GET", "/tenants/export?domain=shop&version=3", NULL, 400).await;
    assert!(older.to_string().contains("omit the parameter"), "{older}");

    let exported = it.export_tenant("shop").await;
    for _ in 0..2 {
        copy.import_all(&exported).await;
    }
    assert_eq!(
        copy.must("GET", "/tenants/summary?domain=shop", NULL).await["rooms"],
        2
    );
    let listed = copy
        .must("GET", "/rooms/name:order/members?domain=shop", NULL)
        .await;
    assert_eq!(names_in(&listed, "accounts"), names);
    let found = copy.must("GET", "/rooms/name:order?domain=shop", NULL).await;
    assert_eq!(names_in(&found, "managers"), set(&["alice"]));
    let fields = ["revision", "slowModeSeconds", "archived", "closed"].map(|field| &found[field]);
    assert_eq!(json!(fields), json!([7, 5, true, false]));
    let history = copy
        .must("GET", "/rooms/name:order/history?domain=shop", NULL)
        .await;
    assert_eq!(history["messages"][0]["text"], "all");
    let again = copy.export_tenant("shop&version=4").await;
    let private = again.iter().find(|record| record["text"] == "private").unwrap();
    assert_eq!(private["room"], json!({"name": "order", "domain": "shop"}));
    for (path, body) in declarations {
        let repeated = api(&copy, "PUT", path, body, 200).await;
        assert!(
            repeated["result"] == "unchanged" || repeated["unchanged"] == 2,
            "{repeated}"
        );
    }
    let changed = copy
        .must(
            "PUT",
            "/rooms/name:order?domain=shop",
            json!({"members": ["name:bob"]}),
        )
        .await;
    assert_eq!(names_in(&changed, "removed"), set(&["alice"]));

    // No record gives a declared room a founder or a join request, or an account the name of another.
    let [empty, bob] = ["empty", "bob"].map(|name| json!({"name": name, "domain": "shop"}));
    for (record, outcome) in [
        (json!({"type": "room", "room": empty, "founder": bob}), "kept"),
        (
            json!({"type": "member", "room": empty, "account": bob, "role": "applicant"}),
            "refused",
        ),
        (
            json!({"type": "account", "account": bob, "declaredName": "alice"}),
            "refused",
        ),
    ] {
        assert_eq!(
            copy.must("POST", "/import", record).await["outcomes"],
            json!([outcome])
        );
    }
}

#[tim_macros::scenario]
async fn bodies_fit_the_limits_that_their_routes_state() {
    let it = backend::start(1, "body_bytes_max = 1024\n[limits]\nroom_members_max = 20\n").await;
    let names = Vec::from_iter((0..20).map(|number| format!("{number:0256}")));
    let declared = api(&it, "PUT", "/accounts", batch(&names), 200).await;
    assert_eq!(declared["created"].as_array().unwrap().len(), names.len());
    let room = "/rooms/name:full";
    let declared = api(&it, "PUT", room, json!({"members": members(&names)}), 201).await;
    assert_eq!(declared["added"].as_array().unwrap().len(), names.len());

    let message = json!({"id": 1, "room": "name:full", "text": "a".repeat(200_000)});
    let sender = declared["added"][0].as_str().unwrap();
    let path = format!("/accounts/{sender}/messages");
    let (status, sent) = it.call(0, &it.admin, ("POST", &path), message).await;
    assert!(status < 300, "{sent}");

    let too_many = members(names.iter().chain(&names));
    let refused = api(&it, "PUT", room, json!({"members": too_many}), 413).await;
    let remedy = refused["remedy"].as_str().unwrap();
    assert!(remedy.starts_with("raise limits.room_members_max"), "{remedy}");
    let nested = json!({"accounts": {"a": {"photos": vec![0; 300_000]}}});
    api(&it, "PUT", "/accounts", nested, 413).await;
}

#[tim_macros::scenario]
async fn update_may_repeat_a_read_only_field_but_has_no_conditions() {
    let it = Administered::start(1, "").await;
    let bot = it.must("POST", "/bots", json!({"name": "helper"})).await;
    let path = &format!("/accounts/{}/profile", bot["account"].as_str().unwrap());
    let mut profile = it.must("GET", path, NULL).await;
    assert_eq!(profile["bot"], true);
    profile["area"] = json!("North");
    assert_eq!(it.must("PATCH", path, profile.clone()).await, profile);
    let (status, refusal) = it.api("PATCH", path, json!({"bot": false})).await;
    assert_eq!((status, &refusal["field"]), (400, &json!("bot")));

    let bearer = format!("Bearer {}", it.admin);
    let headers = [("Authorization", bearer.as_str()), ("If-Match", "\"1\"")];
    let port = it.cluster.nodes[0].admin_port;
    let answer = http::send(port, "PUT", "/api/v1/accounts/name:zed", &headers, b"{}").await;
    assert_eq!(answer.unwrap().code, 412);
    let (status, missing) = it.api("GET", "/accounts?name=zed", NULL).await;
    assert_eq!(status, 404);
    assert!(
        !missing["remedy"].as_str().unwrap().contains("?name="),
        "{missing}"
    );
}
