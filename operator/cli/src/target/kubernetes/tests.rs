//! Tests the requests and their handling against a mock API server on loopback.

use super::*;
use crate::status::{StatusDocument, Verdict};
use crate::target::Destination;
use crate::terminal::ColourChoice;
use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

type Requests = Arc<Mutex<Vec<(Method, String, String)>>>;

fn global() -> Global {
    Global {
        dir: None,
        context: None,
        namespace: None,
        output: crate::output::OutputFormat::Table,
        color: ColourChoice::Never,
        timeout: None,
        is_plugin: false,
    }
}

fn status_page(node: &str) -> Value {
    json!({
        "node": node, "clusterId": "eu.chat", "version": "1", "state": "serving", "sessions": 4, "uptimeSeconds": 9,
        "view": {"members": [{"name": "chat-0"}, {"name": "chat-1"}]},
        "partitions": {"version": 1, "ranges": [{"from": 0, "database": "d0", "epoch": 3}]},
        "control": {"leaderRaftId": 1, "isLeader": node == "chat-0", "voters": ["chat-0", "chat-1"], "appliedIndex": 2},
        "databases": [{"name": "d0", "kind": "postgresql", "reachable": true}]
    })
}

fn cluster() -> Value {
    json!({
        "apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster",
        "metadata": {"name": "chat", "namespace": "eu", "generation": 2, "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "canary"}},
        "spec": {"config": {"inline": {"accounts": {"salt": "canary"}}}, "telemetry": {"otlpEndpoint": "https://me:canary@collector"}, "replicas": 2, "databases": [{"name": "d0", "dsnSecretRef": {"name": "s"}}, {"name": "d1", "dsnSecretRef": {"name": "s"}}]},
        "status": {"observedGeneration": 2, "replicas": 2, "readyReplicas": 2, "updatedReplicas": 2, "availableReplicas": 2}
    })
}

fn list(kind: &str, items: &[Value]) -> Value {
    json!({"apiVersion": "v1", "kind": kind, "metadata": {}, "items": items})
}

fn pod(name: &str) -> Value {
    let container = json!({"name": "node", "env": [{"name": "TIM_ACCOUNTS__SALT", "value": "canary"}]});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": [container]}})
}

async fn answer(State(requests): State<Requests>, method: Method, uri: Uri, body: Bytes) -> Response {
    let path = uri.path().to_owned();
    requests.lock().push((
        method.clone(),
        path.clone(),
        String::from_utf8_lossy(&body).into_owned(),
    ));
    let group = "/apis/timcluster.io/v1alpha1/namespaces/eu";
    let value = match (method.as_str(), path.strip_prefix(group).unwrap_or(&path)) {
        ("GET", "/api/v1/namespaces/eu") => {
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "eu"}})
        }
        ("GET", "/api/v1/namespaces") => list(
            "NamespaceList",
            &[json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "eu"}})],
        ),
        ("GET", "/timclusters") => list("TimClusterList", &[cluster()]),
        ("GET", "/timclusters/chat") => cluster(),
        ("PATCH", "/timclusters/chat/scale") => {
            json!({"metadata": {"name": "chat"}, "spec": {"replicas": 5}})
        }
        ("GET", "/timrepartitions") => list("TimRepartitionList", &[]),
        ("POST", "/timrepartitions") => {
            // Prunes unknown fields, as the CRD of the first release does.
            let mut object: Value = serde_json::from_slice(&body).unwrap();
            object["spec"].as_object_mut().unwrap().remove("rollback");
            object
        }
        ("PATCH", "/timrepartitions/chat-merge-1") => json!({
            "apiVersion": "timcluster.io/v1alpha1", "kind": "TimRepartition", "metadata": {"name": "chat-merge-1"},
            "spec": {"clusterRef": {"name": "chat"}, "operation": {"merge": {"from": 9}}, "paused": true}
        }),
        ("GET", "/api/v1/namespaces/eu/pods") => list("PodList", &[pod("chat-0"), pod("chat-1")]),
        ("GET", "/api/v1/namespaces/eu/pods/chat-0:5082/proxy/status") => status_page("chat-0"),
        ("GET", "/api/v1/namespaces/eu/pods/chat-1:5082/proxy/status") => status_page("chat-1"),
        ("GET", "/api/v1/namespaces/eu/pods/chat-0/log") => {
            return "node started\nan administrator was refused address=canary\n".into_response();
        }
        _ => {
            let status = json!({"kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404, "message": "not there"});
            return (StatusCode::NOT_FOUND, axum::Json(status)).into_response();
        }
    };
    axum::Json(value).into_response()
}

async fn target(namespace: &str) -> (KubernetesTarget, Requests) {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    let requests = Requests::default();
    let router = Router::new().fallback(answer).with_state(Arc::clone(&requests));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, router).await });
    let config = kube::Config::new(format!("http://{address}").parse().unwrap());
    let client = Client::try_from(config).unwrap();
    (
        KubernetesTarget {
            client,
            context: "prod".into(),
            namespace: namespace.into(),
        },
        requests,
    )
}

#[tokio::test]
async fn nodes_are_queried_through_api_server() {
    let (target, _) = target("eu").await;
    assert_eq!(target.clusters().await.unwrap(), ["chat"]);
    let observed = target.observe("chat").await.unwrap();
    let document = StatusDocument::of(&observed, Timestamp::now());
    assert_eq!(document.verdict, Verdict::Healthy, "{document:?}");
    assert_eq!(
        (document.epoch, document.nodes.len(), document.nodes[1].sessions),
        (3, 2, Some(4))
    );
    assert_eq!(document.partitions[0].kind, "PostgreSQL");
    assert_eq!(document.target, "context prod, namespace eu, timcluster chat");
}

#[tokio::test]
async fn scaling_writes_the_scale_subresource() {
    let (target, requests) = target("eu").await;
    target.scale("chat", 5).await.unwrap();
    let (method, path, body) = requests.lock().last().cloned().unwrap();
    assert_eq!(
        (method.as_str(), path.as_str()),
        (
            "PATCH",
            "/apis/timcluster.io/v1alpha1/namespaces/eu/timclusters/chat/scale"
        )
    );
    assert_eq!(
        serde_json::from_str::<Value>(&body).unwrap(),
        json!({"spec": {"replicas": 5}})
    );
}

#[tokio::test]
async fn a_dry_run_shows_what_would_be_sent_and_sends_nothing() {
    let (target, requests) = target("eu").await;
    let patch = target.scale_patch("chat", 5).unwrap();
    assert_eq!(
        patch,
        r#"kubectl -n eu patch timcluster chat --subresource scale --type merge -p '{"spec":{"replicas":5}}'"#
    );
    let observed = target.observe("chat").await.unwrap();
    let request = Request::split(&observed, 100, Destination::Declared("d1".into())).unwrap();
    let options = StartOptions::default();
    let object = target.manifest("chat", &request, &options).await.unwrap();
    assert_eq!(
        (object.name_any(), object.namespace()),
        ("chat-split-1".into(), Some("eu".into()))
    );
    assert_eq!(object.status, None);
    assert!(requests.lock().iter().all(|(method, ..)| method == "GET"));
}

#[tokio::test]
async fn split_creates_a_repartition() {
    let (target, requests) = target("eu").await;
    let observed = target.observe("chat").await.unwrap();
    assert_eq!(target.new_database(&observed), None);
    let request = Request::split(&observed, 100, Destination::Declared("d1".into())).unwrap();
    let created = target.start("chat", &request, &StartOptions::default()).await;
    assert_eq!(created.unwrap().name_any(), "chat-split-1");
    let (_, _, body) = requests.lock().last().cloned().unwrap();
    let body: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(
        body["spec"]["operation"]["split"],
        json!({"from": 0, "at": [100], "targets": [{"database": "d1"}]})
    );
}

#[tokio::test]
async fn change_sends_only_the_changed_field() {
    let (target, requests) = target("eu").await;
    let patch = json!({"spec": {"paused": true}});
    let patched = target.patch_repartition("chat-merge-1", &patch).await.unwrap();
    assert!(patched.spec.paused);
    let (method, _, body) = requests.lock().last().cloned().unwrap();
    assert_eq!((method, body), (Method::PATCH, patch.to_string()));
}

#[tokio::test]
async fn unknown_namespace_or_cluster_is_refused() {
    let (wrong, _) = target("us").await;
    let failure = wrong.check_namespace().await.unwrap_err();
    assert_eq!(failure.exit_code(), Exit::Usage);
    assert!(failure.to_string().contains("Known: eu"), "{failure}");
    let (target, requests) = target("eu").await;
    let failure = super::super::find_cluster(&target, Some("chatt"))
        .await
        .unwrap_err();
    assert_eq!(failure.exit_code(), Exit::Usage);
    assert!(requests.lock().iter().all(|(method, ..)| method == Method::GET));
}

#[tokio::test]
async fn an_unknown_context_is_refused_before_anything_is_contacted() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("config");
    std::fs::write(
        &path,
        "apiVersion: v1\nkind: Config\ncontexts:\n- name: prod-eu\n  context: {cluster: c, user: u}\n",
    )
    .unwrap();
    let file = Kubeconfig::read_from(&path).unwrap();
    let failure = pick_context(
        &Global {
            context: Some("prod".into()),
            ..global()
        },
        &file,
    )
    .unwrap_err();
    assert_eq!(failure.exit_code(), Exit::Usage);
    assert!(failure.to_string().contains("Known: prod-eu"), "{failure}");
}

#[tokio::test]
async fn a_report_has_no_secret_and_lists_what_could_not_be_read() {
    let (target, requests) = target("eu").await;
    let report = crate::verbs::report::collect(&target, "chat", 10).await.unwrap();
    assert!(!report.to_string().contains("canary"), "{report:#}");
    assert_eq!(
        report["objects"][0]["spec"]["config"]["inline"]["accounts"]["salt"],
        "REDACTED"
    );
    assert_eq!(
        report["objects"][1]["spec"]["containers"][0]["env"][0]["name"],
        "TIM_ACCOUNTS__SALT"
    );
    assert_eq!(report["logs"]["chat-0"], json!(["node started"]));
    assert!(
        report["errors"].to_string().contains("read the log of chat-1"),
        "{report:#}"
    );
    assert!(
        requests
            .lock()
            .iter()
            .all(|(method, path, _)| method == "GET" && !path.contains("secrets"))
    );
}

#[test]
fn cluster_that_stays_without_a_status_has_no_operator() {
    for (created, verdict, code) in [
        (
            Timestamp::now() + SignedDuration::from_hours(1),
            Verdict::Progressing,
            None,
        ),
        (Timestamp::UNIX_EPOCH, Verdict::Unavailable, Some("TIM-L170")),
    ] {
        let mut object = cluster();
        object["status"] = Value::Null;
        object["metadata"]["creationTimestamp"] = created.to_string().into();
        let nodes = vec![NodeObservation::default()];
        let observed = observation(
            &serde_json::from_value(object).unwrap(),
            nodes,
            &[],
            String::new(),
        );
        let status = StatusDocument::of(&observed, Timestamp::now());
        assert_eq!((status.verdict, status.code.as_deref()), (verdict, code));
    }
}
