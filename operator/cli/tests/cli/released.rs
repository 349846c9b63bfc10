//! `tim up` on a data directory that a released version has written. `e2e/fixtures/generator` has the
//! scenarios.

#![allow(clippy::unwrap_used, reason = "tests")]

mod encryption;
mod extracted;
mod level_3;
mod messenger;
mod several_clusters;
mod tenants;

use crate::common::{Place, WAIT_TIMEOUT, await_that, ensure_node_program};
use extracted::{Extracted, outer_and_inner};
use serde_json::json;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::{Arc, Mutex};
use tim_client::wire::TimMessage;
use tim_client::{Client, ConnectError, Credentials, Event, Events, Options};
use tim_test_support::fixture;

/// Serves a webhook endpoint that appends the requests to `received`, and returns its URL.
async fn serve_webhook(received: Arc<Mutex<String>>) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let record = move |body: String| async move { received.lock().unwrap().push_str(&body) };
    tokio::spawn(async move { axum::serve(listener, axum::Router::new().fallback(record)).await });
    url
}

/// Writes the fixture's manifest, with a webhook endpoint that accepts events and the longest lifetimes.
fn write_manifest(place: &Place, webhook: &str) {
    let secret = place.folder.path().join("webhook.secret");
    std::fs::write(&secret, "a secret for this test only").unwrap();
    let database = |name: &str| json!({"name": name, "dsnSecretRef": {"name": name, "key": "dsn"}});
    let manifest = json!({
        "apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster", "metadata": {"name": "chat"},
        "spec": {
            "replicas": 1,
            "databases": [database("d0"), database("d1")],
            "partitioning": {"layout": [{"from": 0, "database": "d0"}]},
            "drain": {"timeoutSeconds": 10},
            "config": {"inline": {
                "accounts": {"device_credential_seconds": 3650 * 86_400},
                "mailboxes": {"entry_days": 3650, "idle_days": 3650},
                "sessions": {"per_account_max": 10},
                "webhooks": {"url": webhook, "secret_file": secret, "include_content": true},
            }},
        },
    });
    std::fs::write(place.file(), manifest.to_string()).unwrap();
}

async fn log_in(url: &str, name: &str) -> Result<(Client, Events), ConnectError> {
    let credentials = Credentials::password(name, "fixture-password", "example.org");
    Client::connect(Options::new(url.parse().unwrap(), credentials)).await
}

fn texts(messages: &[TimMessage]) -> Vec<String> {
    messages
        .iter()
        .filter_map(|message| message.data_string.clone())
        .collect()
}

async fn check_chat(url: &str, facts: &HashMap<String, String>) {
    let (bob, mut events) = log_in(url, "bob").await.unwrap();
    bob.request_offline().await.unwrap();
    let mut backlog = BTreeSet::new();
    loop {
        match events.next().await.unwrap() {
            Event::OfflineEnd => break,
            event => backlog.extend(texts(event.messages())),
        }
    }
    assert_eq!(Vec::from_iter(backlog), ["maintenance tonight", "undelivered"]);
    let history = bob.history(&facts["alice"], None, 50).await.unwrap();
    assert_eq!(texts(&history), ["undelivered", "hello alice", "hello bob"]);
    let history = bob.room_history(&facts["room"], None, 50).await.unwrap();
    assert_eq!(texts(&history), ["hello room"]);
    bob.request_profiles(&[&facts["alice"]]).await.unwrap();
    while !format!("{:?}", events.next().await.unwrap()).contains("Alice in Wonderland") {}
    assert_eq!(
        bob.send_text(&facts["alice"], "upgraded").await.unwrap().mid,
        Some(12)
    );
    bob.close().await;
    for refused in ["mallory", "erin"] {
        let login = log_in(url, refused).await;
        assert!(matches!(login, Err(ConnectError::LoginRefused(_))), "{refused}");
    }
}

fn restore(fixture: &Extracted) {
    fixture.lose_cluster();
    let key = "--storage-key-file lost/chat/keys/storage.key";
    fixture.run(&format!("backup verify backup {key}"));
    fixture.run(&format!("restore backup chat.yaml {key}"));
    // Device files belong to the clients, so a backup has none.
    let devices = "chat/chat-accounts.d";
    std::fs::rename(
        fixture.path("lost").join(devices),
        fixture.path(".tim").join(devices),
    )
    .unwrap();
}

/// Starts the main scenario's cluster, or its restored backup, and checks its content.
fn serve_and_check(release: &Path, is_restored: bool) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let extracted = Extracted::new(release, "sqlite");
    let Extracted { place, facts, .. } = &extracted;
    let received = Arc::<Mutex<String>>::default();
    write_manifest(place, &runtime.block_on(serve_webhook(Arc::clone(&received))));
    if is_restored {
        restore(&extracted);
    }
    let port = tim_test_support::free_port().unwrap().to_string();
    let _up = place.start(&["up", "chat.yaml", "--port", &port]);
    if is_restored {
        extracted.accept_restore();
        extracted.run("takeover chat --yes");
    }
    let node = &place.await_healthy(1)["nodes"][0];
    let url = node["clientUrl"].as_str().unwrap();
    let chat = async { tokio::time::timeout(WAIT_TIMEOUT, check_chat(url, facts)).await };
    runtime.block_on(Box::pin(chat)).unwrap();
    if fixture::level(release) >= 2 {
        runtime.block_on(Box::pin(messenger::check(url, facts)));
        encryption::check_stored_devices(&extracted);
        encryption::check_recovery(&extracted);
    }
    if fixture::level(release) >= 3 {
        runtime.block_on(Box::pin(level_3::check(url, facts)));
        level_3::check_bot(node["adminUrl"].as_str().unwrap(), facts);
        level_3::check_private_contacts(&extracted, url);
    }
    await_that("the outbox is delivered", || {
        let received = received.lock().unwrap();
        ["hello bob", "hello room", "room.changed", "undelivered"]
            .iter()
            .all(|text| received.contains(text))
    });
}

#[test]
#[ignore = "starts processes"]
fn released_data_directory_starts_and_serves_its_content() {
    ensure_node_program();
    for release in fixture::releases_from(1).unwrap() {
        serve_and_check(&release, false);
    }
}

/// Every backup is verified and restored. Only the oldest and the newest are also served.
#[test]
#[ignore = "starts processes"]
fn released_backup_restores_and_serves_its_content() {
    ensure_node_program();
    let (outer, inner) = outer_and_inner(fixture::releases_from(3).unwrap());
    for release in outer {
        serve_and_check(&release, true);
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for release in inner {
        let extracted = Extracted::new(&release, "sqlite");
        write_manifest(&extracted.place, &runtime.block_on(serve_webhook(Arc::default())));
        restore(&extracted);
    }
}

#[test]
#[ignore = "starts processes"]
fn full_backups_of_the_other_releases_serve_their_content() {
    ensure_node_program();
    let (_, inner) = outer_and_inner(fixture::releases_from(3).unwrap());
    for release in inner {
        serve_and_check(&release, true);
    }
}

#[test]
#[ignore = "starts processes"]
fn stored_move_resumes_and_rolls_back() {
    ensure_node_program();
    resume_and_roll_back(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../e2e/fixtures/level-2"));
    for release in fixture::releases_from(3).unwrap() {
        resume_and_roll_back(&release);
    }
}

/// The node was killed while it copied at one row per second.
#[test]
#[ignore = "starts processes"]
fn released_split_resumes_its_copy_and_completes() {
    ensure_node_program();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for release in fixture::releases_with("split-copying").unwrap() {
        let extracted = Extracted::new(&release, "split-copying");
        let Extracted { place, facts, .. } = &extracted;
        write_manifest(place, &runtime.block_on(serve_webhook(Arc::default())));
        extracted.run("up chat.yaml --detach --timeout=10m");
        extracted.run("repartition throttle chat --rows-per-second 0");
        await_that("the upper range is in d1", || {
            let status = place.run(&["status", "chat", "-o", "json"]).stdout;
            let status: serde_json::Value = serde_json::from_slice(&status).unwrap_or_default();
            status["partitions"][1]["database"] == "d1"
        });
        let status = place.await_healthy(1);
        let url = status["nodes"][0]["clientUrl"].as_str().unwrap();
        let chat = async { tokio::time::timeout(WAIT_TIMEOUT, check_chat(url, facts)).await };
        runtime.block_on(Box::pin(chat)).unwrap();
    }
}

fn resume_and_roll_back(fixtures: &Path) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let Extracted { place, facts, .. } = &Extracted::new(fixtures, "pending-move");
    write_manifest(place, &runtime.block_on(serve_webhook(Arc::default())));
    let _up = place.start(&["up", "chat.yaml"]);
    let await_first_range_in = |database: &str| {
        await_that("the range has its database", || {
            let status = place.run(&["status", "chat", "-o", "json"]).stdout;
            let status: serde_json::Value = serde_json::from_slice(&status).unwrap_or_default();
            status["partitions"][0]["database"] == database
        });
    };
    await_first_range_in("d0");
    for (command, database) in [(&["approve"][..], "d1"), (&["rollback", "--yes"], "d0")] {
        let output = place.run(&[&["repartition"], command, &["chat", "--wait"]].concat());
        assert!(output.status.success(), "{output:?}");
        await_first_range_in(database);
    }
    let status = place.await_healthy(1);
    let url = status["nodes"][0]["clientUrl"].as_str().unwrap();
    let chat = async { tokio::time::timeout(WAIT_TIMEOUT, check_chat(url, facts)).await };
    runtime.block_on(Box::pin(chat)).unwrap();
}
