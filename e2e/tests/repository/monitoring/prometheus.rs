//! A Prometheus server on loopback.

use std::collections::BTreeMap;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Bytes;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use serde::Deserialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

/// One element of an instant vector.
#[derive(Debug, Deserialize)]
pub(super) struct Sample {
    #[serde(rename = "metric")]
    pub(super) labels: BTreeMap<String, String>,
    value: (f64, String),
}

impl Sample {
    pub(super) fn is_number(&self) -> bool {
        self.value.1 != "NaN"
    }
}

/// Killed on drop.
pub(super) struct Prometheus {
    port: u16,
    _process: Child,
    _directory: TempDir,
}

impl Prometheus {
    /// Returns when the server accepts queries.
    pub(super) async fn start(scrape_configs: Value) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let config = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": scrape_configs});
        std::fs::write(directory.path().join("config.yaml"), config.to_string())?;
        let port = tim_test_support::free_port()?;
        let mut process = Command::new("prometheus")
            .args(["--config.file=config.yaml", "--storage.tsdb.path=data"])
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .current_dir(&directory)
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .context("start prometheus; e2e/install-prerequisites installs it")?;
        let mut lines = BufReader::new(process.stderr.take().context("no stderr")?).lines();
        let mut log = String::new();
        while !log.contains("Server is ready") {
            let line = lines.next_line().await?;
            log += &line.with_context(|| format!("prometheus exited:\n{log}"))?;
            log.push('\n');
        }
        tokio::spawn(async move { tokio::io::copy(&mut lines.into_inner(), &mut tokio::io::sink()).await });
        Ok(Self {
            port,
            _process: process,
            _directory: directory,
        })
    }

    /// Evaluates an instant query. An invalid query is an error.
    pub(super) async fn query(&self, expr: &str) -> Result<Vec<Sample>> {
        let parameters = serde_urlencoded::to_string([("query", expr)])?;
        let url = format!("http://127.0.0.1:{}/api/v1/query?{parameters}", self.port);
        let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
        let body = client.get(url.parse()?).await?.collect().await?.to_bytes();
        let mut response: Value = serde_json::from_slice(&body)?;
        ensure!(response["status"] == "success", "{expr}: {}", response["error"]);
        Ok(serde_json::from_value(response["data"]["result"].take())?)
    }
}
