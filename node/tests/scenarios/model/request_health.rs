//! The status agrees with the clients: it names the requests that keep failing, for each table and external
//! service.

mod postgres;
mod services;
mod tables;

use crate::support::messenger::{request, with_peer};
use crate::support::raw::{self, Raw, auth};
use crate::support::{TestCluster, http, sqlite};
use serde_json::{Value, json};
use std::time::Duration;
use tim_wire::extension::op;
use tim_wire::{Command, Encoding};
use tokio::time::{Instant, timeout};

/// Clients repeat their requests at this interval, and give up after it.
const INTERVAL: Duration = Duration::from_secs(3);
/// The operator polls every 10 s, and its conditions must follow within 30 s.
const LIMIT: Duration = Duration::from_secs(20);

/// Returns the node's report of failing requests, or an empty text.
fn failing(status: &Value) -> &str {
    let mut causes = status["causes"].as_array().unwrap().iter();
    causes
        .find(|cause| cause["code"] == "TIM-N262")
        .map_or("", |cause| {
            assert_eq!(cause["blocksReadiness"], false);
            cause["message"].as_str().unwrap()
        })
}

/// Repeats a request until the report `fits`, and returns the report.
async fn repeat_until(
    cluster: &TestCluster,
    what: &str,
    fits: impl Fn(&str) -> bool,
    mut request: impl AsyncFnMut(),
) -> String {
    let began = Instant::now();
    loop {
        let next = Instant::now() + INTERVAL;
        let _ = timeout(INTERVAL, Box::pin(request())).await;
        cluster
            .advance(next.saturating_duration_since(Instant::now()))
            .await;
        let status = cluster.status(0).await;
        assert!(began.elapsed() <= LIMIT, "{what}: {}", status["causes"]);
        if fits(failing(&status)) {
            return failing(&status).to_owned();
        }
    }
}

async fn until_reported(cluster: &TestCluster, text: &str, request: impl AsyncFnMut()) -> String {
    repeat_until(cluster, text, |report| report.contains(text), request).await
}

async fn until_cleared(cluster: &TestCluster) {
    repeat_until(cluster, "recovery", str::is_empty, async || ()).await;
}

/// Makes every statement on a table of `d0` fail, or work again.
fn set_hidden(cluster: &TestCluster, table: &str, is_hidden: bool) {
    let (from, to) = if is_hidden {
        ("", "hidden_")
    } else {
        ("hidden_", "")
    };
    let file = cluster.directory.path().join("data/d0.db");
    sqlite::query(&file, &format!("ALTER TABLE {from}{table} RENAME TO {to}{table}"));
}

#[tim_macros::scenario]
async fn rare_failures_on_one_database_are_named_while_the_other_works() {
    let cluster = TestCluster::start_for_many_devices(1, &["d0", "d1"]).await;
    let log_in = async |name: &str| cluster.try_login(0, &auth(name, "secret")).await.is_ok();
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    for name in names {
        cluster.register(0, name).await;
    }
    set_hidden(&cluster, "tim_account", true);
    for pause in [15, 2] {
        let logins = futures::future::join_all(names.map(log_in)).await;
        assert!(logins.contains(&true) && logins.contains(&false));
        assert!(log_in(names[logins.iter().position(|works| *works).unwrap()]).await);
        cluster.advance(Duration::from_secs(pause)).await;
    }
    let status = cluster.status(0).await;
    assert!(
        failing(&status).starts_with("TIM-N262 login requests keep failing: TIM-S116 database d0"),
        "{status}"
    );
    assert!(status["ready"] == true && !failing(&status).contains("d1"));
    let metrics = cluster.metrics(0).await;
    let gauge = metrics
        .lines()
        .find(|line| line.starts_with("tim_request_failing{"))
        .unwrap();
    assert!(gauge.contains(r#"tim_request_kind="login""#) && gauge.contains(r#"tim_database_name="d0""#));

    set_hidden(&cluster, "tim_account", false);
    for name in names {
        assert!(log_in(name).await);
    }
    cluster.advance(Duration::from_secs(5)).await;
    assert_eq!(failing(&cluster.status(0).await), "");
    assert!(!cluster.metrics(0).await.contains("tim_request_kind="));
}

#[tim_macros::scenario]
async fn mistakes_of_clients_never_change_the_status() {
    let mut cluster = TestCluster::prepare(1, &["d0"]).with_attachments("");
    cluster.run_all().await;
    let port = cluster.port(0);
    let bob = cluster.register(0, "bob").await;
    cluster.register(0, "alice").await;
    let mut alice = Raw::online(port, "alice", None, Encoding::Json).await;
    for _ in 0..6 {
        for name in ["bob", "unknown"] {
            assert!(cluster.try_login(0, &auth(name, "wrong")).await.is_err());
        }
        for command in [Command::Register, Command::Token] {
            assert!(
                !raw::post(port, command, Encoding::Json, &auth("bob", "wrong"))
                    .await
                    .ok
            );
        }
        for request in [
            request("unknown"),
            request(op::HISTORY),
            with_peer(op::DOWNLOAD, &bob),
        ] {
            assert!(alice.try_call(request).await.error.is_some());
        }
        alice.say(&bob, "to a non-friend").await;
        assert!(!alice.ack(Command::Message).await.ok);
        assert_eq!(
            http::request(port, "POST", "/sign-on/finish", b"{")
                .await
                .unwrap()
                .0,
            400
        );
        cluster.advance(INTERVAL).await;
        assert_eq!(cluster.status(0).await["causes"], json!([]));
    }
}
