//! Kubernetes refuses part of the spec: the rest is applied, and the status names the cause.

use k8s_openapi::api::apps::v1::StatefulSet;
use serde_json::json;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::{until, until_there};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_refused_expansion_blocks_nothing_and_can_be_withdrawn() -> anyhow::Result<()> {
    Sandbox::run("expansion", async |sandbox| {
        let cluster = Cluster::apply(sandbox, json!({"drain": {"settleSeconds": 0}})).await?;
        cluster.until_serving(1).await?;
        let quota = ["create", "quota", "storage", "--hard=requests.storage=1Gi"];
        sandbox.kubectl(&quota).await?;
        let counted = "--for=jsonpath={.status.used.requests\\.storage}=1Gi";
        sandbox
            .kubectl(&["wait", "quota/storage", counted, NO_TIMEOUT])
            .await?;

        cluster.patch(json!({"storage": {"size": "2Gi"}})).await?;
        let stalled = cluster.until_condition("Stalled", "True", "TIM-K110").await?;
        anyhow::ensure!(stalled.message.contains("exceeded quota"), "{stalled:?}");
        cluster.patch(json!({"replicas": 0})).await?;
        cluster.until_serving(0).await?;

        let shrunk = cluster.patch(json!({"storage": {"size": "512Mi"}})).await;
        let error = format!(
            "{:#}",
            shrunk.err().unwrap_or_else(|| anyhow::anyhow!("accepted"))
        );
        anyhow::ensure!(
            error.contains("TIM-C104") && error.contains("try: size: 1Gi"),
            "{error}"
        );
        cluster.patch(json!({"storage": {"size": "1024Mi"}})).await?;
        cluster.until_condition("Reconciled", "True", "").await?;
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_refused_pods_and_failing_init_containers_are_reported() -> anyhow::Result<()> {
    Sandbox::run("quota", async |sandbox| {
        sandbox
            .kubectl(&["create", "quota", "q", "--hard=limits.memory=4Gi"])
            .await?;
        sandbox
            .kubectl(&["wait", "quota/q", "--for=jsonpath={.status.used}", NO_TIMEOUT])
            .await?;
        let cluster = Cluster::apply(sandbox, json!({})).await?;
        let stalled = cluster.until_condition("Stalled", "True", "TIM-K111").await?;
        anyhow::ensure!(
            stalled.message.contains("must specify limits.memory"),
            "{stalled:?}"
        );

        let resources = json!({"limits": {"memory": "1Gi"}});
        let setup = json!({
            "name": "setup",
            "image": "localhost/missing:1",
            "imagePullPolicy": "Never",
            "resources": resources,
            "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        });
        let pod = json!({"resources": resources, "overlay": {"spec": {"initContainers": [setup]}}});
        cluster.patch(json!({"pod": pod})).await?;
        let degraded = cluster.until_condition("Degraded", "True", "TIM-K105").await?;
        anyhow::ensure!(degraded.message.contains("localhost/missing:1"), "{degraded:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_recreated_stateful_set_keeps_the_default_image() -> anyhow::Result<()> {
    const OLD_IMAGE: &str = "localhost/tim-node:old";
    Sandbox::run("pinned", async |sandbox| {
        let cluster = Cluster::apply(sandbox, json!({"replicas": 0, "storage": {"size": "1024Mi"}})).await?;
        cluster.until_condition("Reconciled", "True", "").await?;
        // The state after `helm upgrade` with another nodeImage.
        let annotation = format!("timcluster.io/default-image={OLD_IMAGE}");
        sandbox
            .kubectl(&["annotate", "--overwrite", "statefulset/chat", &annotation])
            .await?;
        let sets = sandbox.api::<StatefulSet>();
        let image =
            |set: &StatefulSet| json!(set)["spec"]["template"]["spec"]["containers"][0]["image"].clone();
        let old = until_there(&sets, "chat", "the old image", |set| image(set) == OLD_IMAGE).await?;

        cluster.patch(json!({"storage": {"size": "2Gi"}})).await?;
        let is_new = |set: Option<&StatefulSet>| set.is_some_and(|set| set.metadata.uid != old.metadata.uid);
        let new = until(&sets, "chat", "a new StatefulSet", is_new).await?;
        anyhow::ensure!(new.iter().all(|set| image(set) == OLD_IMAGE), "{new:?}");
        Ok(())
    })
    .await
}
