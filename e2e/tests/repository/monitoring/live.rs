//! Runs every shipped query on a real Prometheus that scrapes a real node under load.
//!
//! The operator needs Kubernetes, so this process exports the operator's metrics from their definitions
//! instead.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use axum::Router;
use axum::http::StatusCode;
use axum::routing::{get, post};
use regex::Regex;
use serde_json::{Value, json};
use tempfile::TempDir;
use tim_client::wire::Encoding;
use tim_client::{Client, Confirm, Credentials, Events, Options, Server, ensure_account};
use tim_telemetry::names::{METRICS, MetricKind};
use tim_test_support::database::Redis;
use tim_test_support::push::PushReceiver;
use tim_test_support::{Progress, free_port};

use super::prometheus::Prometheus;
use super::{DASHBOARD, alerts, items, promql, read, render, text};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const HISTORY_COMMAND: u8 = 21;
const SPLIT_ROWS: usize = 200;

/// Two local data centres and a federated cluster with one node each, stopped on drop. `chat` has every other
/// optional feature that has metrics.
struct Node {
    directory: TempDir,
}

impl Node {
    fn start(webhook_url: &str, redis_url: &str, vapid_key: &Path) -> Result<Self> {
        let node = Self {
            directory: tempfile::tempdir()?,
        };
        let secret = node.directory.path().join("webhook.secret");
        std::fs::write(&secret, "0123456789abcdef".repeat(4))?;
        let members = json!([{"name": "chat", "number": 1}, {"name": "west", "number": 2}]);
        let data_center = |name: &str| json!({"name": name, "secretRef": {"name": "dc"}, "members": members});
        let spec = json!({
            "dataCenter": data_center("chat"),
            "presence": {"redis": {"urlSecretRef": {"name": "redis"}}},
            "listeners": [{"name": "client", "port": free_port()?}, {"name": "admin", "port": free_port()?}],
            "config": {"inline": {
                "security": {"profile": "compatible"},
                "accounts": {"allow_non_friend_messages": true, "passwords": {"memory_kib": 64, "iterations": 1}},
                "sessions": {"confirm_timeout_millis": 500, "commands_off": [HISTORY_COMMAND]},
                "mailboxes": {"total_bytes_max": 1_000_000_000},
                "webhooks": {"url": webhook_url, "secret_file": secret},
                "push": {"web": {"key_file": vapid_key, "subject": "mailto:admin@chat.test", "hosts": []}},
            }},
        });
        let cluster = |name: &str, spec: Value| json!({"apiVersion": tim_crds::API_VERSION, "kind": "TimCluster", "metadata": {"name": name}, "spec": spec});
        let manifest = json!({"apiVersion": "v1", "kind": "List", "items": [
            cluster("chat", spec),
            cluster("west", json!({"dataCenter": data_center("west")})),
            cluster("federated", json!({"federation": {"network": "test"}})),
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "redis"}, "stringData": {"url": redis_url}},
        ]});
        std::fs::write(
            node.directory.path().join("chat.yaml"),
            serde_yaml::to_string(&manifest)?,
        )?;
        node.tim(&["up", "chat.yaml", "--detach", "--timeout=10m"])?;
        Ok(node)
    }

    fn tim(&self, arguments: &[&str]) -> Result<Vec<u8>> {
        let binaries = match std::env::var_os("TIM_TEST_PROGRAMS") {
            Some(directory) => PathBuf::from(directory),
            None => PathBuf::from(env!("CARGO_BIN_EXE_generate")).with_file_name(""),
        };
        let output = Command::new(binaries.join("tim"))
            .args(arguments)
            .current_dir(&self.directory)
            // With these, `tim up` would rebuild the node.
            .env_remove("CARGO")
            .env_remove("CARGO_MANIFEST_DIR")
            .output()
            .context("start tim; e2e/build-programs builds it")?;
        ensure!(output.status.success(), "tim {arguments:?}: {output:?}");
        Ok(output.stdout)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.tim(&["down", "--all"]);
    }
}

/// Serves the operator's `/metrics`, and a `/webhook` that fails its first request. Returns the address.
async fn start_mocks() -> Result<String> {
    let telemetry = tim_telemetry::start(&tim_telemetry::Settings::new("tim-operator", "0.0.0"))?;
    let telemetry = Arc::new(telemetry);
    let metrics = move || {
        record_operator_metrics();
        std::future::ready(telemetry.prometheus_text())
    };
    let requests = Arc::new(AtomicU32::new(0));
    let webhook = move |_body: String| {
        let is_first = requests.fetch_add(1, Ordering::Relaxed) == 0;
        std::future::ready(if is_first {
            StatusCode::BAD_GATEWAY
        } else {
            StatusCode::OK
        })
    };
    let routes = Router::new()
        .route("/metrics", get(metrics))
        .route("/webhook", post(webhook));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    tokio::spawn(async move { axum::serve(listener, routes).await });
    Ok(address)
}

fn record_operator_metrics() {
    for metric in METRICS
        .iter()
        .filter(|metric| metric.name.starts_with("tim.operator."))
    {
        let attributes = metric.attributes.iter();
        let attributes: Vec<_> = attributes
            .map(|name| {
                let value = match name.name {
                    "k8s.namespace.name" => "prod",
                    "tim.cluster.name" => "chat",
                    "tim.condition.status" => "True",
                    _ => "any",
                };
                tim_telemetry::attribute(name, value)
            })
            .collect();
        match metric.kind {
            MetricKind::Counter => tim_telemetry::counter(metric).add(1, &attributes),
            MetricKind::UpDownCounter => tim_telemetry::up_down_counter(metric).add(1, &attributes),
            MetricKind::Gauge => tim_telemetry::gauge(metric).record(1.0, &attributes),
            MetricKind::Histogram => tim_telemetry::histogram(metric).record(1.0, &attributes),
        }
    }
}

/// The targets, labelled by the Prometheus Operator's defaults and the chart's relabelings.
async fn scrape_configs(nodes: [&str; 2], operator: &str) -> Value {
    let monitor = render("podmonitor", json!({"podMonitor": {"enabled": true}})).await;
    let endpoint = &monitor["spec"]["podMetricsEndpoints"][0];
    let relabelings = endpoint["relabelings"].to_string();
    let relabelings = relabelings
        .replace("targetLabel", "target_label")
        .replace("sourceLabels", "source_labels");
    let service = render("service", json!({})).await;
    let pod = json!({"namespace": "prod", "pod": "chat-0", "__meta_kubernetes_pod_label_app_kubernetes_io_instance": "chat"});
    json!([
        {
            "job_name": "ops/chat-operator-nodes",
            "metrics_path": endpoint["path"],
            "static_configs": [{"targets": nodes, "labels": pod}],
            "relabel_configs": serde_json::from_str::<Value>(&relabelings).unwrap(),
        },
        {
            "job_name": service["metadata"]["name"],
            "static_configs": [{"targets": [operator], "labels": {"namespace": "ops"}}],
        },
    ])
}

async fn log_in(server: &Server, name: &str, confirm: Confirm) -> Result<(Client, Events)> {
    let credentials = Credentials::password(name, "correct horse", "");
    ensure_account(server, &credentials, Encoding::Thrift).await?;
    let options = Options {
        confirm,
        ..Options::new(server.clone(), credentials)
    };
    Ok(Client::connect(options).await?)
}

/// Causes a login, stored messages, a rejected message and a rejection by a limit.
async fn add_load(server: &Server, name: &str, recipients: [&Client; 2]) -> Result<()> {
    let (sender, _events) = log_in(server, name, Confirm::default()).await?;
    for recipient in recipients {
        sender.send_text(recipient.node(), "hello").await?;
    }
    ensure!(sender.send_text("nobody", "no such account").await.is_err());
    ensure!(sender.history(recipients[0].node(), None, 1).await.is_err());
    sender.close().await;
    Ok(())
}

/// Starts a split that copies for minutes, because some metrics exist only during a copy.
async fn start_slow_split(node: &Node, server: &Server, recipient: &Client) -> Result<()> {
    let (sender, mut events) = log_in(server, "writer", Confirm::default()).await?;
    tokio::spawn(async move { while events.next().await.is_some() {} });
    for _ in 0..SPLIT_ROWS {
        sender.send_text(recipient.node(), "hello").await?;
    }
    sender.close().await;
    node.tim(&["split", "chat", "--at=1", "--rows-per-second=1", "--yes"])?;
    Ok(())
}

struct Query {
    /// The alert, panel or variable.
    owner: String,
    expr: String,
    /// Labels that the result must have. `None` if the result may be empty.
    result_labels: Option<Vec<String>>,
}

fn captures(pattern: &str, haystack: &str) -> Vec<String> {
    let pattern = Regex::new(pattern).unwrap();
    pattern
        .captures_iter(haystack)
        .map(|found| found[1].to_owned())
        .collect()
}

async fn alert_queries() -> Vec<Query> {
    let rules = render("prometheusrule", json!({"prometheusRule": {"enabled": true}})).await;
    let query = |alert: &Value| {
        let owner = text(&alert["alert"]).to_owned();
        let expr = text(&alert["expr"]).to_owned();
        let labels = promql::groupings(&expr).next().unwrap();
        for label in captures(r"\$labels\.(\w+)", &alert["annotations"].to_string()) {
            assert!(labels.contains(&label.as_str()), "{owner} has no label {label}");
        }
        Query {
            owner,
            expr,
            result_labels: None,
        }
    };
    alerts(&rules["spec"]).iter().map(query).collect()
}

fn dashboard_queries() -> Vec<Query> {
    let dashboard = read(DASHBOARD)
        .replace("$namespace", "prod")
        .replace("$timcluster", "chat")
        .replace("$operator_namespace", "ops")
        .replace("$__rate_interval", "1m");
    let dashboard: Value = serde_json::from_str(&dashboard).unwrap();
    let mut queries = Vec::new();
    for variable in items(&dashboard["templating"]["list"]).filter(|variable| variable["type"] == "query") {
        let arguments = captures(r"^label_values\((.+)\)$", text(&variable["query"]));
        let (expr, label) = arguments[0].rsplit_once(", ").unwrap();
        queries.push(Query {
            owner: variable["name"].to_string(),
            expr: expr.to_owned(),
            result_labels: Some(vec![label.to_owned()]),
        });
    }
    for panel in items(&dashboard["panels"]) {
        queries.extend(items(&panel["targets"]).map(|target| Query {
            owner: panel["title"].to_string(),
            expr: text(&target["expr"]).to_owned(),
            result_labels: Some(captures(r"\{\{(\w+)\}\}", text(&target["legendFormat"]))),
        }));
    }
    queries
}

/// The prometheus-adapter rule in the scaling guide, expanded as for an HPA.
fn adapter_queries() -> [Query; 2] {
    let blocks = captures(r"(?s)```yaml\n(rules:.*?)```", &read("docs/how-to/scale.md"));
    let values: Value = serde_yaml::from_str(&blocks[0]).unwrap();
    let rule = &values["rules"]["custom"][0];
    let hpa: Value = serde_yaml::from_str(&read("examples/hpa.yaml")).unwrap();
    let expr = text(&rule["metricsQuery"])
        .replace(
            "<<.Series>>",
            text(&hpa["spec"]["metrics"][0]["pods"]["metric"]["name"]),
        )
        .replace("<<.LabelMatchers>>", r#"namespace="prod",pod=~"chat-0""#)
        .replace("<<.GroupBy>>", "pod");
    let labels = rule["resources"]["overrides"]
        .as_object()
        .unwrap()
        .keys()
        .cloned();
    [
        (text(&rule["seriesQuery"]).to_owned(), labels.collect()),
        (expr, vec!["pod".to_owned()]),
    ]
    .map(|(expr, labels)| Query {
        owner: "prometheus-adapter".to_owned(),
        expr,
        result_labels: Some(labels),
    })
}

/// Removes the queries that pass, and returns what the others lack so far.
async fn check(prometheus: &Prometheus, queries: &mut Vec<Query>) -> Result<Vec<String>> {
    let all_series = prometheus.query(r#"{__name__=~".+"}"#).await?;
    let mut problems = Vec::new();
    for query in std::mem::take(queries) {
        let result = prometheus.query(&query.expr).await?;
        let mut missing = promql::unknown_names(&query.expr, &all_series);
        if let Some(labels) = &query.result_labels {
            let mut numbers = result.iter().filter(|sample| sample.is_number());
            if !numbers.any(|sample| labels.iter().all(|label| sample.labels.contains_key(label))) {
                missing.push(format!("a result with the labels {labels:?}"));
            }
        }
        if !missing.is_empty() {
            problems.push(format!("{}: {}", query.owner, missing.join(", ")));
            queries.push(query);
        }
    }
    Ok(problems)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Helm, Prometheus, Redis and the built binaries: e2e/test-all.sh processes"]
async fn every_query_finds_its_metrics_and_labels() -> Result<()> {
    let mocks = start_mocks().await?;
    let redis = Redis::start(&[])?;
    let push = PushReceiver::start().await?;
    let node = Node::start(
        &format!("http://{mocks}/webhook"),
        &redis.url(),
        &push.file("vapid.pem"),
    )?;
    let status: Value =
        serde_json::from_slice(&node.tim(&["status", "chat", "--wait-for=healthy", "--output=json"])?)?;
    let admin = text(&status["nodes"][0]["adminUrl"]).trim_start_matches("http://");
    // A data centre cannot federate, so this node is scraped as a second one of the same cluster.
    let federated: Value = serde_json::from_slice(&node.tim(&[
        "status",
        "federated",
        "--wait-for=healthy",
        "--output=json",
    ])?)?;
    let federated = text(&federated["nodes"][0]["adminUrl"]).trim_start_matches("http://");
    let prometheus = Prometheus::start(scrape_configs([admin, federated], &mocks).await).await?;

    let server: Server = text(&status["nodes"][0]["clientUrl"]).parse()?;
    let (reader, mut events) = log_in(&server, "reader", Confirm::default()).await?;
    tokio::spawn(async move { while events.next().await.is_some() {} });
    // It never confirms, so its deliveries are resent.
    let (silent, _events) = log_in(&server, "silent", Confirm::ByApplication).await?;

    start_slow_split(&node, &server, &reader).await?;

    // The node refuses this secret and keeps the previous one.
    std::fs::write(node.directory.path().join("webhook.secret"), "")?;

    let mut queries = alert_queries().await;
    queries.extend(dashboard_queries());
    queries.extend(adapter_queries());
    let mut progress = Progress::start();
    for round in 0.. {
        add_load(&server, &format!("sender{round}"), [&reader, &silent]).await?;
        let problems = check(&prometheus, &mut queries).await?;
        if problems.is_empty() {
            break;
        }
        progress
            .observe(problems.len())
            .with_context(|| format!("not found:\n{}", problems.join("\n")))?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
