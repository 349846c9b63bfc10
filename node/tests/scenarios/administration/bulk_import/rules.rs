//! The import beside retention, hidden history, edits, deletions, tenants and bots.

use super::{START_MS, id, import, room, send};
use crate::support::administered::Administered;
use crate::support::person::{DIRECT_HISTORY, history};
use crate::support::raw::DOMAIN;
use crate::support::rewind::{Snapshot, acknowledge, await_scanned};
use crate::support::{TestCluster, eventually};
use serde_json::{Value, json};

pub(super) async fn with_accounts(more: &str) -> Administered {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]).steady(), more).await;
    let hash = bcrypt::hash("secret", 4).unwrap();
    let account =
        |name| json!({"type": "account", "account": {"name": name, "domain": DOMAIN}, "passwordHash": hash});
    let friends = json!({"type": "friendship", "account": id("a"), "peer": id("b")});
    let records = [friends, account("a"), account("b"), account("c")];
    assert_eq!(import(&it, "apply", &records).await, ["created"; 4]);
    it
}

/// A message to b, or to the room.
pub(super) fn message(number: i64, from: &str, in_room: bool) -> Value {
    let (field, to) = if in_room {
        ("room", room())
    } else {
        ("to", id("b"))
    };
    json!({"type": "message", "id": number, "from": id(from), field: to, "sentAt": START_MS + 1_000 * number, "text": number.to_string()})
}

/// Returns the result of a batch.
async fn result(it: &Administered, query: &str, records: &[Value]) -> Value {
    let body: String = records.iter().map(|record| format!("{record}\n")).collect();
    send(it, 0, &format!("/import?{query}"), &body).await
}

pub(super) async fn is_refused(it: &Administered, query: &str, record: Value, cause: &str) {
    let result = result(it, query, &[record]).await;
    let reason = result["notes"][0]["reason"].as_str().unwrap_or_default();
    assert!(
        result["outcomes"][0] == "refused" && reason.contains(cause),
        "{result}"
    );
}

#[tim_macros::scenario]
async fn old_history_displaces_no_newer_message() {
    let it =
        with_accounts("[storage.retention]\nentries_per_conversation_max = 3\ninterval_seconds = 1").await;
    let records = [4, 3, 2, 1].map(|number| message(number, "a", false));
    assert_eq!(import(&it, "apply", &records).await, ["created"; 4]);
    let mut a = it.cluster.person_with_id(0, "a", &id("a")).await;
    a.says(&id("b"), "today").await;
    for query in ["mode=validate", "mode=apply", "late=append"] {
        is_refused(&it, query, message(5, "a", false), "retention").await;
    }
    eventually("the two oldest have expired", async || {
        import(&it, "apply", &records).await == ["unchanged", "unchanged", "skipped", "skipped"]
    })
    .await;
    let found = a.pull(&history(DIRECT_HISTORY, &id("b"), 0, 10)).await;
    assert_eq!(
        Vec::from_iter(found.into_iter().filter_map(|one| one.data_string)),
        ["today", "4", "3"]
    );
}

#[tim_macros::scenario]
async fn refused_message_keeps_its_place_and_content_is_compared() {
    let it = with_accounts("").await;
    let ghost = json!({"name": "ghost", "domain": DOMAIN});
    let mut records = Vec::from([1, 2, 3].map(|number| message(number, "a", true)));
    records[1]["from"] = ghost.clone();
    records.push(json!({"type": "room", "room": room(), "founder": id("a"), "private": false}));
    let first = result(&it, "mode=apply", &records).await;
    assert_eq!(
        [&first["holding"], &first["waiting"]],
        [&json!([2]), &json!([3])],
        "{first}"
    );
    is_refused(&it, "mode=apply", records[1].clone(), "\"ghost\"").await;
    is_refused(&it, "held=true", records[2].clone(), "waits").await;
    records[3] = json!({"type": "account", "account": ghost});
    assert_eq!(
        import(&it, "apply", &records).await,
        ["unchanged", "created", "created", "created"]
    );

    let path = format!("/accounts/{}/rooms/{}/history/1", id("a"), room());
    let (status, edited) = it.api("PUT", &path, json!({"text": "edited here"})).await;
    assert!(status < 300, "{edited}");
    records[2]["text"] = json!("other");
    assert_eq!(
        import(&it, "compare", &records[..3]).await,
        ["unchanged", "unchanged", "updated"]
    );
    is_refused(&it, "mode=apply", records[2].clone(), "content").await;

    let lookup = json!({
        "accounts": [ghost, "?"],
        "messages": [{"conversation": room(), "id": "2"}, {"conversation": room(), "id": "9"}],
        "gaps": [{"conversation": room(), "after": 1, "until": 99}],
    });
    let expected = json!({"accounts": [id("ghost"), ""], "rooms": [], "messages": [2, 0], "gaps": [[2, 3]], "usage": []});
    assert_eq!(it.api("POST", "/import/lookup", lookup).await.1, expected);

    let path = format!("/rooms/{}/settings", room());
    let (status, changed) = it.api("PATCH", &path, json!({"historyHidden": true})).await;
    assert!(status < 300, "{changed}");
    is_refused(&it, "late=append", message(4, "a", true), "hides its history").await;
}

#[tim_macros::scenario]
async fn deleted_account_leaves_the_others_their_messages_and_its_room() {
    let it = with_accounts("").await;
    let (_, bot) = it.api("POST", "/bots", json!({"name": "helper"})).await;
    let path = format!("/accounts/{}?messages=keep", id("b"));
    assert_eq!(it.api("DELETE", &path, Value::Null).await.0, 202);
    let mut records = [
        message(1, "a", false),
        message(1, "a", true),
        json!({"type": "room", "room": room(), "founder": id("b"), "private": false}),
        json!({"type": "member", "room": room(), "account": bot["account"], "role": "manager"}),
        json!({"type": "member", "room": room(), "account": id("c")}),
    ];
    records[1]["from"] = bot["account"].clone();
    assert_eq!(import(&it, "apply", &records).await[..4], ["created"; 4]);
    assert_eq!(import(&it, "compare", &records).await, ["unchanged"; 5]);
    assert_eq!(
        it.get(0, &format!("/rooms/{}", room())).await.1["founder"],
        id("c")
    );
    let (_, found) = it
        .api("GET", &format!("/rooms/{}/history", room()), Value::Null)
        .await;
    assert_eq!(found["messages"][0]["bot"], true, "{found}");
    let mut a = it.cluster.person_with_id(0, "a", &id("a")).await;
    assert_eq!(a.history_with(&id("b")).await, [1]);
}

#[tim_macros::scenario]
async fn accounts_that_would_not_work_are_reported() {
    let tenant = format!("{{ domain = {DOMAIN:?}, quotas = {{ stored_bytes_per_account_max = 1048576 }} }}");
    let it = with_accounts(&format!(
        "[tenants]\nenabled = true\nlisted_only = true\nlist = [{tenant}]"
    ))
    .await;
    let mistyped = json!({"type": "account", "account": {"name": "x", "domain": "shpo"}});
    is_refused(&it, "mode=validate", mistyped, "shpo").await;
    let kim = |nickname| json!({"type": "account", "account": id("kim"), "profile": {"nickname": nickname}});
    assert_eq!(
        import(&it, "validate", &["one", "other"].map(kim)).await,
        ["created", "refused"]
    );

    let idle = [json!({"type": "account", "account": id("idle")})];
    assert_eq!(
        result(&it, "mode=apply", &idle).await["withoutDomain"],
        json!([1])
    );
    assert_eq!(
        import(&it, &format!("apply&fallbackDomain={DOMAIN}"), &idle).await,
        ["updated"]
    );
    assert_eq!(result(&it, "mode=apply", &idle).await["withoutDomain"], json!([]));

    let mut large = message(1, "idle", false);
    large["text"] = json!("x".repeat(10_000));
    let found = result(&it, "mode=validate", &[large]).await;
    let storage = &found["storage"][0];
    assert!(
        storage["limit"] == 1 << 20 && storage["newBytes"].as_u64() > Some(10_000),
        "{found}"
    );
}

#[tim_macros::scenario]
async fn file_is_not_replaced_while_a_rewind_is_unconfirmed() {
    let it = Administered::start_on(TestCluster::prepare(1, &["d0"]).steady().with_attachments(""), "").await;
    import(&it, "apply", &[json!({"type": "account", "account": id("b")})]).await;
    let mut record = message(1, "b", false);
    record["file"] = json!({"path": "a.txt"});
    let body = format!("{record}\nfirst");
    let upload = async || send(&it, 0, "/import/files?size=5", &body).await["outcomes"][0].clone();
    assert_eq!(upload().await, "created");
    let file = it.cluster.directory.path().join("data/d0.db");
    Snapshot::take(&file).await.promote().await;
    let epoch = await_scanned(&it.cluster, 0).await;
    assert_eq!(upload().await, "refused");
    acknowledge(&it.cluster, epoch).await;
    assert_eq!(upload().await, "created");
}
