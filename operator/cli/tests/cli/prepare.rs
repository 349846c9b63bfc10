//! `kubectl tim prepare` against an API server that only stores Secrets.

#![allow(clippy::unwrap_used, reason = "tests")]

use axum::extract::{Path as Route, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use axum::{Json, Router};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

type Secrets = Arc<Mutex<BTreeMap<String, Value>>>;

async fn read(State(secrets): State<Secrets>, Route(name): Route<String>) -> (StatusCode, Json<Value>) {
    let missing = json!({"status": "Failure", "reason": "NotFound", "message": "not found", "code": 404});
    let found = secrets.lock().get(&name).cloned();
    match found {
        Some(secret) => (StatusCode::OK, Json(secret)),
        None => (StatusCode::NOT_FOUND, Json(missing)),
    }
}

async fn write(State(secrets): State<Secrets>, Json(secret): Json<Value>) -> Json<Value> {
    let name = secret["metadata"]["name"].as_str().unwrap().to_owned();
    secrets.lock().insert(name, secret.clone());
    Json(secret)
}

/// Starts the server, and writes its kubeconfig to `folder`.
async fn serve(folder: &Path, secrets: Secrets) {
    let empty = || get(|| std::future::ready(Json(json!({"metadata": {}, "items": []}))));
    let router = Router::new()
        .route("/api/v1/namespaces/default", empty())
        .route(
            "/apis/timcluster.io/v1alpha1/namespaces/default/timclusters",
            empty(),
        )
        .route("/api/v1/namespaces/default/secrets", post(write))
        .route("/api/v1/namespaces/default/secrets/{name}", get(read).put(write))
        .with_state(secrets);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    let config = json!({
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": server}}],
    });
    std::fs::write(folder.join("config"), config.to_string()).unwrap();
    tokio::spawn(axum::serve(listener, router).into_future());
}

/// Returns the error message, if it fails.
async fn prepare(folder: &Path, spec: &Value, keys: &str) -> Result<(), String> {
    let manifest = json!({"apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster", "metadata": {"name": "chat"}, "spec": spec});
    std::fs::write(folder.join("chat.yaml"), manifest.to_string()).unwrap();
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_tim"));
    command
        .args(["prepare", "chat.yaml", "--context=test", "--keys", keys])
        .args(["--s3-access-key-id-file=id", "--s3-secret-access-key-file=id"])
        .current_dir(folder)
        .env_clear()
        .env("HOME", folder)
        .env("KUBECONFIG", "config");
    let output = command.output().await.unwrap();
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).into_owned())
}

#[tokio::test]
async fn keys_return_from_their_files_and_are_never_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let folder = directory.path();
    let secrets = Secrets::default();
    let stored = || secrets.lock().clone();
    serve(folder, Arc::clone(&secrets)).await;
    std::fs::write(folder.join("id"), "access\n").unwrap();
    let spec = json!({
        "objectStorage": {"bucket": "chat", "credentialsSecretRef": {"name": "chat-s3"}},
        "storageKeySecretRef": {"name": "chat-key"},
    });
    prepare(folder, &spec, "keys").await.unwrap();
    let first = stored();
    assert_eq!(
        Vec::from_iter(first.keys()),
        ["chat-key", "chat-recovery", "chat-s3"]
    );
    assert_eq!(first["chat-s3"]["data"]["AWS_ACCESS_KEY_ID"], "YWNjZXNz");
    prepare(folder, &spec, "keys").await.unwrap();
    assert_eq!(stored(), first);

    // The namespace is lost.
    secrets.lock().clear();
    let mut restore = spec.clone();
    restore["restore"] = json!({"from": "default.chat"});
    let refusal = prepare(folder, &restore, "mistyped").await.unwrap_err();
    assert!(refusal.starts_with("TIM-L215"), "{refusal}");
    prepare(folder, &restore, "keys").await.unwrap();
    assert_eq!(stored(), first);

    // Another cluster has taken the name.
    secrets.lock().clear();
    prepare(folder, &spec, "other").await.unwrap();
    let other = stored();
    let refusal = prepare(folder, &spec, "keys").await.unwrap_err();
    assert!(refusal.starts_with("TIM-L211"), "{refusal}");
    assert_eq!(stored(), other);
}
