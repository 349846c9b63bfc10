//! Moving the operator between release names, namespaces and ways of installing, as `docs/how-to/install.md` describes it.

use serde_json::json;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::command::{expect, helm, kubectl, run};
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::surroundings::{OPERATOR, OPERATOR_NAMESPACE, OPERATOR_RELEASE};
use tim_e2e::kubernetes::tim_cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn full_a_cluster_survives_every_move_of_the_operator() -> anyhow::Result<()> {
    Sandbox::run("reinstall", async |sandbox| {
        let cluster = Cluster::apply(sandbox, json!({"replicas": 0})).await?;
        let uid = cluster.until_serving(0).await?.metadata.uid;
        let home = format!("--namespace={OPERATOR_NAMESPACE}");
        let values = helm(&["get", "values", OPERATOR_RELEASE, &home, "--output=yaml"]).await?;
        helm(&["uninstall", OPERATOR_RELEASE, &home]).await?;
        let moved = move_away(sandbox).await;

        let chart = std::env::var("TIM_TEST_CHART").unwrap_or_else(|_| "charts/tim-operator".to_owned());
        let install = [
            "install",
            OPERATOR_RELEASE,
            &chart,
            &home,
            "--values=-",
            "--take-ownership",
            "--force-conflicts",
        ];
        expect("helm", &install, Some(&values)).await?;
        kubectl(&[&home, "rollout", "status", &format!("deployment/{OPERATOR}")]).await?;
        moved?;
        cluster.patch(json!({"drain": {"settleSeconds": 1}})).await?;
        anyhow::ensure!(
            cluster.until_serving(0).await?.metadata.uid == uid,
            "the TimCluster was replaced"
        );
        Ok(())
    })
    .await
}

/// Installs the chart under another name and namespace, then the plain manifests.
async fn move_away(sandbox: &Sandbox) -> anyhow::Result<()> {
    let namespace = format!("--namespace={}", sandbox.namespace);
    let install = ["install", "moved", "charts/tim-operator", &namespace];
    let refused = run("helm", &install, None).await?;
    anyhow::ensure!(
        refused.stderr.contains("invalid ownership metadata"),
        "{refused:?}"
    );
    helm(&[&install[..], &["--take-ownership", "--force-conflicts"]].concat()).await?;
    helm(&["uninstall", "moved", &namespace, NO_TIMEOUT]).await?;
    let manifests = "--filename=charts/manifests/tim-operator.yaml";
    kubectl(&["apply", "--server-side", "--force-conflicts", manifests])
        .await
        .map(drop)
}
