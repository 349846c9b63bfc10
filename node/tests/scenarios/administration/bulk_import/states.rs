//! Deactivated and deleted accounts, archived rooms and reactions.

use super::rules::{is_refused, message, with_accounts};
use super::{id, import, room};
use crate::support::raw::{self, DOMAIN};
use serde_json::{Value, json};

fn account(name: &str, field: &str, value: bool) -> Value {
    json!({"type": "account", "account": {"name": name, "domain": DOMAIN}, field: value})
}

#[tim_macros::scenario]
async fn deactivated_account_is_blocked_until_its_source_activates_it() {
    let it = with_accounts("").await;
    let logs_in = async |name: &str| it.cluster.try_login(0, &raw::auth(name, "secret")).await.is_ok();
    let mut online = it.cluster.person_with_id(0, "a", &id("a")).await;
    let mut records = [
        account("a", "deactivated", true),
        account("b", "deleted", true),
        account("new", "deactivated", true),
    ];
    records[2]["passwordHash"] = json!(bcrypt::hash("secret", 4).unwrap());
    assert_eq!(
        import(&it, "apply", &records).await,
        ["updated", "updated", "created"]
    );
    assert_eq!(
        import(&it, "compare", &records).await,
        ["unchanged", "kept", "unchanged"]
    );
    online.logged_out().await;
    assert!(!logs_in("a").await && !logs_in("b").await && !logs_in("new").await);

    it.api(
        "PUT",
        &format!("/accounts/{}/block", id("c")),
        json!({"seconds": 900}),
    )
    .await;
    let active = ["new", "c"].map(|name| account(name, "deactivated", false));
    assert_eq!(import(&it, "apply", &active).await, ["updated", "unchanged"]);
    assert!(logs_in("new").await && !logs_in("c").await);
}

#[tim_macros::scenario]
async fn deleted_sender_keeps_its_messages_and_reactions_follow_their_source() {
    let it = with_accounts("").await;
    let reacted = |number: i64, in_room: bool, text: &str| {
        let mut record = message(number, "gone", in_room);
        record["reactions"] = json!([{"account": id("a"), "text": text}, {"account": id("c"), "text": text}]);
        record
    };
    let founding = json!({"type": "room", "room": room(), "founder": id("a"), "private": false});
    let records = [
        account("gone", "deleted", true),
        founding,
        reacted(1, true, "1"),
        reacted(2, true, "1"),
    ];
    assert_eq!(import(&it, "apply", &records).await, ["created"; 4]);
    assert_eq!(import(&it, "compare", &records).await, ["unchanged"; 4]);
    let again = json!({"name": "gone", "domain": DOMAIN, "password": "secret"});
    assert_eq!(it.api("POST", "/accounts", again).await.0, 409);
    is_refused(&it, "", reacted(1, false, "1"), "neither `from` nor `to`").await;

    let history = format!("/rooms/{}/history", room());
    let own = format!("/accounts/{}{history}/1/reaction", id("a"));
    for (method, path, body) in [
        ("PUT", own, json!({"text": "here"})),
        ("DELETE", format!("{history}/2"), Value::Null),
    ] {
        let (status, response) = it.api(method, &path, body).await;
        assert!(status < 300, "{path}: {response}");
    }
    let changed = [reacted(1, true, "2"), reacted(2, true, "2")];
    assert_eq!(import(&it, "apply", &changed).await, ["updated", "unchanged"]);
    let (_, page) = it.api("GET", &history, Value::Null).await;
    assert_eq!(page["messages"][0]["from"], id("gone"), "{page}");
    assert_eq!(
        page["messages"][0]["reactions"],
        json!({id("a"): "here", id("c"): "2"})
    );
}
