//! Rosters, rooms and history through the admin APIs. A call on behalf of an account has the same notices,
//! permissions and order as its client's request.

#![allow(clippy::unwrap_used, clippy::panic, reason = "tests")]
#![allow(
    clippy::too_many_lines,
    reason = "each test follows one room through its life"
)]

use crate::support::administered::{Administered, FORM, JSON};
use crate::support::raw::Raw;
use serde_json::{Value, json};
use tim_wire::Command;
use tim_wire::structs::business;

/// Three accounts, each with a client on its own node.
struct People {
    it: Administered,
    ids: [String; 3],
    clients: [Raw; 3],
}

impl People {
    async fn online(more: &str) -> Self {
        let it = Administered::start(3, more).await;
        let names = ["alice", "bob", "carol"];
        let mut ids = Vec::new();
        for name in names {
            ids.push(it.register(name).await);
        }
        let mut clients = Vec::new();
        for (node, name) in names.into_iter().enumerate() {
            clients.push(it.cluster.login(node, name).await);
        }
        let (Ok(ids), Ok(clients)) = (ids.try_into(), clients.try_into()) else {
            panic!("three of each");
        };
        Self { it, ids, clients }
    }

    async fn does(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        // Texts, new members of private rooms and new leaders need the admin role.
        let needs_admin =
            path.contains("text=") || (method == "PUT" && path.contains("/members/")) || method == "PATCH";
        let token = if needs_admin {
            &self.it.admin
        } else {
            &self.it.operate
        };
        self.it.call(1, token, (method, path), body).await
    }

    async fn done(&self, method: &str, path: &str) {
        let (code, told) = self.does(method, path, Value::Null).await;
        assert_eq!(code, 204, "{method} {path}: {told}");
    }

    async fn sees(&self, path: &str, field: &str) -> Value {
        let (code, told) = self.it.get(2, path).await;
        assert_eq!(code, 200, "{path}: {told}");
        told[field].clone()
    }
}

#[tim_macros::scenario]
async fn roster_changes_notify_as_client_requests_do() {
    let mut people = People::online("").await;
    let [alice, bob, _] = people.ids.clone();
    people
        .done("PUT", &format!("/accounts/{alice}/roster/{bob}?text=hello"))
        .await;
    let asked = people.clients[1].notice(business::ADD_ROSTER).await;
    assert_eq!(
        (asked.from_node(), asked.data_string.as_deref()),
        (Some(alice.as_str()), Some("hello"))
    );
    people
        .done("PUT", &format!("/accounts/{bob}/roster/{alice}"))
        .await;
    assert_eq!(
        people.clients[0].notice(business::FRIEND).await.from_node(),
        Some(bob.as_str())
    );
    people.clients[1].notice(business::FRIEND).await;
    for (one, other) in [(&alice, &bob), (&bob, &alice)] {
        let roster = people.sees(&format!("/accounts/{one}/roster"), "accounts").await;
        assert_eq!(roster, json!([other]));
    }
    let again = format!("/accounts/{alice}/roster/{bob}");
    let (code, problem) = people.does("PUT", &again, Value::Null).await;
    assert_eq!((code, &problem["code"]), (409, &json!("TIM-A121")), "{problem}");

    people.clients[0].say(&bob, "between us").await;
    // As in upstream tim, a request to an existing friend repeats the notice.
    let told = people.clients[1].notice(business::FRIEND).await;
    assert_eq!(told.from_node(), Some(alice.as_str()));
    let said = people.clients[1].message().await;
    assert_eq!(said.data_string.as_deref(), Some("between us"));
    let path = format!("/accounts/{alice}/history/{bob}");
    let (code, problem) = people.does("GET", &path, Value::Null).await;
    assert_eq!((code, &problem["code"]), (403, &json!("TIM-A103")));
    let (code, history) = people.it.api("GET", &path, Value::Null).await;
    let newest = &history["messages"][0];
    assert_eq!(
        (code, &newest["text"], &newest["from"]),
        (200, &json!("between us"), &json!(alice))
    );
    assert!(people.it.cluster.log(0).contains("read_history"));
    let misspelt = format!("/accounts/{alice}/history/{alice}x");
    let asked = people.it.api("GET", &misspelt, Value::Null);
    assert_eq!(asked.await.0, 404);

    people
        .done("PUT", &format!("/accounts/{bob}/blocked-accounts/{alice}"))
        .await;
    let blocked = format!("/accounts/{bob}/blocked-accounts");
    assert_eq!(people.sees(&blocked, "accounts").await, json!([alice]));
    let (code, problem) = people.does("PUT", &again, Value::Null).await;
    assert_eq!((code, &problem["code"]), (409, &json!("TIM-A121")));
    people
        .done("DELETE", &format!("/accounts/{bob}/blocked-accounts/{alice}"))
        .await;
    assert_eq!(people.sees(&blocked, "accounts").await, json!([]));
}

#[tim_macros::scenario]
async fn rooms_are_created_joined_transferred_and_deleted() {
    let mut people = People::online("").await;
    let [alice, bob, carol] = people.ids.clone();
    let founding = json!({"founder": alice, "topic": "plans"});
    let (code, made) = people.does("POST", "/rooms", founding).await;
    assert_eq!(code, 201, "{made}");
    let room = made["room"].as_str().unwrap().to_owned();
    let path = format!("/rooms/{room}");

    people
        .done("PUT", &format!("/accounts/{bob}/rooms/{room}?text=me"))
        .await;
    let applied = people.clients[0].notice(business::ADD_ROOM).await;
    assert_eq!(applied.data_string.as_deref(), Some("me"));
    people.done("DELETE", &format!("{path}/applications/{bob}")).await;
    people.clients[1].notice(business::REFUSE_ROOM).await;
    people.done("PUT", &format!("/accounts/{bob}/rooms/{room}")).await;
    people.clients[0].notice(business::ADD_ROOM).await;
    people.done("PUT", &format!("{path}/members/{bob}")).await;
    people.clients[1].notice(business::PASS_ROOM).await;
    people.done("PUT", &format!("{path}/members/{carol}")).await;
    let pulled = people.clients[2].notice(business::PULL_ROOM).await;
    assert_eq!(pulled.from_node(), Some(alice.as_str()), "in the founder's name");
    let mut everybody = [alice.clone(), bob.clone(), carol.clone()];
    everybody.sort();
    assert_eq!(
        people.sees(&format!("{path}/members"), "accounts").await,
        json!(everybody)
    );
    let first = people.sees(&format!("{path}/members?limit=1"), "next").await;
    let rest = format!("{path}/members?cursor={}", first.as_str().unwrap());
    let others = Vec::from_iter(everybody.iter().filter(|member| first != **member));
    assert_eq!(
        (people.sees(&rest, "accounts").await, others.len()),
        (json!(others), 2)
    );
    let rooms_of = format!("/accounts/{bob}/rooms");
    assert_eq!(people.sees(&rooms_of, "rooms").await, json!([room]));

    // Only a founder may name managers.
    let by_bob = json!({"by": bob, "managers": [carol]});
    let (code, problem) = people.does("PATCH", &path, by_bob).await;
    assert_eq!((code, &problem["code"]), (409, &json!("TIM-A121")));
    let over = json!({"founder": bob, "topic": "other plans"});
    let (code, told) = people.does("PATCH", &path, over).await;
    assert_eq!(code, 204, "{told}");
    let (_, shown) = people.it.get(0, &path).await;
    assert_eq!(
        (
            &shown["founder"],
            &shown["managers"],
            &shown["topic"],
            &shown["members"]
        ),
        (&json!(bob), &json!([alice]), &json!("other plans"), &json!(3))
    );
    assert_eq!(shown["membersMax"], json!(100_000));

    people.done("DELETE", &format!("{path}/members/{carol}")).await;
    let kicked = people.clients[2].notice(business::KICK_ROOM).await;
    assert_eq!(
        kicked.from_node(),
        Some(bob.as_str()),
        "in the new founder's name"
    );
    people.done("PUT", &format!("{path}/banned/{carol}")).await;
    assert_eq!(
        people.sees(&format!("{path}/banned"), "accounts").await,
        json!([carol])
    );
    for _ in 0..2 {
        people.done("DELETE", &format!("{path}/banned/{carol}")).await;
    }
    assert_eq!(
        people.sees(&format!("{path}/banned"), "accounts").await,
        json!([])
    );
    let mute = format!("{path}/muted/{alice}");
    for (seconds, expected) in [(3_600, json!(alice)), (0, Value::Null)] {
        assert_eq!(
            people.does("PUT", &mute, json!({"seconds": seconds})).await.0,
            204
        );
        let mutes = people.sees(&format!("{path}/members?mutes=true"), "mutes").await;
        assert!(mutes[0]["account"] == expected && mutes[1].is_null(), "{mutes}");
    }
    people
        .done("PUT", &format!("/accounts/{alice}/blocked-rooms/{room}"))
        .await;
    let blocked = format!("/accounts/{alice}/blocked-rooms");
    assert_eq!(people.sees(&blocked, "rooms").await, json!([room]));
    people.done("DELETE", &path).await;
    let (code, problem) = people.does("GET", &path, Value::Null).await;
    assert_eq!((code, &problem["code"]), (404, &json!("TIM-A120")));
}

#[tim_macros::scenario]
async fn ban_is_not_lifted_while_older_nodes_may_run() {
    let it = Administered::start(1, "[upgrade]\nhold_feature_level = 7").await;
    let [alice, bob] = [it.register("alice").await, it.register("bob").await];
    let founding = json!({"founder": alice, "topic": "plans"});
    let (_, made) = it.api("POST", "/rooms", founding).await;
    let ban = format!("/rooms/{}/banned/{bob}", made["room"].as_str().unwrap());
    assert_eq!(it.api("PUT", &ban, Value::Null).await.0, 204);
    let (_, refusal) = it.api("DELETE", &ban, Value::Null).await;
    assert!(refusal.to_string().contains("feature level 8"), "{refusal}");
}

#[tim_macros::scenario]
async fn calls_have_the_permissions_of_the_account() {
    let people = People::online("").await;
    let [alice, bob, carol] = people.ids.clone();
    let founding = json!({"founder": alice, "topic": "open", "private": false});
    let (_, made) = people.does("POST", "/rooms", founding).await;
    let path = format!("/rooms/{}", made["room"].as_str().unwrap());
    for (method, path, code, cause) in [
        ("DELETE", format!("{path}/members/{bob}"), 409, "TIM-A121"),
        ("PUT", format!("{path}/banned/{carol}?by={bob}"), 409, "TIM-A121"),
        ("PUT", format!("{path}/members/{alice}"), 409, "TIM-A121"),
        ("PUT", format!("{path}/members/nobody"), 404, "TIM-A105"),
        ("PUT", "/rooms/nowhere/members/nobody".to_owned(), 400, "TIM-A104"),
        ("DELETE", format!("{path}/applications/{bob}"), 409, "TIM-A121"),
    ] {
        let (answered, problem) = people.does(method, &path, Value::Null).await;
        assert_eq!(
            (answered, &problem["code"]),
            (code, &json!(cause)),
            "{method} {path}: {problem}"
        );
    }
    let (code, _) = people
        .it
        .call(
            0,
            &people.it.read,
            ("POST", "/rooms"),
            json!({"founder": alice, "topic": "x"}),
        )
        .await;
    assert_eq!(code, 403);
    for (body, field) in [
        (json!({"founder": alice}), "topic"),
        (json!({"founder": "", "topic": "x"}), "founder"),
    ] {
        let (code, problem) = people.does("POST", "/rooms", body).await;
        assert_eq!((code, &problem["field"]), (400, &json!(field)));
    }
}

#[tim_macros::scenario]
async fn tim_2_0_api_manages_rooms_and_rosters() {
    let mut people = People::online("tim_2_0_api = true").await;
    let [alice, bob, carol] = people.ids.clone();
    let it = &people.it;
    let call = async |path: &str, body: Value| it.post(path, JSON, &body.to_string()).await.1;
    let made = call("/timNewRoom", json!({"node": alice, "topic": "plans"})).await;
    let room = made["n"].as_str().unwrap().to_owned();
    let form = format!("unode={alice}&gnode={room}&roombean=%7B%22topic%22%3A%22more%22%7D");
    let (_, changed) = it.post("/timModifyRoomInfo", FORM, &form).await;
    assert_eq!(changed, json!({"ok": true, "timType": 0}));
    let joined = call("/timAddRoom", json!({"fromnode": bob, "room": room, "msg": "me"})).await;
    assert_eq!(joined["ok"], json!(true), "{joined}");
    people.clients[0].notice(business::ADD_ROOM).await;
    let in_room = |from: &String, to: &String| json!({"fromnode": from, "room": room, "tonode": to});
    assert_eq!(
        call("/timRejectRoom", in_room(&alice, &bob)).await["ok"],
        json!(true)
    );
    people.clients[1].notice(business::REFUSE_ROOM).await;
    assert_eq!(
        call("/timPullInRoom", in_room(&alice, &bob)).await["ok"],
        json!(true)
    );
    people.clients[1].notice(business::PULL_ROOM).await;
    let refused = call("/timPullInRoom", in_room(&alice, &bob)).await;
    assert_eq!(
        refused["error"]["code"],
        json!(4101),
        "the code that a client gets: {refused}"
    );
    let refused = call("/timKickRoom", in_room(&bob, &alice)).await;
    assert_eq!(refused["error"]["code"], json!(4105));
    assert_eq!(
        call("/timKickRoom", in_room(&alice, &bob)).await["ok"],
        json!(true)
    );
    people.clients[1].notice(business::KICK_ROOM).await;
    assert_eq!(
        call("/timBlockRoomMember", in_room(&alice, &bob)).await["ok"],
        json!(true)
    );
    let banned = call(
        "/timBlockRoomMemberlist",
        json!({"fromnode": alice, "room": room}),
    )
    .await;
    assert_eq!(banned, json!({"nodelist": [bob]}));
    assert_eq!(
        call("/timPullInRoom", in_room(&alice, &carol)).await["ok"],
        json!(true)
    );
    let own = |from: &String| json!({"fromnode": from, "room": room});
    assert_eq!(call("/timLeaveRoom", own(&carol)).await["ok"], json!(true));
    assert_eq!(call("/timBlockRoom", own(&carol)).await["ok"], json!(true));
    let blocked = call("/timBlockRoomList", json!({"fromnode": carol})).await;
    assert_eq!(blocked, json!({"nodelist": [room]}));
    assert_eq!(call("/timCancelRoom", own(&alice)).await["ok"], json!(true));
    let made = call("/timNewRoom", json!({"node": alice, "topic": "all", "gtype": 2})).await;
    let joined = call("/timAddRoom", json!({"fromnode": bob, "room": made["n"]})).await;
    assert_eq!(joined["ok"], json!(true), "{made} {joined}");
    people.clients[1].notice(business::PASS_ROOM).await;

    let pair = |from: &String, to: &String| json!({"fromnode": from, "tonode": to, "msg": "hi"});
    assert_eq!(call("/timAddroster", pair(&alice, &bob)).await["ok"], json!(true));
    people.clients[1].notice(business::ADD_ROSTER).await;
    call("/timAddroster", pair(&bob, &alice)).await;
    people.clients[0].notice(business::FRIEND).await;
    assert_eq!(call("/timRmroster", pair(&alice, &bob)).await["ok"], json!(true));
    let refused = call("/timRmroster", pair(&alice, &bob)).await;
    assert_eq!(refused["error"]["code"], json!(4104));
    assert_eq!(
        call("/timBlockroster", pair(&alice, &bob)).await["ok"],
        json!(true)
    );
    let blocked = call("/timBlockRosterList", json!({"fromnode": alice})).await;
    assert_eq!(blocked, json!({"nodelist": [bob]}));
    // Failed calls send no ack to the account's client.
    assert!(people.clients[1].waiting_ack(Command::Business).is_none());
}
