//! An evaluation database without a default StorageClass, with a wrong one, over a quota, and on a class that
//! cannot expand. The status names each cause, and each correction takes effect.

use anyhow::ensure;
use serde_json::json;
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::tim_cluster::Cluster;

use crate::cluster::managed::template::until_message;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_database_names_each_storage_mistake_and_follows_its_correction() -> anyhow::Result<()> {
    Sandbox::run("storage-classes", async |sandbox| {
        set_default_class(sandbox, false).await?;
        let started = Box::pin(start(sandbox)).await;
        set_default_class(sandbox, true).await?;
        Box::pin(refuse_expansion(sandbox, &started?)).await
    })
    .await
}

async fn set_default_class(sandbox: &Sandbox, is_default: bool) -> anyhow::Result<()> {
    let annotation = format!("storageclass.kubernetes.io/is-default-class={is_default}");
    let arguments = ["annotate", "--overwrite", "storageclass/standard", &annotation];
    sandbox.kubectl(&arguments).await.map(drop)
}

async fn start(sandbox: &Sandbox) -> anyhow::Result<Cluster> {
    // The node's volume fits, but the database's default of 2Gi does not.
    let hard = json!({"sized.storageclass.storage.k8s.io/requests.storage": "2000Mi"});
    let quota = json!({"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "storage"}, "spec": {"hard": hard}});
    sandbox.apply(&quota.to_string()).await?;
    let spec = json!({"replicas": 1, "storage": {"size": "1Gi"}, "managedDatabases": {"count": 1}});
    let cluster = Cluster::apply(sandbox, spec).await?;
    until_message(
        &cluster,
        "db-1",
        "TIM-K156 claim data-chat-db-1-0: it names no StorageClass",
    )
    .await?;

    let class = |name: &str| json!({"storage": {"storageClassName": name}});
    cluster.patch(class("standart")).await?;
    until_message(&cluster, "db-1", "\"standart\" not found").await?;
    cluster
        .until_condition("DatabasesReady", "False", "TIM-K156")
        .await?;

    cluster.patch(class("sized")).await?;
    until_message(&cluster, "db-1", "exceeded quota").await?;
    cluster.until_condition("Stalled", "True", "TIM-K111").await?;

    cluster
        .patch(json!({"managedDatabases": {"capacity": "64Mi"}}))
        .await?;
    cluster.until_serving(1).await?;
    cluster.until_condition("Ready", "True", "").await?;
    Ok(cluster)
}

async fn refuse_expansion(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let server = cluster.service().await?;
    let plan = Plan {
        pairs: 1,
        ..Plan::named("classes")
    };
    let mut chat = Chat::start(&plan, |_| server.clone()).await?;
    cluster
        .patch(json!({"managedDatabases": {"capacity": "128Mi"}}))
        .await?;
    let stalled = cluster.until_condition("Stalled", "True", "TIM-K110").await?;
    ensure!(stalled.message.ends_with("capacity to 64Mi"), "{stalled:?}");

    // Other changes continue.
    let overlay = json!({"metadata": {"labels": {"team": "chat"}}});
    cluster
        .patch(json!({"managedDatabases": {"podOverlay": overlay}}))
        .await?;
    // A deleted part is restored at once, and from the current spec.
    sandbox
        .kubectl(&["delete", "service/chat-db-1", "--wait=false"])
        .await?;
    let labelled = "--for=jsonpath={.spec.template.metadata.labels.team}=chat";
    sandbox
        .kubectl(&["wait", labelled, "statefulset/chat-db-1", NO_TIMEOUT])
        .await?;
    sandbox
        .kubectl(&["wait", "--for=create", "service/chat-db-1", NO_TIMEOUT])
        .await?;

    cluster
        .patch(json!({"managedDatabases": {"capacity": "64Mi"}}))
        .await?;
    cluster.until_condition("Ready", "True", "").await?;
    chat.until_all_chat(3).await?;
    eprintln!("storage classes: {:?}", chat.end().await?);
    Ok(())
}
