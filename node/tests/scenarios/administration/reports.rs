//! Reports from the client to the admin API. The reference model checks who may report what, and that no one
//! else notices.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::messenger::{request, with_peer};
use crate::support::person::Person;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, http, raw, sqlite};
use serde_json::{Value, json};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tim_wire::extension::{TimRequest, op};

fn report(peer: &str, mid: Option<i64>, reason: &str) -> TimRequest {
    TimRequest {
        mid,
        reason: Some(reason.to_owned()),
        comment: Some("please look".to_owned()),
        disclosed_text: Some("made up".to_owned()),
        ..with_peer(op::REPORT, peer)
    }
}

async fn assert_refused(person: &mut Person, request: TimRequest, cause: &str) {
    let error = format!("{:?}", person.try_call(request).await.error);
    assert!(error.contains(cause), "{error}");
}

#[tim_macros::scenario]
async fn report_reaches_the_webhook_and_an_administrator_who_resolves_it() {
    let receiver = Receiver::start().await;
    let cluster = TestCluster::prepare(1, &["d0", "d1"]);
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "only the two of us know").unwrap();
    let more = format!(
        "[reports]\nper_account_per_day = 1\nretention_days = 2\n[webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\n\
         secret_file = {secret:?}\ninclude_content = true\nevents = [\"report.created\"]",
        receiver.port
    );
    let it = Administered::with_lists(cluster, &more).await;
    let mut alice = it.cluster.person(0, "alice").await;
    let mut bob = it.cluster.person(0, "bob").await;
    alice.befriend(&mut bob).await;
    let mid = bob.says(&alice.id, &"€".repeat(6_000)).await;
    assert_refused(&mut alice, report(&bob.id, Some(mid), "rude"), "valid: spam").await;
    let wordy = TimRequest {
        comment: Some("a".repeat(2_001)),
        ..report(&bob.id, None, "spam")
    };
    assert_refused(&mut alice, wordy, "request.comment").await;
    alice.call(report(&bob.id, Some(mid), "spam")).await;
    assert_refused(
        &mut alice,
        report(&bob.id, None, "spam"),
        "reports.per_account_per_day",
    )
    .await;

    receiver.until("the report", |it| !it.events().is_empty()).await;
    let event = receiver.events().remove(0);
    let id = event["report"]["id"].as_str().unwrap();
    let expected = json!({
        "id": id, "kind": "message", "reporter": alice.id, "account": bob.id, "room": null, "mid": mid, "reason": "spam",
    });
    assert_eq!(
        (&event["type"], &event["report"]),
        (&json!("report.created"), &expected)
    );

    let path = format!("/reports/{id}");
    assert_eq!(it.call(0, &it.read, ("GET", &path), Value::Null).await.0, 403);
    let (_, found) = it.call(0, &it.operate, ("GET", &path), Value::Null).await;
    let message = &found["message"];
    assert_eq!(message["text"], "€".repeat(5_461));
    assert!(message["verified"] == true && message["truncated"] == true);
    let time = |name: &str| found[name].as_i64().unwrap();
    assert_eq!(
        time("expiresAtUnixMillis") - time("createdAtUnixMillis"),
        2 * 86_400_000
    );

    let path = format!("{path}/resolution");
    let decision = json!({"outcome": "actioned"});
    let (_, resolved) = it.call(0, &it.operate, ("PUT", &path), decision).await;
    assert_eq!(resolved["resolution"]["by"], "operate");
    for (state, expected) in [("open", json!([])), ("resolved", json!([resolved]))] {
        let (_, page) = it
            .api("GET", &format!("/reports?state={state}"), Value::Null)
            .await;
        assert_eq!(page["reports"], expected);
    }
    assert!(it.cluster.log(0).contains("resolve_report"));
    assert!(
        it.cluster
            .metrics(0)
            .await
            .contains("tim_report_event=\"actioned\"")
    );
    pages_have_each_report_once_oldest_first(&it, &bob.id).await;
    erasure_deletes_open_and_resolved_reports(&it).await;
}

async fn erasure_deletes_open_and_resolved_reports(it: &Administered) {
    let data = it.cluster.directory.path().join("data");
    let stored = || sqlite::sum(&data, "SELECT COUNT(*) FROM tim_report");
    it.erase_tenant("bank").await;
    assert_eq!(stored(), 5);
    it.erase_tenant(raw::DOMAIN).await;
    assert_eq!(stored(), 0);
}

async fn pages_have_each_report_once_oldest_first(it: &Administered, accused: &str) {
    let mut reporters = Vec::new();
    for name in ["carol", "dave", "erin", "frank"] {
        let mut person = it.cluster.person(0, name).await;
        it.cluster.advance(Duration::from_millis(5)).await;
        person.call(report(accused, None, "other")).await;
        reporters.push(person.id);
    }
    let mut next = Some(String::new());
    for expected in reporters.chunks(2) {
        let (_, page) = it
            .api("GET", &format!("/reports?limit=2{}", next.unwrap()), Value::Null)
            .await;
        let found = page["reports"].as_array().unwrap().iter();
        assert_eq!(
            Vec::from_iter(found.map(|one| one["reporter"].as_str().unwrap())),
            expected
        );
        next = page["next"].as_str().map(|after| format!("&after={after}"));
    }
    assert_eq!(next, None);
}

/// Starts a node with attachments, and the friends Alice and Bob.
async fn start(attachments: &str, more: &str) -> (Administered, Person, Person) {
    let cluster = TestCluster::prepare(1, &["d0", "d1"]).with_attachments(attachments);
    let it = Administered::with_lists(cluster, more).await;
    let mut alice = it.cluster.person(0, "alice").await;
    let mut bob = it.cluster.person(0, "bob").await;
    alice.befriend(&mut bob).await;
    (it, alice, bob)
}

async fn open_reports(it: &Administered) -> Vec<Value> {
    let page = it.must("GET", "/reports", Value::Null).await;
    page["reports"].as_array().unwrap().clone()
}

fn path_of(report: &Value, rest: &str) -> String {
    format!("/reports/{}{rest}", report["id"].as_str().unwrap())
}

#[tim_macros::scenario]
async fn report_keeps_the_seen_text_and_the_name_until_it_is_resolved() {
    let (it, mut alice, mut bob) = start("", "").await;
    let account = format!("/accounts/{}", bob.id);
    it.must("PATCH", &format!("{account}/profile"), json!({"nickname": "Bob"}))
        .await;
    let unchanged = bob.says(&alice.id, "hello").await;
    let edited = bob.says(&alice.id, "rude words").await;
    let revoked = bob.says(&alice.id, "rude words").await;
    let path = format!("{account}/history/{}/{edited}", alice.id);
    it.must("PUT", &path, json!({"text": "kind words"})).await;
    it.must(
        "DELETE",
        &format!("{account}/history/{}/{revoked}", alice.id),
        Value::Null,
    )
    .await;
    for mid in [unchanged, edited, revoked] {
        let seen_text = Some("rude words".to_owned());
        alice
            .call(TimRequest {
                seen_text,
                ..report(&bob.id, Some(mid), "harassment")
            })
            .await;
        it.cluster.advance(Duration::from_millis(5)).await;
    }
    it.must("DELETE", &account, Value::Null).await;
    it.await_deletions(0).await;

    let reports = open_reports(&it).await;
    let shown = reports.iter().map(|report| {
        assert!(
            report["accountName"] == "Bob" && report["accountDeleted"] == true,
            "{report}"
        );
        let message = &report["message"];
        let is_edited = message["editedAtUnixMillis"].is_number();
        json!([
            message["text"],
            message["seenText"],
            is_edited,
            message["deletedBeforeReport"]
        ])
    });
    let expected = [
        json!(["hello", null, false, false]),
        json!(["kind words", "rude words", true, false]),
        json!([null, "rude words", false, true]),
    ];
    assert_eq!(Vec::from_iter(shown), expected);
    it.must(
        "PUT",
        &path_of(&reports[0], "/resolution"),
        json!({"outcome": "actioned"}),
    )
    .await;
    assert_eq!(it.api("GET", &path_of(&reports[0], ""), Value::Null).await.0, 404);
}

/// Sends a file whose content is the JSON number 1234, and returns its message's `mid`.
async fn send_file(it: &Administered, from: &str, to: &str) -> i64 {
    let file = json!({"peer": to, "name": "proof", "size": 4});
    let upload = it
        .must("POST", &format!("/accounts/{from}/attachments"), file)
        .await;
    let stored = http::request(
        it.cluster.port(0),
        "PUT",
        upload["path"].as_str().unwrap(),
        b"1234",
    )
    .await;
    assert_eq!(stored.unwrap().0, 201);
    let message = json!({"id": 77, "peer": to, "attachment": upload["id"]});
    let sent = it
        .must("POST", &format!("/accounts/{from}/messages"), message)
        .await;
    sent["message"]["number"]
        .to_string()
        .trim_matches('"')
        .parse()
        .unwrap()
}

#[tim_macros::scenario]
async fn reported_file_outlasts_retention_and_goes_when_its_report_is_resolved_or_expires() {
    let attachments =
        "file_bytes_max = 4\nquota_bytes = 8\nsweep_interval_seconds = 1\npending_seconds = 300";
    let more = "[reports]\nretention_days = 1\n[storage.retention]\nentries_per_conversation_max = 3\n\
                interval_seconds = 1\nclock_grace_seconds = 0\n";
    let (it, mut alice, mut bob) = start(attachments, more).await;
    let skip = |seconds: i64| it.cluster.nodes[0].clock_step.store(seconds, Ordering::Relaxed);
    let mid = send_file(&it, &bob.id, &alice.id).await;
    // A repeat makes no copy, and the last report exceeds the reporter's space for copies.
    for reason in ["spam", "spam", "illegal", "other"] {
        alice.call(report(&bob.id, Some(mid), reason)).await;
        it.cluster.advance(Duration::from_millis(5)).await;
    }
    it.cluster.until_files(3).await;
    for (person, used) in [(&mut alice, 0), (&mut bob, 4)] {
        let limits = person.call(request(op::INFO)).await.limits.unwrap();
        assert_eq!(limits.attachment_used_bytes, used);
    }
    let reports = open_reports(&it).await;
    let get = async |index: usize, rest: &str| {
        it.call(
            0,
            &it.operate,
            ("GET", &path_of(&reports[index], rest)),
            Value::Null,
        )
        .await
    };
    for (index, is_kept) in [(0, true), (2, false)] {
        let (_, state) = get(index, "/message").await;
        assert!(
            state["exists"] == true && state["file"]["kept"] == is_kept,
            "{state}"
        );
        assert_eq!(get(index, "/file").await, (200, json!(1234)));
    }

    for text in ["one", "two", "three", "four"] {
        bob.say(&alice.id, text).await;
        bob.skip_to_text(text).await;
    }
    skip(3_600);
    it.cluster.until_files(2).await;
    assert_eq!(get(0, "/message").await.1["exists"], false);
    assert_eq!(get(0, "/file").await, (200, json!(1234)));
    assert_eq!(get(2, "/file").await.0, 404);

    it.must(
        "PUT",
        &path_of(&reports[0], "/resolution"),
        json!({"outcome": "actioned"}),
    )
    .await;
    it.cluster.until_files(1).await;
    assert_eq!(get(1, "/file").await, (200, json!(1234)));
    skip(86_401);
    it.cluster.until_files(0).await;
}

#[tim_macros::scenario]
async fn banned_account_loses_only_its_recent_messages_in_several_steps() {
    let (it, mut alice, mut bob) = start("", "").await;
    let old = bob.says(&alice.id, "old").await;
    it.cluster.nodes[0].clock_step.store(7_200, Ordering::Relaxed);
    let account = format!("/accounts/{}", bob.id);
    for id in 1..=105 {
        let spam = json!({"id": 9_000 + id, "peer": alice.id, "text": "buy now"});
        it.must("POST", &format!("{account}/messages"), spam).await;
    }
    it.must("PUT", &format!("{account}/block"), json!({"seconds": 60}))
        .await;

    let path = format!("{account}/message-erasure");
    for invalid in [
        json!({"seconds": 604_801}),
        json!({"seconds": 1, "after": "0.0.0"}),
    ] {
        assert_eq!(it.api("POST", &path, invalid).await.0, 400);
    }
    let first = it.must("POST", &path, json!({"seconds": 3_600})).await;
    assert!(first["erased"] == 100 && first["next"].is_string(), "{first}");
    let last = it
        .must("POST", &path, json!({"seconds": 3_600, "after": first["next"]}))
        .await;
    assert_eq!(last, json!({"erased": 5, "next": null}));
    assert_eq!(alice.history_with(&bob.id).await, [old]);
}

#[tim_macros::scenario]
async fn first_decision_stands_until_it_is_replaced_on_purpose() {
    let it = Administered::start(2, "").await;
    let mut alice = it.cluster.person(0, "alice").await;
    let bob = it.register("bob").await;
    alice.call(report(&bob, None, "spam")).await;
    let (_, page) = it.api("GET", "/reports", Value::Null).await;
    let path = path_of(&page["reports"][0], "/resolution");
    let decide =
        async |node: usize, token: &str, body: Value| it.call(node, token, ("PUT", &path), body).await;

    let (one, other) = tokio::join!(
        decide(0, &it.operate, json!({"outcome": "actioned", "note": "first"})),
        decide(1, &it.admin, json!({"outcome": "dismissed", "note": "first"})),
    );
    let mut responses = [one, other];
    responses.sort_by_key(|(status, _)| *status);
    let [(accepted, resolved), (refused, problem)] = responses;
    assert_eq!((accepted, refused), (200, 409), "{resolved} {problem}");
    assert_eq!(problem["code"], "TIM-A155");
    let by = resolved["resolution"]["by"].as_str().unwrap();
    let detail = problem["detail"].as_str().unwrap();
    assert!(detail.contains(&format!("{by} has already")), "{detail}");

    let outcome = &resolved["resolution"]["outcome"];
    let mut change = json!({"outcome": outcome, "note": "second"});
    assert_eq!(decide(1, &it.admin, change.clone()).await.0, 409);
    for note in [json!("first"), Value::Null] {
        let repeat = json!({"outcome": outcome, "note": note});
        assert_eq!(decide(1, &it.admin, repeat).await, (200, resolved.clone()));
    }
    change["replace"] = json!(true);
    assert_eq!(decide(1, &it.admin, change).await.0, 200);
    let (_, page) = it.api("GET", "/reports?state=resolved", Value::Null).await;
    assert_eq!(page["reports"][0]["resolution"]["note"], "second");
}
