//! Deleting a cluster leaves only what the spec retains.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use kube::ResourceExt as _;
use serde_json::json;
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until;
use tim_test_support::Progress;

use super::life::uids;

/// The kinds that the operator creates, directly or through Kubernetes.
const KINDS: &str = "timclusters,timrepartitions,statefulsets,controllerrevisions,pods,services,endpointslices,configmaps,secrets,\
                     serviceaccounts,persistentvolumeclaims,poddisruptionbudgets,networkpolicies";
/// Makes `kubectl get` list only objects that have an owner.
const OWNED: &str = "--output=go-template={{range .items}}{{if .metadata.ownerReferences}}{{.kind}}/{{.metadata.name}} {{end}}{{end}}";
/// Poll interval.
const LOOK_PAUSE: Duration = Duration::from_millis(500);

/// Returns a sandbox's objects, except those that Kubernetes creates in every namespace.
async fn objects(sandbox: &Sandbox) -> anyhow::Result<BTreeSet<String>> {
    let names = sandbox.kubectl(&["get", KINDS, "--output=name"]).await?;
    let of_kubernetes = ["configmap/kube-root-ca.crt", "serviceaccount/default"];
    Ok(names
        .lines()
        .filter(|name| !of_kubernetes.contains(name))
        .map(str::to_owned)
        .collect())
}

/// Creates the minimal cluster with a NetworkPolicy and that retention policy, deletes it, and returns the
/// remaining objects.
async fn left_by(sandbox: &Sandbox, retain: &str) -> anyhow::Result<BTreeSet<String>> {
    let yaml = format!(
        "apiVersion: timcluster.io/v1alpha1\nkind: TimCluster\nmetadata: {{name: minimal}}\nspec:\n  \
         networkPolicy: {{enabled: true}}\n  storage: {{retain: {{whenDeleted: {retain}}}}}\n"
    );
    sandbox.apply(&yaml).await?;
    let cluster = Cluster::of(sandbox, "minimal");
    cluster.until_serving(1).await?;
    let made = objects(sandbox).await?;
    anyhow::ensure!(made.len() > 10, "not much was made: {made:?}");
    let begin = Instant::now();
    sandbox
        .kubectl(&["delete", "timcluster", "minimal", "--wait=false"])
        .await?;
    until(&cluster.api, "minimal", "it is gone", |object| object.is_none()).await?;
    eprintln!("deleted in {:.1} s ({retain})", begin.elapsed().as_secs_f32());
    objects_at_rest(sandbox).await
}

/// Returns the remaining objects once the garbage collector has deleted all that have an owner.
async fn objects_at_rest(sandbox: &Sandbox) -> anyhow::Result<BTreeSet<String>> {
    let mut progress = Progress::start();
    loop {
        let owned = sandbox.kubectl(&["get", KINDS, OWNED]).await?;
        if owned.trim().is_empty() {
            return objects(sandbox).await;
        }
        progress
            .observe(&owned)
            .with_context(|| format!("these outlive their owner: {owned}"))?;
        // No watch sees all kinds at once.
        tokio::time::sleep(LOOK_PAUSE).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_deletion_leaves_the_volume_the_storage_key_the_ca_and_the_token() -> anyhow::Result<()> {
    Sandbox::run("retain", async |sandbox| {
        let left = left_by(sandbox, "Retain").await?;
        let wanted = [
            "persistentvolumeclaim/data-minimal-0",
            "secret/minimal-administrator",
            "secret/minimal-ca",
            "secret/minimal-storage",
        ];
        anyhow::ensure!(left == wanted.map(str::to_owned).into(), "{left:?}");
        // The same cluster can be recreated from them.
        sandbox.apply_file("examples/01-minimal.yaml").await?;
        Cluster::of(sandbox, "minimal").until_serving(1).await?;
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_deletion_leaves_nothing_where_the_spec_retains_nothing() -> anyhow::Result<()> {
    Sandbox::run("delete", async |sandbox| {
        let left = left_by(sandbox, "Delete").await?;
        anyhow::ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_orphaned_pods_keep_serving_and_are_adopted() -> anyhow::Result<()> {
    Sandbox::run("orphan", async |sandbox| {
        let spec = |retain: &str| json!({"storage": {"retain": {"whenDeleted": retain}}});
        let cluster = Cluster::apply(sandbox, spec("Retain")).await?;
        cluster.until_serving(1).await?;
        let before = uids(&cluster).await?;
        let server = cluster.service().await?;
        let plan = Plan {
            pairs: 1,
            ..Plan::named("orphan")
        };
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        for finalizers in [0, 1] {
            anyhow::ensure!(cluster.get().await?.finalizers().len() == finalizers);
            sandbox
                .kubectl(&["delete", "timcluster", "chat", "--cascade=orphan"])
                .await?;
            chat.until_all_chat(3).await?;
            Cluster::apply(sandbox, spec("Delete")).await?;
            cluster.until_condition("Reconciled", "True", "").await?;
            anyhow::ensure!(uids(&cluster).await? == before, "the pod was replaced");
        }
        let tally = chat.end().await?;
        anyhow::ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");

        sandbox.kubectl(&["delete", "timcluster", "chat"]).await?;
        let left = objects_at_rest(sandbox).await?;
        anyhow::ensure!(left.is_empty(), "not adopted: {left:?}");
        Ok(())
    })
    .await
}
