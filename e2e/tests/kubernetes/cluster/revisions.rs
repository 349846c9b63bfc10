//! Each pod keeps the configuration that it was created with.

use serde_json::json;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::Cluster;

use super::life::uids;
use super::quiet::operator_metrics;

async fn configure(sandbox: &Sandbox, toml: &str) -> anyhow::Result<()> {
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "settings"}, "stringData": {"tim.toml": toml}});
    sandbox.apply(&secret.to_string()).await
}

/// Returns the values of the cluster's series in the operator's metrics that contain all of `parts`.
async fn gauge(sandbox: &Sandbox, parts: &[&str]) -> anyhow::Result<Vec<String>> {
    let metrics = operator_metrics().await?;
    let lines = metrics
        .lines()
        .filter(|line| line.contains(&sandbox.namespace) && parts.iter().all(|part| line.contains(part)));
    Ok(lines
        .filter_map(|line| line.rsplit(' ').next())
        .map(str::to_owned)
        .collect())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_killed_node_restarts_with_the_configuration_of_its_revision() -> anyhow::Result<()> {
    Sandbox::run("revisions", async |sandbox| {
        configure(sandbox, "storage.connections_max = 4").await?;
        let spec = json!({"config": {"secretRefs": [{"name": "settings"}]}, "drain": {"settleSeconds": 0}});
        let cluster = Cluster::apply(sandbox, spec).await?;
        cluster.until_serving(1).await?;
        let before = uids(&cluster).await?;

        configure(sandbox, "storage.connection_max = 4").await?;
        cluster.until_condition("Stalled", "True", "TIM-C101").await?;
        // The kubelet refreshes a pod's volumes before it restarts a container.
        sandbox
            .surroundings
            .signal("KILL", &sandbox.namespace, "chat-0")
            .await?;
        cluster
            .until_pods("the node is ready again", |pods| {
                let node = &json!(pods.get("chat-0"))["status"]["containerStatuses"][0];
                node["restartCount"] == 1 && node["ready"] == true
            })
            .await?;
        cluster.until_condition("Degraded", "True", "TIM-C101").await?;
        anyhow::ensure!(uids(&cluster).await? == before, "the node was replaced");
        anyhow::ensure!(gauge(sandbox, &["type=\"Stalled", "status=\"True"]).await? == ["1"]);
        anyhow::ensure!(gauge(sandbox, &["node_fallback"]).await? == ["1"]);

        // Only the node can tell that no source provides webhooks.secret_file.
        configure(sandbox, "webhooks.url = \"https://localhost/\"").await?;
        let degraded = cluster.until_condition("Degraded", "True", "TIM-C105").await?;
        anyhow::ensure!(
            degraded.message.contains("chat-0: webhooks.secret_file"),
            "{degraded:?}"
        );

        configure(sandbox, "storage.connections_max = 5").await?;
        cluster.until_condition("Reconciled", "True", "").await?;
        anyhow::ensure!(gauge(sandbox, &["node_fallback"]).await? == ["0"]);
        let selector = "--selector=app.kubernetes.io/component=config";
        let left = sandbox
            .kubectl(&["get", "secrets", selector, "--output=name"])
            .await?;
        anyhow::ensure!(left.lines().count() == 1, "{left}");
        Ok(())
    })
    .await
}
