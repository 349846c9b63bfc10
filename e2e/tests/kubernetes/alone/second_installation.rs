//! Installations in a cluster's namespace, with permissions for that namespace only.

use anyhow::Context as _;
use kube::ResourceExt as _;
use serde_json::json;
use tim_crds::TimRepartition;
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::command::{helm, kubectl};
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::test_cluster::{OPERATOR, OPERATOR_NAMESPACE, node_image, operator_image_values};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;

async fn install(sandbox: &Sandbox, release: &str) -> anyhow::Result<()> {
    let image = operator_image_values();
    let node_image = format!("nodeImage={}", node_image());
    let values = "crds.install=false,rbac.scope=namespaced,replicas=1";
    let mut arguments = vec![
        "install",
        release,
        "charts/tim-operator",
        "--namespace",
        &sandbox.namespace,
    ];
    arguments.extend([
        "--set",
        values,
        "--set",
        &image,
        "--set",
        &node_image,
        "--wait",
        NO_TIMEOUT,
    ]);
    helm(&arguments).await?;
    let said = helm(&["test", release, "--namespace", &sandbox.namespace, NO_TIMEOUT]).await?;
    anyhow::ensure!(said.contains("Succeeded"), "{said}");
    Ok(())
}

async fn scale_first_installation(replicas: u8) -> anyhow::Result<()> {
    let deployment = format!("deployment/{OPERATOR}");
    let replicas = format!("--replicas={replicas}");
    kubectl(&["--namespace", OPERATOR_NAMESPACE, "scale", &deployment, &replicas]).await?;
    kubectl(&[
        "--namespace",
        OPERATOR_NAMESPACE,
        "rollout",
        "status",
        &deployment,
    ])
    .await
    .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_two_installations_coexist_in_separate_namespaces() -> anyhow::Result<()> {
    Sandbox::run("beside-one", async |one| {
        let two = Sandbox::create(one.surroundings.clone(), "beside-two").await?;
        // The shared installation watches all namespaces, so stop it.
        scale_first_installation(0).await?;
        let outcome = side_by_side(one, &two).await;
        scale_first_installation(2).await?;
        outcome?;
        two.delete().await
    })
    .await
}

async fn side_by_side(one: &Sandbox, two: &Sandbox) -> anyhow::Result<()> {
    install(one, "first").await?;
    install(two, "second").await?;
    for sandbox in [one, two] {
        sandbox.apply_file("examples/01-minimal.yaml").await?;
    }
    for sandbox in [one, two] {
        Cluster::of(sandbox, "minimal").until_serving(1).await?;
    }
    // It has no permission in the other's namespace.
    let account = format!("--as=system:serviceaccount:{}:first-operator", one.namespace);
    let allowed = |namespace: &str| {
        let arguments: Vec<String> = [
            "auth",
            "can-i",
            "list",
            "timclusters",
            "--namespace",
            namespace,
            &account,
        ]
        .into_iter()
        .map(str::to_owned)
        .collect();
        async move {
            let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
            tim_e2e::kubernetes::command::run("kubectl", &arguments, None)
                .await
                .map(|output| output.stdout.trim() == "yes")
        }
    };
    anyhow::ensure!(
        allowed(&one.namespace).await? && !allowed(&two.namespace).await?,
        "rights reach too far or not far enough"
    );
    for (sandbox, release) in [(one, "first"), (two, "second")] {
        sandbox.kubectl(&["delete", "timcluster", "minimal"]).await?;
        helm(&[
            "uninstall",
            release,
            "--namespace",
            &sandbox.namespace,
            "--wait",
            NO_TIMEOUT,
        ])
        .await?;
    }
    kubectl(&["get", "customresourcedefinition", "timclusters.timcluster.io"])
        .await
        .context("the definitions are gone")?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_namespace_is_deleted_together_with_its_operator() -> anyhow::Result<()> {
    Sandbox::run("outside", async |outside| {
        let sandbox = Sandbox::create(outside.surroundings.clone(), "with-operator").await?;
        scale_first_installation(0).await?;
        let outcome = delete_with_operator(&sandbox).await;
        scale_first_installation(2).await?;
        outcome
    })
    .await
}

async fn delete_with_operator(sandbox: &Sandbox) -> anyhow::Result<()> {
    install(sandbox, "own").await?;
    // Earlier releases left a finalizer on both objects.
    let object = |kind: &str, spec| {
        let metadata = json!({"name": "chat", "finalizers": [tim_crds::labels::FINALIZER]});
        json!({"apiVersion": tim_crds::API_VERSION, "kind": kind, "metadata": metadata, "spec": spec})
            .to_string()
    };
    let spec = json!({"drain": {"timeoutSeconds": 10}, "pod": {"terminationGracePeriodSeconds": 45}});
    sandbox.apply(&object("TimCluster", spec)).await?;
    let cancelled =
        json!({"clusterRef": {"name": "chat"}, "operation": {"merge": {"from": 1}}, "cancel": true});
    sandbox.apply(&object("TimRepartition", cancelled)).await?;
    Cluster::of(sandbox, "chat").until_serving(1).await?;
    let is_released = |object: &TimRepartition| object.finalizers().is_empty();
    until_there(&sandbox.api(), "chat", "it has no finalizer", is_released).await?;
    sandbox.delete_and_wait().await
}
