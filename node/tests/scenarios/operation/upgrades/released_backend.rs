//! A node on each release's archive `backend-sqlite`. `e2e/fixtures/generator/backend.py` has the scenario.

use super::released_apps::{Facts, prepare_archive};
use super::released_tenants::check_responses;
use crate::support::administered::Administered;
use crate::support::federation::users::token_login;
use crate::support::http;
use crate::support::messenger::request;
use crate::support::provider::text;
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use tim_test_support::fixture;
use tim_wire::extension::op;

const ARCHIVE: &str = "backend-sqlite";
/// A stored response is encrypted with the token of its request.
const TOKEN_FILE: &str = ".tim/chat/keys/administrator.token";
const CONFIG: &str = "[security]\nprofile = 'app'\n[limits]\nstored_bytes_per_account_max = 268435456\n\
    [tenants]\nenabled = true\nlist = [{ domain = 'shop' }]";

#[tim_macros::scenario]
async fn released_packed_history_names_mentions_and_stored_responses_are_served() {
    for release in fixture::releases_with(ARCHIVE).unwrap() {
        let (cluster, facts) = prepare_archive(&release, ARCHIVE, &["d0", "d1"]);
        // One hour after the scenario instead of a day, after which a stored response has expired.
        cluster.nodes[0]
            .clock_step
            .fetch_sub(23 * 3_600, Ordering::Relaxed);
        let token_file = cluster.directory.path().join(TOKEN_FILE);
        let config = format!("first_token_file = {token_file:?}\n{CONFIG}");
        let it = Box::pin(Administered::start_on(cluster, &config)).await;
        check_responses(&it, it.cluster.directory.path()).await;
        check_declarations(&it).await;
        check_repeated_requests(&it, &facts).await;
        check_reminders(&it, &facts).await;

        let path = format!(
            "/rooms/{}/history/{}/attachment",
            facts["ticket_room"], facts["old_file"]
        );
        let (_, file) = it.api("GET", &path, Value::Null).await;
        let download = http::get(it.cluster.port(0), &text(&file, "path")).await;
        assert_eq!(download.unwrap(), (200, "resumed upload".to_owned()));
    }
}

/// Another derivation of an ID would create a second account or room.
#[tim_macros::boxed]
async fn check_declarations(it: &Administered) {
    let members = ["name:user-42", "name:user-43", "name:kim@example.org"];
    for (path, body) in [
        ("/accounts/name:user-42?domain=shop", json!({"nickname": "Ivy"})),
        (
            "/rooms/name:ticket-7?domain=shop",
            json!({"topic": "Ticket 7", "members": members}),
        ),
    ] {
        let (_, response) = it.api("PUT", path, body).await;
        assert_eq!(response["result"], "unchanged", "{response}");
    }
}

/// Sends the release's requests again, byte for byte.
#[tim_macros::boxed]
async fn check_repeated_requests(it: &Administered, facts: &Facts) {
    let token = std::fs::read_to_string(it.cluster.directory.path().join(TOKEN_FILE)).unwrap();
    let bearer = format!("Bearer {}", token.trim());
    let repeat = async |path: &str, key: &str, body: &str| -> Value {
        let headers = [("Authorization", bearer.as_str()), ("Idempotency-Key", key)];
        let port = it.cluster.nodes[0].admin_port;
        let response = http::request_with(port, ("POST", path), &headers, body.as_bytes()).await;
        serde_json::from_slice(&response.unwrap().1).unwrap()
    };
    let bot = repeat(
        "/api/v1/bots",
        "first bot",
        r#"{"name": "helper", "domain": "shop"}"#,
    )
    .await;
    assert_eq!(bot["token"], facts["bot_token"], "{bot}");

    let path = format!("/api/v1/accounts/{}/messages", facts["ivy"]);
    let body = json!({"room": facts["ticket_room"], "text": "sent once"}).to_string();
    let sent = repeat(&path, "first message", &body).await;
    assert_eq!(
        sent["message"]["number"].to_string(),
        facts["keyed_message"],
        "{sent}"
    );
}

/// Judy's oldest mention is in a block, and her newest comes from an edit.
#[tim_macros::boxed]
async fn check_reminders(it: &Administered, facts: &Facts) {
    let path = format!("/accounts/{}/tokens", facts["judy"]);
    let (_, issued) = it.api("POST", &path, Value::Null).await;
    let (mut judy, _) = token_login(it.cluster.port(0), &text(&issued, "token"), "phone").await;
    let list = judy.call(request(op::CONVERSATIONS)).await.conversations.unwrap();
    let direct = list.iter().find(|item| item.peer.is_some()).unwrap();
    let room = list.iter().find(|item| item.room.is_some()).unwrap();
    assert_eq!((direct.marked_unread, room.marked_unread), (Some(true), None));
    let unseen = room.unseen_mentions.iter().flatten();
    assert_eq!(
        Vec::from_iter(unseen.map(|mention| mention.mid.to_string())),
        ["old_mention", "everyone_mention", "added_mention"].map(|name| facts[name].as_str())
    );
    let page = judy.call(request(op::MENTIONS)).await.messages.unwrap();
    let texts = page.into_iter().filter_map(|item| item.message.data_string);
    assert_eq!(Vec::from_iter(texts), ["to Judy", "to everyone", "old mention"]);
    judy.close().await;
}
