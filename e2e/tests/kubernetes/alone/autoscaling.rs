//! The HPA example under rising and falling load, with Kubernetes' own controller and the nodes' own metric.

use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};
use tim_crds::TimCluster;
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::tim_cluster::{Cluster, is_settled};
use tim_e2e::kubernetes::wait::until_there;
use tim_e2e::kubernetes::{Sandbox, repository_root};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use crate::cluster::chatting::until_spread;

/// The machine's address in the test cluster's network.
const HOST: &str = "198.18.0.1";
const API_SERVICE: &str = "v1beta2.custom.metrics.k8s.io";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_hpa_follows_the_sessions_without_flapping() -> anyhow::Result<()> {
    Sandbox::run("autoscale", async |sandbox| {
        let _adapter = start_adapter(sandbox).await?;
        let result = rise_and_fall(sandbox).await;
        // An unavailable API would block the deletion of every namespace.
        sandbox.kubectl(&["delete", "apiservice", API_SERVICE]).await?;
        result
    })
    .await
}

async fn rise_and_fall(sandbox: &Sandbox) -> anyhow::Result<()> {
    let cluster = Cluster::of_the_examples(sandbox).await?;
    let server = cluster.service().await?;
    let plan = |name, pairs| Plan {
        pairs,
        interval: Duration::from_secs(2),
        ..Plan::named(name)
    };
    let steady = Chat::start(&plan("steady", 6), |_| server.clone()).await?;
    sandbox.apply(&small_example()?.to_string()).await?;
    let peak = Chat::start(&plan("peak", 8), |_| server.clone()).await?;
    let rising = counts_until(&cluster, 5).await?;
    let generation = cluster.get().await?.metadata.generation;
    until_spread(sandbox, 5, 28).await?;
    anyhow::ensure!(
        cluster.get().await?.metadata.generation == generation,
        "the HPA reacted to rebalancing"
    );
    peak.end().await?;
    let falling = counts_until(&cluster, 3).await?;
    anyhow::ensure!(
        rising.is_sorted() && falling.iter().rev().is_sorted(),
        "{rising:?}, then {falling:?}"
    );
    let tally = steady.end().await?;
    eprintln!("figure: nodes {rising:?}, then {falling:?}; {tally:?}");
    Ok(())
}

/// Returns the values that `spec.replicas` takes until this many nodes serve.
async fn counts_until(cluster: &Cluster, nodes: i32) -> anyhow::Result<Vec<i32>> {
    let mut counts = Vec::new();
    let is_reached = |object: &TimCluster| {
        counts.push(object.spec.replicas);
        is_settled(object, nodes)
    };
    until_there(&cluster.api, "chat", &format!("{nodes} nodes"), is_reached).await?;
    counts.dedup();
    Ok(counts)
}

/// Returns the example with six sessions per node and short periods.
fn small_example() -> anyhow::Result<Value> {
    let mut hpa: Value = serde_yaml::from_str(&std::fs::read_to_string(
        repository_root().join("examples/hpa.yaml"),
    )?)?;
    hpa["spec"]["metrics"][0]["pods"]["target"]["averageValue"] = json!("6");
    for direction in ["scaleUp", "scaleDown"] {
        let rules = &mut hpa["spec"]["behavior"][direction];
        rules["stabilizationWindowSeconds"] = json!(20);
        rules["policies"][0]["periodSeconds"] = json!(10);
    }
    Ok(hpa)
}

async fn start_adapter(sandbox: &Sandbox) -> anyhow::Result<Child> {
    let key = rcgen::KeyPair::generate()?;
    let certificate = rcgen::CertificateParams::new(vec![HOST.to_owned()])?.self_signed(&key)?;
    let pem = tempfile::NamedTempFile::new()?;
    std::fs::write(
        pem.path(),
        format!("{}{}", key.serialize_pem(), certificate.pem()),
    )?;
    let mut adapter = Command::new("python3")
        .arg(repository_root().join("e2e/kubernetes/metrics_adapter.py"))
        .arg(HOST)
        .arg(pem.path())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut lines = BufReader::new(adapter.stdout.take().context("no pipe")?).lines();
    let port: u16 = lines
        .next_line()
        .await?
        .context("the adapter has exited")?
        .parse()?;
    let metadata = json!({"name": "metrics", "labels": {"kubernetes.io/service-name": "metrics"}});
    for object in [
        json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"name": "https", "port": 443}]}}),
        json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4",
            "endpoints": [{"addresses": [HOST], "conditions": {"ready": true}}], "ports": [{"name": "https", "port": port}],
        }),
        json!({
            "apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": {"name": API_SERVICE},
            "spec": {
                "group": "custom.metrics.k8s.io", "version": "v1beta2", "groupPriorityMinimum": 100, "versionPriority": 100,
                "service": {"namespace": sandbox.namespace, "name": "metrics"}, "insecureSkipTLSVerify": true,
            },
        }),
    ] {
        sandbox.apply(&object.to_string()).await?;
    }
    Ok(adapter)
}
