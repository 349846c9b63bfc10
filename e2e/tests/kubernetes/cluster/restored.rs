//! A namespace that a backup tool recreates: its objects have new UIDs, no owners and no status.

use anyhow::Context as _;
use serde_json::{Value, json};
use tim_crds::{TimRepartition, TimRepartitionStatus};
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;
use tim_e2e::kubernetes::{Sandbox, command};

/// Returns the objects of these kinds as a backup tool restores them.
async fn export(sandbox: &Sandbox, kinds: &str) -> anyhow::Result<String> {
    let mut list: Value = serde_json::from_str(&sandbox.kubectl(&["get", kinds, "--output=json"]).await?)?;
    let objects = list["items"].as_array_mut().context("no items")?;
    objects.retain(|object| object["metadata"]["name"] != "default");
    for object in objects {
        object.as_object_mut().context("no object")?.remove("status");
        let metadata = object["metadata"].as_object_mut().context("no metadata")?;
        metadata.retain(|field, _| ["name", "labels", "annotations", "finalizers"].contains(&field.as_str()));
    }
    Ok(list.to_string())
}

async fn import(sandbox: &Sandbox, list: &str) -> anyhow::Result<()> {
    let arguments = ["--namespace", &sandbox.namespace, "create", "--filename=-"];
    command::expect("kubectl", &arguments, Some(list)).await.map(drop)
}

/// Waits until the repartition has completed, and returns its status without the conditions.
async fn completed(sandbox: &Sandbox, name: &str) -> anyhow::Result<TimRepartitionStatus> {
    let is_over = |object: &TimRepartition| {
        let object = json!(object);
        object["status"]["phase"] == "Completed" && object["metadata"]["finalizers"][0].is_null()
    };
    let object = until_there(&sandbox.api(), name, "it has completed", is_over).await?;
    let mut status = object.status.context("no status")?;
    status.conditions.clear();
    Ok(status)
}

/// Splits a range and merges it back, so that both operations would be valid again.
async fn split_and_merge(sandbox: &Sandbox) -> anyhow::Result<Vec<(&'static str, TimRepartitionStatus)>> {
    let mut results = Vec::new();
    for (name, operation) in [
        (
            "split",
            json!({"from": 0, "at": [524_288], "targets": [{"database": "d1"}]}),
        ),
        ("merge", json!({"from": 524_288})),
    ] {
        let spec = json!({"clusterRef": {"name": "chat"}, "operation": {name: operation}});
        let object = json!({"apiVersion": tim_crds::API_VERSION, "kind": "TimRepartition", "metadata": {"name": name}, "spec": spec});
        sandbox.apply(&object.to_string()).await?;
        results.push((name, completed(sandbox, name).await?));
    }
    Ok(results)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_restore_into_another_namespace_names_the_id_and_repeats_no_repartition() -> anyhow::Result<()>
{
    Sandbox::run("moved", async |target| {
        // The databases outlive the original namespace. The nodes' volumes, with their record of operations,
        // do not.
        target.apply_file("examples/postgresql.yaml").await?;
        let source = Sandbox::create(target.surroundings.clone(), "original").await?;
        let dsn = |name| {
            format!(
                "--from-literal={name}=postgres://tim:timcluster@postgresql.{}:5432/{name}",
                target.namespace
            )
        };
        source
            .kubectl(&["create", "secret", "generic", "dsns", &dsn("d0"), &dsn("d1")])
            .await?;
        let databases =
            ["d0", "d1"].map(|name| json!({"name": name, "dsnSecretRef": {"name": "dsns", "key": name}}));
        let mut spec = json!({
            "replicas": 2,
            "databases": databases,
            "partitioning": {"layout": [{"from": 0, "database": "d0"}]},
            "drain": {"settleSeconds": 0, "timeoutSeconds": 10},
            "pod": {"terminationGracePeriodSeconds": 45},
        });
        let original = Cluster::apply(&source, spec.clone()).await?;
        let id = original.until_serving(2).await?.cluster_id();
        let results = split_and_merge(&source).await?;
        let backup = export(
            &source,
            "secrets,serviceaccounts,statefulsets,timclusters,timrepartitions",
        )
        .await?;
        source.delete_and_wait().await?;

        import(target, &backup).await?;
        let cluster = Cluster::of(target, "chat");
        let stalled = cluster.until_condition("Stalled", "True", "TIM-K126").await?;
        anyhow::ensure!(
            stalled.message.ends_with(&format!("spec.clusterId: {id}")),
            "{stalled:?}"
        );
        cluster
            .until_pods("the restored pods run", |pods| {
                pods.len() == 2
                    && pods
                        .values()
                        .all(|pod| json!(pod)["status"]["phase"] == "Running")
            })
            .await?;
        target
            .kubectl(&["delete", "timcluster", "chat", "--cascade=orphan"])
            .await?;
        spec["clusterId"] = id.into();
        Cluster::apply(target, spec).await?;
        cluster.until_serving(2).await?;

        let nodes = [cluster.node(0).await?, cluster.node(1).await?];
        let plan = Plan {
            pairs: 1,
            ..Plan::named("moved")
        };
        let mut chat = Chat::start(&plan, |person| nodes[person % 2].clone()).await?;
        chat.until_all_chat(3).await?;
        chat.end().await?;
        for (name, before) in results {
            let after = completed(target, name).await?;
            anyhow::ensure!(after == before, "{before:?} became {after:?}");
        }
        Ok(())
    })
    .await
}
