//! Moving the operator between release names, namespaces and ways of installing, as `docs/how-to/install.md`
//! describes it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use serde_json::json;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::command::{expect, helm, kubectl, run};
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::test_cluster::{OPERATOR, OPERATOR_NAMESPACE, OPERATOR_RELEASE};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_all;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_cluster_survives_every_move_of_the_operator() -> anyhow::Result<()> {
    Sandbox::run("reinstall", async |sandbox| {
        let cluster = Cluster::apply(sandbox, json!({"replicas": 0})).await?;
        let uid = cluster.until_serving(0).await?.metadata.uid;
        let home = format!("--namespace={OPERATOR_NAMESPACE}");
        let values = helm(&["get", "values", OPERATOR_RELEASE, &home, "--output=yaml"]).await?;
        // A pod that outlives its roles would leave refused requests in the audit log.
        let deployment = format!("deployment/{OPERATOR}");
        kubectl(&[&home, "scale", &deployment, "--replicas=0"]).await?;
        let pods = Api::<Pod>::namespaced(sandbox.surroundings.client.clone(), OPERATOR_NAMESPACE);
        let labels = format!("app.kubernetes.io/name={OPERATOR}");
        until_all(&pods, &labels, "the operator has stopped", BTreeMap::is_empty).await?;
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
        kubectl(&[&home, "rollout", "status", &deployment]).await?;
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
