//! Runs the Playwright tests in `e2e/browser`, and starts a cluster for each of them.
//!
//! A test connects to a control port and exchanges lines of JSON: first [`Options`], then any number of [`Request`]s.
//! Its cluster stops when the connection closes. The other side is `e2e/browser/support/cluster.ts`.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use crate::support::Cluster;
use crate::support::administered::Administered;
use crate::support::nginx::{Nginx, X_FORWARDED_FOR, http_proxy};
use futures::{SinkExt as _, StreamExt as _};
use serde::Deserialize;
use serde_json::json;
use tim_wire::IdScheme;
use tokio::net::{TcpListener, TcpStream};
use tokio_util::codec::{Framed, LinesCodec};

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Options {
    /// TOML that is appended to the configuration.
    config: String,
    /// Enables TLS on the client port.
    tls: bool,
    /// Creates a token for each administrator role.
    admin: bool,
    /// Puts nginx in front of the client port, under this path.
    prefix: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Request {
    Kill,
    Start,
    Log,
    AccountId(String),
    IsAccountId(String),
}

async fn serve(socket: TcpStream) -> Option<()> {
    let mut lines = Framed::new(socket, LinesCodec::new());
    let options: Options = serde_json::from_str(&lines.next().await?.ok()?).unwrap();
    let mut cluster = Cluster::prepare(1, &["d0"]);
    cluster.client_tls = options.tls;
    let mut tokens = None;
    if options.admin {
        let it = Administered::start_on(cluster, &options.config).await;
        tokens = Some(json!({"read": it.read, "operate": it.operate, "admin": it.admin}));
        cluster = it.cluster;
    } else {
        cluster.extra = options.config;
        cluster.run_all().await;
    }
    let (mut port, mut _nginx) = (cluster.nodes[0].client_port, None);
    if let Some(prefix) = &options.prefix {
        let block;
        (port, block) = http_proxy(prefix, port, X_FORWARDED_FOR);
        _nginx = Some(Nginx::start(&block, "").await);
    }
    let scheme = if options.tls { "https" } else { "http" };
    let mut response = json!({
        "url": format!("{scheme}://127.0.0.1:{port}{}", options.prefix.as_deref().unwrap_or("/")),
        "adminUrl": format!("http://127.0.0.1:{}/", cluster.nodes[0].admin_port),
        "tokens": tokens,
    });
    loop {
        lines.send(response.to_string()).await.ok()?;
        response = match serde_json::from_str(&lines.next().await?.ok()?).unwrap() {
            Request::Kill => {
                cluster.kill(0);
                json!(null)
            }
            Request::Start => {
                cluster.spawn(0);
                cluster.ready(0).await;
                json!(null)
            }
            Request::Log => json!(cluster.log(0)),
            Request::AccountId(name) => json!(IdScheme::default().account_id(&name, "")),
            Request::IsAccountId(text) => json!(IdScheme::default().is_valid(&text)),
        };
    }
}

/// `TIM_TEST_PLAYWRIGHT` holds further arguments for `playwright test`, such as `rooms --trace on`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium and Playwright: e2e/test-all.sh install tests"]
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
