//! Reports from the client to the admin API. The reference model checks who may report what, and that no one else notices.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::messenger::with_peer;
use crate::support::person::Person;
use crate::support::receiver::Receiver;
use crate::support::{TestCluster, raw, sqlite};
use serde_json::{Value, json};
use tim_wire::complete::{TimRequest, op};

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
    let (receiver, cluster) = (Receiver::start().await, TestCluster::prepare(1, &["d0", "d1"]));
    let secret = cluster.directory.path().join("webhook.secret");
    std::fs::write(&secret, "only the two of us know").unwrap();
    let more = format!(
        "[reports]\nper_account_per_day = 1\nretention_days = 2\n[webhooks]\nurl = \"http://127.0.0.1:{}/hook\"\n\
         secret_file = {secret:?}\ninclude_content = true\nevents = [\"report.created\"]",
        receiver.port
    );
    let it = Administered::with_lists(cluster, &more).await;
    let (mut alice, mut bob) = (
        it.cluster.person(0, "alice").await,
        it.cluster.person(0, "bob").await,
    );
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

    let (path, decision) = (format!("{path}/resolution"), json!({"outcome": "actioned"}));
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
        it.cluster.advance(std::time::Duration::from_millis(5)).await;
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

#[tim_macros::scenario]
async fn report_needs_feature_level_4() {
    let cluster = TestCluster::start_with(1, &["d0"], "[upgrade]\nhold_feature_level = 3\n").await;
    let (mut alice, bob) = (cluster.person(0, "alice").await, cluster.register(0, "bob").await);
    assert_refused(&mut alice, report(&bob, None, "spam"), "level 4").await;
}
