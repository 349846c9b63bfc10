//! Every subcommand of `kubectl tim`, against a mock API server on loopback.

#![allow(clippy::unwrap_used, reason = "tests")]

use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::extract::{RawQuery, State};
use axum::routing::get;
use axum::{Json, Router};
use futures::StreamExt as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::Arc;

/// What reaches the pod's admin port, and its client port.
const ADMIN: &[&str] = &["ports=5082", "/api/v1/", "Bearer sesame"];
const CLIENT: &[&str] = &["ports=5080", "/tim"];

const COMMANDS: &[(&str, &[&str])] = &[
    ("accounts import accounts.jsonl", ADMIN),
    ("reports list", ADMIN),
    ("rooms list", ADMIN),
    ("refill chat d0", ADMIN),
    ("rooms erase-deleted", ADMIN),
    ("bots create helper", ADMIN),
    ("bulk-import accounts.jsonl", ADMIN),
    ("invitations create", ADMIN),
    ("tenants check", ADMIN),
    ("bench", CLIENT),
    ("chat --as alice bob", CLIENT),
    ("export --as alice new.jsonl --password-file password", CLIENT),
    ("network join --as alice", CLIENT),
    ("import --as alice absent.jsonl", &[]),
    ("acknowledge chat", &[]),
    ("backup chat", &[]),
    ("completion bash", &[]),
    ("database remove chat d0", &[]),
    ("declare-restore --dsn-file absent", &[]),
    ("divide chat --at 1", &[]),
    ("down chat", &[]),
    ("expand", &[]),
    ("explain TIM-L171", &[]),
    ("help exit-codes", &[]),
    ("layout chat", &[]),
    ("logs", &[]),
    ("man --to man", &[]),
    ("merge chat --from 1", &[]),
    ("move chat --from 0", &[]),
    ("prepare absent.yaml --keys keys", &[]),
    ("rebalance chat", &[]),
    ("recover chat", &[]),
    ("repair chat --dry-run", &[]),
    ("repartition status chat", &[]),
    ("replace chat-0", &[]),
    ("report", &[]),
    ("restore backup --storage-key-file key", &[]),
    ("rotate storage-key", &[]),
    ("scale chat --replicas 1", &[]),
    ("secret datacenters", &[]),
    ("split chat --at 1", &[]),
    ("status", ADMIN),
    ("switchover chat d0", &[]),
    ("takeover chat", &[]),
    ("up", &[]),
    ("url", &[]),
    ("version", &[]),
];

type Received = Arc<Mutex<String>>;

/// Acts as the kubelet, and as a node that refuses the first request.
async fn pod(mut socket: WebSocket, query: String, received: Received) -> Option<()> {
    for channel in [0, 1] {
        socket
            .send(Message::binary(vec![channel, 0xda, 0x13]))
            .await
            .ok()?;
    }
    let request = socket.recv().await?.ok()?.into_data();
    let request = String::from_utf8_lossy(request.strip_prefix(&[0])?);
    received.lock().push_str(&format!("{query} {request}"));
    let response = "\0HTTP/1.1 418 X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
    socket.send(Message::binary(response)).await.ok()?;
    while socket.recv().await?.is_ok() {}
    None
}

fn api_server(received: Received) -> Router {
    let cluster = json!({"apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster", "metadata": {"name": "chat"}, "spec": {}});
    let pods = [("chat-0", "False"), ("chat-1", "True")].map(|(name, ready)| {
        json!({"metadata": {"name": name}, "status": {"conditions": [{"type": "Ready", "status": ready}]}})
    });
    let core = "/api/v1/namespaces/default";
    let group = "/apis/timcluster.io/v1alpha1/namespaces/default";
    let fixed = |value: Value| get(move || std::future::ready(Json(value.clone())));
    let forward = |State(received): State<Received>, RawQuery(query): RawQuery, upgrade: WebSocketUpgrade| async move {
        upgrade
            .protocols(["v4.channel.k8s.io"])
            .on_upgrade(|socket| async move {
                pod(socket, query.unwrap(), received).await;
            })
    };
    Router::new()
        .route(core, fixed(json!({"metadata": {}})))
        .route(
            &format!("{group}/timclusters"),
            fixed(json!({"metadata": {}, "items": [cluster]})),
        )
        .route(&format!("{group}/timclusters/chat"), fixed(cluster))
        .route(
            &format!("{core}/pods"),
            fixed(json!({"metadata": {}, "items": pods})),
        )
        .route(
            &format!("{core}/secrets/chat-administrator"),
            fixed(json!({"metadata": {}, "data": {"token": "c2VzYW1l"}})),
        )
        .route(&format!("{core}/pods/chat-1/portforward"), get(forward))
        .with_state(received)
}

/// Runs a command with its own API server, until it ends or a client has reached the pod.
async fn check(line: &str, expected: &[&str]) {
    let received = Received::default();
    let folder = tempfile::tempdir().unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": format!("http://{}", listener.local_addr().unwrap())}}],
    });
    let mut server = api_server(Arc::clone(&received));
    if line == "status" {
        // It asks for the advice only after a node has responded.
        let page = get(|| std::future::ready(Json(json!({"node": "chat-1", "state": "serving"}))));
        server = server.route("/api/v1/namespaces/default/pods/chat-1:5082/proxy/status", page);
    }
    tokio::spawn(axum::serve(listener, server).into_future());
    let account = json!({"name": "alice", "passwordHash": "$2a$04$FrEXaV6cdnWZ/5EB5oiAkez7POLDoCPbGOyRk1AT6g1oHseuoKHxq"});
    for (name, content) in [
        ("config", config),
        ("accounts.jsonl", account),
        ("password", json!("secret")),
    ] {
        std::fs::write(folder.path().join(name), format!("{content}\n")).unwrap();
    }
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_tim"));
    command
        .arg0("kubectl-tim")
        .args(line.split(' '))
        .current_dir(&folder)
        .stdin(Stdio::null())
        .kill_on_drop(true);
    command
        .env_clear()
        .env("HOME", folder.path())
        .env("KUBECONFIG", "config");
    if expected.is_empty() {
        command.arg("--timeout=1s");
    }
    let has_arrived = || expected.iter().all(|part| received.lock().contains(part));
    // Clients retry for a long time.
    let connected = async {
        while expected != CLIENT || !has_arrived() {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    let output = tokio::select! {
        output = command.output() => output.unwrap(),
        () = connected => return,
    };
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        has_arrived() && (expected != ADMIN || error.contains("418")),
        "{line}: {error}"
    );
    assert!(
        !error.contains("--url") && !error.contains("port-forward"),
        "{line}: {error}"
    );
}

#[tokio::test]
async fn no_subcommand_needs_a_url_or_a_forwarded_port() {
    let definition = tim_cli::arguments::command();
    let all: BTreeSet<_> = definition
        .get_subcommands()
        .map(clap::Command::get_name)
        .collect();
    let listed: BTreeSet<_> = COMMANDS
        .iter()
        .filter_map(|(line, _)| line.split(' ').next())
        .collect();
    assert_eq!(listed, all, "each subcommand needs a row");
    for (line, _) in COMMANDS {
        definition
            .clone()
            .try_get_matches_from(format!("tim {line}").split(' '))
            .expect(line);
    }
    // All at once would starve each other, and a command waits only seconds for a response.
    futures::stream::iter(COMMANDS)
        .for_each_concurrent(4, |(line, expected)| check(line, expected))
        .await;
}
