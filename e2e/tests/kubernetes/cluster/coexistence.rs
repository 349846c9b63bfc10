//! Other tools in the namespace: kubectl, backups and GitOps controllers.

use anyhow::Context as _;
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Secret};
use kube::{Api, ResourceExt as _};
use serde_json::{Value, json};
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::{Sandbox, command};

use super::life::uids;

const KINDS: &str = "statefulsets,services,secrets,serviceaccounts,poddisruptionbudgets";

/// Returns the cluster's objects of these kinds.
pub(super) async fn objects(sandbox: &Sandbox, cluster: &Cluster, kinds: &str) -> anyhow::Result<Vec<Value>> {
    let list = sandbox
        .kubectl(&["get", kinds, "--selector", &cluster.labels(), "--output=json"])
        .await?;
    Ok(serde_json::from_value(
        serde_json::from_str::<Value>(&list)?["items"].take(),
    )?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_restored_objects_are_adopted_and_copies_are_ignored() -> anyhow::Result<()> {
    Sandbox::run("restore", async |sandbox| {
        let cluster = Cluster::apply(sandbox, json!({"replicas": 0})).await?;
        cluster.until_condition("Reconciled", "True", "").await?;
        let mut backup = objects(sandbox, &cluster, KINDS).await?;
        for object in &mut backup {
            let metadata = object["metadata"].take();
            object["metadata"] = json!({"name": metadata["name"], "labels": metadata["labels"], "annotations": metadata["annotations"]});
            if object["kind"] == "Service" && object["spec"]["clusterIP"] != "None" {
                let spec = object["spec"].as_object_mut().context("no spec")?;
                spec.retain(|field, _| !field.starts_with("clusterIP"));
            }
        }
        // The operator must protect the storage key again.
        for key in backup.iter_mut().filter(|object| object["metadata"]["name"] == "chat-storage") {
            key["metadata"]["annotations"].take();
        }

        let target = Sandbox::create(sandbox.surroundings.clone(), "restored").await?;
        let list = json!({"apiVersion": "v1", "kind": "List", "items": backup}).to_string();
        command::expect("kubectl", &["--namespace", &target.namespace, "create", "--filename=-"], Some(&list)).await?;
        target.kubectl(&["expose", "service", "chat", "--name=chat-public"]).await?;
        let before = objects(&target, &cluster, KINDS).await?;
        let restored = Cluster::apply(&target, json!({"replicas": 0, "clusterId": cluster.get().await?.cluster_id()})).await?;
        restored.until_condition("Reconciled", "True", "").await?;

        let uid = restored.get().await?.uid();
        let after = objects(&target, &restored, KINDS).await?;
        anyhow::ensure!(after.len() == before.len(), "{after:#?}");
        for (before, after) in before.iter().zip(&after) {
            let metadata = &after["metadata"];
            // The configuration names the namespace, so it is a new revision.
            let is_config = metadata["labels"]["app.kubernetes.io/component"] == "config";
            anyhow::ensure!(is_config || before["metadata"]["uid"] == metadata["uid"], "replaced: {metadata}");
            let unowned = ["chat-public", "chat-storage", "chat-ca", "chat-administrator"];
            let unowned = unowned.iter().any(|name| metadata["name"] == *name);
            let owner = metadata["ownerReferences"][0]["uid"].as_str();
            anyhow::ensure!(owner == uid.as_deref().filter(|_| !unowned), "{metadata}");
        }
        ensure_protected(&target.api::<Secret>().get("chat-storage").await?)?;
        target.delete().await
    })
    .await
}

fn ensure_protected(object: &impl kube::Resource) -> anyhow::Result<()> {
    let options = object.annotations().get("argocd.argoproj.io/sync-options");
    anyhow::ensure!(
        options.is_some_and(|options| options == "Prune=false,Delete=false"),
        "{} can be pruned",
        object.name_any()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_node_knows_its_zone_and_follows_rollout_restart_and_reloader() -> anyhow::Result<()> {
    Sandbox::run("habits", async |sandbox| {
        let cluster = Cluster::apply(sandbox, json!({"drain": {"settleSeconds": 0}})).await?;
        cluster.until_serving(1).await?;
        ensure_protected(&sandbox.api::<Secret>().get("chat-storage").await?)?;
        ensure_protected(&sandbox.api::<PersistentVolumeClaim>().get("data-chat-0").await?)?;

        let pod = json!(cluster.pods().await?.remove("chat-0"));
        let nodes: Api<Node> = Api::all(sandbox.surroundings.client.clone());
        let machine = nodes
            .get(pod["spec"]["nodeName"].as_str().context("not scheduled")?)
            .await?;
        let zone = machine
            .labels()
            .get("topology.kubernetes.io/zone")
            .cloned()
            .unwrap_or_default();
        let url = format!(
            "http://{}:5082/status",
            pod["status"]["podIP"].as_str().context("no address")?
        );
        let status = command::expect("curl", &["--silent", "--fail", &url], None).await?;
        anyhow::ensure!(
            status.contains(&format!(r#""zone":"{zone}""#)),
            "not in {zone}: {status}"
        );

        let annotations = &pod["metadata"]["annotations"];
        anyhow::ensure!(
            annotations["kubectl.kubernetes.io/default-container"] == "node",
            "{annotations}"
        );

        for request in [
            "rollout restart statefulset/chat",
            "set env statefulset/chat STAKATER_OTLP_SECRET=1",
        ] {
            let before = uids(&cluster).await?;
            sandbox.kubectl(&Vec::from_iter(request.split(' '))).await?;
            cluster
                .until_pods("a new pod", |pods| {
                    pods.values().any(|pod| pod.uid().as_ref() != before.first())
                })
                .await?;
            cluster.until_serving(1).await?;
        }
        Ok(())
    })
    .await
}
