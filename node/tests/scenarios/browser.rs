//! Runs the Playwright tests in `e2e/browser`, and starts a cluster for each of them.
//!
//! A test connects to a control port and exchanges lines of JSON: first [`Options`], then any number of
//! [`Request`]s. Its cluster stops when the connection closes. The other side is
//! `e2e/browser/support/cluster.ts`.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::support::administered::Administered;
use crate::support::datacenters::{Deployment, EAST};
use crate::support::federation::{ALPHA, BETA, Federation};
use crate::support::load::Pair;
use crate::support::nginx::{Nginx, X_FORWARDED_FOR, http_proxy};
use crate::support::{TestCluster, operator};
use futures::{SinkExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;
use tim_proto::control::v1::{StartRepartitionRequest, UpdateRepartitionRequest};
use tim_test_support::push::PushReceiver;
use tim_wire::IdScheme;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::codec::{Framed, LinesCodec};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct Options {
    nodes: Option<usize>,
    databases: Option<Vec<String>>,
    /// TOML that is appended to the configuration.
    config: String,
    /// Enables TLS on the client port.
    tls: bool,
    /// Creates a token for each administrator role.
    admin: bool,
    /// Puts nginx in front of the client port, under this path.
    prefix: Option<String>,
    /// Adds a second data centre. The URLs and requests refer to the first.
    second_data_center: bool,
    /// Starts a network of two one-node clusters instead. The URLs and requests refer to the first.
    federation: bool,
    /// Makes those two partners.
    partners: bool,
    /// TOML that is appended to the second cluster's configuration.
    peer_config: String,
    /// Stores attachments of up to 4 MiB in the cluster's directory.
    attachments: bool,
    /// Points the push providers at a receiver on loopback.
    push: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Request {
    Kill,
    Start,
    Log,
    AccountId(String),
    IsAccountId(String),
    KillPeer(usize),
    Stall(usize),
    Chat([usize; 2]),
    StopChat,
    NextPush,
    Split { at: u32, rows_per_second: u64 },
    UpdateSplit(SplitSettings),
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
struct SplitSettings {
    paused: bool,
    approved: bool,
    rows_per_second: u64,
    rollback_window_seconds: u32,
}

async fn split(cluster: &TestCluster, at: u32, rows_per_second: u64) {
    let request = StartRepartitionRequest {
        operation_id: "chat-split".to_owned(),
        at,
        target_database: "d1".to_owned(),
        rows_per_second,
        manual_cutover: true,
        rollback_window_seconds: 600,
        ..StartRepartitionRequest::default()
    };
    let reply = operator::connect(cluster, 0)
        .await
        .start_repartition(request)
        .await;
    assert_eq!(reply.unwrap().into_inner().cause, None);
}

async fn update_split(cluster: &TestCluster, settings: SplitSettings) {
    let request = UpdateRepartitionRequest {
        operation_id: "chat-split".to_owned(),
        paused: settings.paused,
        approved: settings.approved,
        rows_per_second: settings.rows_per_second,
        rollback_window_seconds: settings.rollback_window_seconds,
        rollback: false,
        ..UpdateRepartitionRequest::default()
    };
    let reply = operator::connect(cluster, 0)
        .await
        .update_repartition(request)
        .await;
    assert_eq!(reply.unwrap().into_inner().cause, None);
}

/// Waits until every node votes.
async fn settle(cluster: &TestCluster) {
    let settled = |_, body: &str| {
        let status: Value = serde_json::from_str(body).unwrap_or_default();
        let voters = status["control"]["voters"].as_array();
        voters.map(Vec::len) == Some(cluster.nodes.len())
    };
    cluster.until(0, "/status", "settled", settled).await;
}

/// Clients and peers that run between requests.
#[derive(Default)]
struct Background {
    pair: Option<Pair>,
    push: Option<PushReceiver>,
}

async fn respond(cluster: &mut TestCluster, background: &mut Background, request: Request) -> Value {
    match request {
        Request::Log => return json!(cluster.log(0)),
        Request::AccountId(name) => return json!(IdScheme::default().account_id(&name, "")),
        Request::IsAccountId(text) => return json!(IdScheme::default().is_valid(&text)),
        Request::NextPush => {
            let push = background.push.as_ref().unwrap().next().await;
            return json!(String::from_utf8_lossy(&push.body));
        }
        Request::Kill => cluster.kill(0),
        Request::Start => {
            cluster.run(0).await;
        }
        Request::KillPeer(node) => {
            settle(cluster).await;
            cluster.kill(node);
            cluster.see_each_other(cluster.nodes.len() - 1).await;
        }
        Request::Stall(node) => cluster.pause(node),
        Request::Chat(nodes) => {
            let pair = Pair::bound(cluster, nodes, 0, Duration::from_millis(20)).await;
            pair.more(200).await;
            background.pair = Some(pair);
        }
        Request::StopChat => _ = background.pair.take().unwrap().check().await,
        Request::Split { at, rows_per_second } => {
            settle(cluster).await;
            split(cluster, at, rows_per_second).await;
        }
        Request::UpdateSplit(settings) => update_split(cluster, settings).await,
    }
    Value::Null
}

fn socket_urls(cluster: &TestCluster) -> Vec<String> {
    let ports = cluster.nodes.iter().map(|node| node.client_port);
    ports.map(|port| format!("ws://127.0.0.1:{port}/tim")).collect()
}

async fn serve(socket: TcpStream) -> Option<()> {
    let mut lines = Framed::new(socket, LinesCodec::new());
    let mut options: Options = serde_json::from_str(&lines.next().await?.ok()?).unwrap();
    let mut background = Background::default();
    if options.push {
        let receiver = background.push.insert(PushReceiver::start().await.unwrap());
        options.config += &receiver.config();
    }
    let databases = options.databases.unwrap_or_else(|| vec!["d0".to_owned()]);
    let databases: Vec<&str> = databases.iter().map(String::as_str).collect();
    let mut cluster = TestCluster::prepare(options.nodes.unwrap_or(1), &databases).steady();
    cluster.client_tls = options.tls;
    if options.attachments {
        cluster = cluster.with_attachments("file_bytes_max = 4194304");
    }
    let mut tokens = None;
    if options.admin {
        let it = Administered::start_on(cluster, &options.config).await;
        tokens = Some(json!({"read": it.read, "operate": it.operate, "admin": it.admin}));
        cluster = it.cluster;
    } else {
        cluster.extra.clone_from(&options.config);
        if !options.second_data_center && !options.federation {
            cluster.run_all().await;
        }
    }
    let mut deployment = Deployment::default();
    let mut network = None;
    let mut peer_url = None;
    let cluster = if options.federation {
        let network = network.insert(Federation::prepare(&[1, 1]));
        network[ALPHA].extra.push_str(&options.config);
        network[BETA].extra.push_str(&options.peer_config);
        if options.partners {
            network.pair(ALPHA, BETA);
        }
        network.run_all().await;
        for (site, partner) in [(ALPHA, BETA), (BETA, ALPHA)]
            .into_iter()
            .filter(|_| options.partners)
        {
            network.until_partner(site, partner, "active").await;
        }
        peer_url = Some(format!("http://127.0.0.1:{}/", network[BETA].port(0)));
        &mut network[ALPHA]
    } else if options.second_data_center {
        deployment.adopt(cluster);
        deployment.add(1);
        deployment.run_all().await;
        &mut deployment[EAST]
    } else {
        &mut cluster
    };
    let mut port = cluster.port(0);
    let mut _nginx = None;
    if let Some(prefix) = &options.prefix {
        let block;
        (port, block) = http_proxy(prefix, port, X_FORWARDED_FOR);
        _nginx = Some(Nginx::start(&block, "").await);
    }
    let scheme = if options.tls { "https" } else { "http" };
    let response = json!({
        "url": format!("{scheme}://127.0.0.1:{port}{}", options.prefix.as_deref().unwrap_or("/")),
        "adminUrl": format!("http://127.0.0.1:{}/", cluster.nodes[0].admin_port),
        "peerUrl": peer_url,
        "tokens": tokens,
        "socketUrls": socket_urls(cluster),
        "dataDirectory": cluster.directory.path().join("data"),
        "cli": Path::new(env!("CARGO_BIN_EXE_tim-node")).with_file_name("tim"),
        "pushEndpoint": background.push.as_ref().map(|receiver| receiver.endpoint("browser")),
    });
    converse(lines, response, cluster, background).await
}

/// Sends `response`, and then responds to requests until the connection closes.
async fn converse(
    mut lines: Framed<TcpStream, LinesCodec>,
    mut response: Value,
    cluster: &mut TestCluster,
    mut background: Background,
) -> Option<()> {
    while lines.send(response.to_string()).await.is_ok()
        && let Some(Ok(line)) = lines.next().await
    {
        let request = serde_json::from_str(&line).unwrap();
        response = Box::pin(respond(cluster, &mut background, request)).await;
    }
    // A test that failed may have left its chat running.
    background.pair?.check().await;
    Some(())
}

/// `TIM_TEST_PLAYWRIGHT` holds further arguments for `playwright test`, such as `rooms --trace on`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium and Playwright: e2e/test-all.sh install processes"]
async fn playwright() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../e2e/browser");
    let arguments = std::env::var("TIM_TEST_PLAYWRIGHT").unwrap_or_default();
    let status = tokio::process::Command::new(format!("{directory}/node_modules/.bin/playwright"))
        .arg("test")
        .args(arguments.split_whitespace())
        .current_dir(directory)
        .env(
            "TIM_TEST_CONTROL_PORT",
            listener.local_addr().unwrap().port().to_string(),
        )
        .status();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(socket));
        }
    });
    let status = status
        .await
        .expect("start Playwright, which e2e/install-prerequisites installs");
    assert!(status.success(), "browser tests failed; see Playwright's output");
}
