//! Lists during a split, an export's round trip, and what an erasure leaves. The reference model covers the
//! lists' contents.

#![allow(clippy::unwrap_used, reason = "tests")]

mod tables;
mod views;

use crate::support::administered::{Administered, make_token};
use crate::support::datacenters::{Deployment, EAST, WEST};
use crate::support::lists::TENANTS;
use crate::support::raw::{self, DOMAIN};
use crate::support::repartition::{self, await_control_group, split_request, until_phase};
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use crate::support::{TestCluster, eventually, operator, sqlite};
use serde_json::{Value, json};
use tim_core::conversation::EntryKind;
use tim_proto::control::v1::{RepartitionPhase, StartRepartitionRequest, UpdateRepartitionRequest};
use tim_wire::IdScheme;

const START_MS: i64 = 1_600_000_000_000;

fn id(name: &str) -> String {
    IdScheme::default().account_id(name, DOMAIN)
}

fn named(name: &str) -> Value {
    json!({"name": name, "domain": DOMAIN})
}

fn erasure() -> Value {
    json!({"domain": DOMAIN, "confirm": DOMAIN})
}

fn number(cluster: &TestCluster, query: &str) -> usize {
    sqlite::sum(&cluster.directory.path().join("data"), query)
}

/// Returns the number of stored messages, and of rooms or events with a [`long_topic`].
fn content(cluster: &TestCluster) -> [usize; 2] {
    let [direct, in_room] = [EntryKind::Message, EntryKind::RoomMessage].map(EntryKind::to_code);
    let sealed = "SELECT sealed FROM tim_room UNION ALL SELECT sealed FROM tim_event UNION ALL SELECT sealed FROM tim_replica";
    [
        number(
            cluster,
            &format!("SELECT COUNT(*) FROM tim_message WHERE kind IN ({direct}, {in_room})"),
        ),
        number(
            cluster,
            &format!("SELECT COUNT(*) FROM ({sealed}) WHERE LENGTH(sealed) > 3000"),
        ),
    ]
}

fn long_topic() -> String {
    "x".repeat(3_000)
}

async fn start(databases: &[&str]) -> Administered {
    let cluster = TestCluster::prepare(1, databases).with_attachments("sweep_interval_seconds = 1");
    Box::pin(Administered::with_lists(cluster, "")).await
}

/// Imports records, each file with the same content. Accounts and rooms must exist before an upload.
async fn import(it: &Administered, records: &[Value]) {
    let (messages, others): (Vec<Value>, Vec<Value>) = records
        .iter()
        .cloned()
        .partition(|record| record["type"] == "message");
    it.import_all(&others).await;
    for record in messages.iter().filter(|record| record["file"].is_object()) {
        let body = format!("{record}\n12345");
        it.cluster
            .admin_send(0, &it.admin, ("POST", "/import/files?size=5"), body.as_bytes())
            .await;
    }
    it.import_all(&messages).await;
}

/// Fills the tenant, and gives another one a message. Returns the room's ID.
async fn populate(it: &Administered) -> String {
    for name in ["alice", "bob", "barred", "gone"] {
        it.register(name).await;
    }
    it.must("POST", "/bots", named("bot")).await;
    let room = named("lobby");
    let outsider = json!({"name": "outsider", "domain": "bank"});
    let direct = |number: i64, from: &str, to: &str| json!({"type": "message", "id": number, "from": id(from), "to": id(to), "sentAt": START_MS + number, "text": from});
    let records = [
        json!({"type": "account", "account": outsider}),
        json!({"type": "message", "id": 1, "from": outsider, "to": outsider, "sentAt": START_MS, "text": "foreign"}),
        json!({"type": "friendship", "account": id("alice"), "peer": id("bob")}),
        json!({"type": "friendship", "account": id("barred"), "peer": id("bob"), "state": "requested"}),
        json!({"type": "block", "account": id("alice"), "peer": id("barred")}),
        json!({"type": "room", "room": room, "founder": id("alice"), "topic": long_topic(), "archived": true, "private": false}),
        json!({"type": "member", "room": room, "account": id("bob"), "role": "manager"}),
        json!({"type": "member", "room": room, "account": id("barred"), "role": "banned"}),
        json!({"type": "message", "id": 1, "from": id("gone"), "room": room, "sentAt": START_MS, "file": {"path": "a.txt"}}),
        json!({"type": "message", "id": 2, "from": id("bot"), "room": room, "sentAt": START_MS + 9, "text": "re", "replyTo": 1}),
        direct(1, "alice", "bob"),
        direct(1, "alice", "alice"),
        direct(1, "gone", "bob"),
        direct(2, "bob", "gone"),
    ];
    import(it, &records).await;
    let of = |name: &str, rest: &str| format!("/accounts/{}{rest}", id(name));
    for (method, path, body) in [
        (
            "PUT",
            of("alice", &format!("/history/{}/1", id("bob"))),
            json!({"text": "edited"}),
        ),
        (
            "PUT",
            of("bob", &format!("/history/{}/1/reaction", id("alice"))),
            json!({"text": "+"}),
        ),
        ("PATCH", of("alice", "/profile"), json!({"nickname": "Alice"})),
        ("PUT", of("barred", "/block"), json!({"seconds": 86_400})),
        ("DELETE", of("gone", "?messages=keep"), Value::Null),
    ] {
        it.must(method, &path, body).await;
    }
    it.await_deletions(0).await;
    let found = it
        .must("GET", &format!("/rooms?name=lobby&domain={DOMAIN}"), Value::Null)
        .await;
    assert_eq!(found["rooms"][0]["closed"], true, "{found}");
    found["rooms"][0]["room"].as_str().unwrap().to_owned()
}

#[tim_macros::scenario]
async fn export_restores_a_tenant_with_its_logins_in_another_cluster() {
    let old = start(&["d0", "d1"]).await;
    let new = start(&["d0"]).await;
    let room = Box::pin(populate(&old)).await;
    let path = format!("/tenants/export?domain={DOMAIN}");
    assert_eq!(
        old.call(0, &old.operate, ("GET", &path), Value::Null).await.0,
        403
    );
    let cleared = format!("/accounts/{0}/conversations/{0}", id("alice"));
    old.must("PATCH", &cleared, json!({"clearedNumber": 1})).await;
    let records = old.export_tenant(DOMAIN).await;
    let mut texts = Vec::from_iter(records.iter().filter_map(|record| record["text"].as_str()));
    texts.sort_unstable();
    assert_eq!(texts, ["bob", "edited", "gone", "re"]);
    assert!(
        !json!(records).to_string().contains("barred"),
        "it has a login name"
    );
    Box::pin(import(&new, &records)).await;

    for (name, password, is_valid) in [
        ("alice", "secret", true),
        ("bob", "wrong", false),
        ("barred", "secret", false),
    ] {
        assert_eq!(
            new.cluster.try_login(0, &raw::auth(name, password)).await.is_ok(),
            is_valid,
            "{name}"
        );
    }
    let alice = id("alice");
    let bob = id("bob");
    for path in [
        format!("/accounts?domain={DOMAIN}"),
        "/bots".to_owned(),
        format!("/rooms/{room}"),
        format!("/rooms/{room}/banned"),
        format!("/accounts/{alice}/roster"),
        format!("/accounts/{alice}/blocked-accounts"),
        format!("/accounts/{bob}/history/{}", id("gone")),
        format!("/rooms/{room}/history?after=1"),
        format!("/tenants/export/file?room={room}&number=1"),
    ] {
        let mut expected = old.must("GET", &path, Value::Null).await;
        // An export names a creator only if it is a user.
        for list in ["accounts", "bots"] {
            let items = expected.get_mut(list).and_then(Value::as_array_mut);
            for item in items.into_iter().flatten().filter_map(Value::as_object_mut) {
                item.remove("createdBy");
            }
        }
        assert_eq!(new.must("GET", &path, Value::Null).await, expected, "{path}");
    }
    let history = new
        .must("GET", &format!("/accounts/{alice}/history/{bob}"), Value::Null)
        .await;
    assert_eq!(history["messages"][0]["reactions"][&bob], "+", "{history}");
    for (field, value) in [
        ("idRule", "other".to_owned()),
        ("nameDigest", "A".repeat(43) + "="),
    ] {
        let mut record = records[1].clone();
        record[field] = json!(value);
        assert_eq!(
            new.must("POST", "/import", record).await["outcomes"][0],
            "refused",
            "{field}"
        );
    }
}

#[tim_macros::scenario]
async fn export_continues_within_an_account_and_a_conversation() {
    let it = start(&["d0"]).await;
    let mut records = Vec::new();
    for name in ["a", "b", "c"] {
        records.push(json!({"type": "account", "account": named(name)}));
    }
    for (number, to) in (1..=5).zip(["b", "b", "b", "b", "c"]) {
        records.push(json!({"type": "message", "id": number, "from": id("a"), "to": id(to), "sentAt": START_MS + number, "text": "x".repeat(530_000)}));
    }
    it.import_all(&records).await;
    let exported = it.export_tenant(DOMAIN).await;
    let mut numbers = Vec::from_iter(
        exported
            .iter()
            .filter_map(|record| Some(record["sentAt"].as_i64()? - START_MS)),
    );
    numbers.sort_unstable();
    assert_eq!(
        (numbers, exported.len()),
        (vec![1, 2, 3, 4, 5], records.len() + 1)
    );
}

#[tim_macros::scenario]
async fn erasure_waits_for_a_rewind_and_leaves_only_other_tenants() {
    let it = start(&["d0", "d1"]).await;
    Box::pin(populate(&it)).await;
    let other = it.export_tenant("bank").await;
    for body in [
        json!({"domain": DOMAIN, "confirm": "bank"}),
        json!({"confirm": ""}),
    ] {
        assert_eq!(it.api("POST", "/tenants/erasure", body).await.0, 400);
    }
    Snapshot::take(&it.cluster.directory.path().join("data/d1.db"))
        .await
        .promote()
        .await;
    let epoch = await_scanned(&it.cluster, 0).await;
    assert_eq!(
        it.api("POST", "/tenants/erasure", erasure()).await.1["code"],
        "TIM-S175"
    );
    assert_eq!(
        it.must("POST", "/import?mode=validate", Value::Null).await["rewindUnconfirmed"],
        true
    );
    assert_eq!(it.whole_list("accounts", Some(DOMAIN)).await.len(), 3);
    assert_eq!(
        (content(&it.cluster), it.cluster.attachment_files().len()),
        ([7, 1], 1)
    );

    acknowledge(&it.cluster, epoch).await;
    it.erase_tenant(DOMAIN).await;
    assert_eq!(content(&it.cluster), [1, 0]);
    assert_eq!(number(&it.cluster, "SELECT COUNT(*) FROM tim_annotation"), 0);
    it.cluster.until_files(0).await;
    assert_eq!(it.export_tenant("bank").await, other);
    assert!(
        it.cluster
            .log(0)
            .lines()
            .any(|line| line.contains("erase_tenant") && line.contains(DOMAIN))
    );
}

#[tim_macros::scenario]
async fn erasure_reaches_the_other_data_center() {
    let mut all = Deployment::prepare(&[1, 1]);
    let (token, lines) = make_token("admin", "admin");
    for site in [EAST, WEST] {
        all[site].extra = lines.replace("[[tokens]]", "[[admin.tokens]]") + TENANTS;
    }
    all.run_all().await;
    let call = async |site: usize, method: &str, path: &str, body: Value| {
        all[site].admin_call(0, &token, (method, path), body).await.1
    };
    let alice = all[EAST].register(0, "alice").await;
    let room = call(
        EAST,
        "POST",
        "/rooms",
        json!({"founder": alice, "topic": long_topic(), "private": false}),
    )
    .await;
    call(
        EAST,
        "POST",
        &format!("/accounts/{alice}/messages"),
        json!({"id": 1, "room": room["room"], "text": "hi"}),
    )
    .await;
    let summary = async |site: usize| {
        call(
            site,
            "GET",
            &format!("/tenants/summary?domain={DOMAIN}"),
            Value::Null,
        )
        .await
    };
    eventually("the west lists the room", async || {
        summary(WEST).await["rooms"] == 1 && content(&all[WEST])[0] == 1
    })
    .await;
    assert_eq!(
        call(WEST, "POST", "/tenants/erasure", erasure()).await,
        json!({"begun": 1})
    );
    let empty = json!({"accounts": 0, "bots": 0, "rooms": 0, "deletions": 0, "invitationCodes": 0, "rewindUnconfirmed": false, "exportVersion": 4, "exportVersionMax": 4});
    eventually("both have erased the tenant", async || {
        summary(EAST).await == empty && summary(WEST).await == empty
    })
    .await;
    all.in_sync().await;
    assert_eq!([EAST, WEST].map(|site| content(&all[site])), [[0, 0]; 2]);
}

#[tim_macros::scenario]
async fn lists_have_each_row_once_in_every_phase_of_a_split() {
    let layout = "[partitioning]\nlayout = [{ from = 0, database = \"d0\" }]\n";
    let it = Box::pin(Administered::with_lists(
        TestCluster::prepare(1, &["d0", "d1"]),
        layout,
    ))
    .await;
    let mut names = Vec::<String>::new();
    let mut grow_and_list = async || {
        for _ in 0..4 {
            let name = format!("{:02}", names.len());
            let account = json!({"type": "account", "account": named(&name), "profile": {"name": name}});
            it.import_all(&[
                account,
                json!({"type": "room", "room": named(&name), "founder": id(&name), "topic": name}),
            ])
            .await;
            names.push(name);
        }
        for (list, field) in [("accounts", "displayName"), ("rooms", "topic")] {
            let rows = it.whole_list(list, Some(DOMAIN)).await;
            let mut found = Vec::from_iter(rows.iter().map(|row| row[field].as_str().unwrap()));
            found.sort_unstable();
            assert_eq!(found, names, "{list}");
        }
    };
    grow_and_list().await;
    let first = it.must("GET", "/accounts?limit=1", Value::Null).await;
    await_control_group(&it.cluster).await;
    let mut control = operator::connect(&it.cluster, 0).await;
    let split = StartRepartitionRequest {
        manual_cutover: true,
        ..split_request("split", 1 << 19, 10_000)
    };
    assert_eq!(repartition::start(&mut control, split).await, None);
    grow_and_list().await;
    until_phase(&mut control, "split", RepartitionPhase::ReadyToCutOver).await;
    grow_and_list().await;
    let approval = UpdateRepartitionRequest {
        operation_id: "split".to_owned(),
        approved: true,
        ..Default::default()
    };
    control.update_repartition(approval).await.unwrap();
    grow_and_list().await;
    until_phase(&mut control, "split", RepartitionPhase::Succeeded).await;
    grow_and_list().await;

    // A cursor from before the split continues at the same row.
    let all = it.whole_list("accounts", None).await;
    let place = all.iter().position(|row| *row == first["accounts"][0]).unwrap();
    let rest = it
        .must(
            "GET",
            &format!("/accounts?after={}", first["next"].as_str().unwrap()),
            Value::Null,
        )
        .await;
    assert_eq!(rest["accounts"], json!(all[place + 1..]));
}
