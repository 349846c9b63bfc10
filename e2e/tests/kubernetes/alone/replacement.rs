//! Under checked chat: a failed canary, a move to another StorageClass, and lost machines.

use anyhow::Context as _;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use serde_json::{Value, json};
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::command::{expect, kubectl};
use tim_e2e::kubernetes::progress::NO_TIMEOUT;
use tim_e2e::kubernetes::tim_cluster::Cluster;
use tim_e2e::kubernetes::wait::until_there;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_a_killed_canary_stops_an_update_and_nodes_are_replaced() -> anyhow::Result<()> {
    Sandbox::run("replace", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let server = cluster.service().await?;
        let mut chat = Chat::start(&Plan::named("replace"), |_| server.clone()).await?;
        chat.until_all_chat(5).await?;
        Box::pin(fail_a_canary(sandbox, &cluster)).await?;
        chat.until_all_chat(5).await?;
        change_the_class(sandbox, &cluster).await?;
        chat.until_all_chat(5).await?;
        lose_a_machine(sandbox, &cluster, Replacer::Administrator).await?;
        chat.until_all_chat(5).await?;
        eprintln!("nodes replaced: {:?}", chat.end().await?);
        Ok(())
    })
    .await
}

/// It needs a new cluster: after a replacement, no pod may have a machine to itself.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_the_operator_replaces_the_pod_of_a_lost_machine() -> anyhow::Result<()> {
    Sandbox::run("lost", async |sandbox| {
        let cluster = Cluster::of_the_examples(sandbox).await?;
        let server = cluster.service().await?;
        let mut chat = Chat::start(&Plan::named("lost"), |_| server.clone()).await?;
        chat.until_all_chat(5).await?;
        lose_a_machine(sandbox, &cluster, Replacer::Operator).await?;
        chat.until_all_chat(5).await?;
        eprintln!("node replaced: {:?}", chat.end().await?);
        Ok(())
    })
    .await
}

async fn fail_a_canary(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let rollout = json!({"canary": {"soakSeconds": 86_400, "maxErrorPercent": 100}});
    cluster
        .patch(json!({"rollout": rollout, "config": {"inline": {"sessions.undelivered_check_seconds": 30}}}))
        .await?;
    let canary = |cluster: &tim_crds::TimCluster| cluster.status.clone()?.rollout?.canary;
    let counts = |cluster: &tim_crds::TimCluster| {
        canary(cluster)
            .and_then(|canary| canary.baseline)
            .is_some_and(|totals| totals.stored > 0)
    };
    let soaking = until_there(&cluster.api, "chat", "a canary with message counts", counts).await?;
    let node = canary(&soaking).context("no canary")?.node;
    sandbox
        .surroundings
        .signal("KILL", &sandbox.namespace, &node)
        .await?;
    cluster.until_condition("Stalled", "True", "TIM-K122").await?;
    let updated = cluster.get().await?.status.context("no status")?.updated_replicas;
    anyhow::ensure!(updated == 1, "{updated} nodes were updated");
    cluster
        .patch(json!({"config": {"inline": {"sessions.undelivered_check_seconds": null}}}))
        .await?;
    cluster.until_serving(3).await.map(drop)
}

async fn change_the_class(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let mut class: Value =
        serde_json::from_str(&kubectl(&["get", "storageclass/standard", "--output=json"]).await?)?;
    class["metadata"] = json!({"name": "fast"});
    sandbox.apply(&class.to_string()).await?;
    cluster
        .patch(json!({"storage": {"storageClassName": "fast"}}))
        .await?;
    let replaced = sandbox.tim(&["replace", "chat-0", "--yes", NO_TIMEOUT]).await?;
    anyhow::ensure!(replaced.success, "{replaced:?}");
    for (claim, wanted) in [("data-chat-0", "fast"), ("data-chat-1", "standard")] {
        let claim = json!(sandbox.api::<PersistentVolumeClaim>().get(claim).await?);
        anyhow::ensure!(claim["spec"]["storageClassName"] == wanted, "{claim:#}");
    }
    cluster.until_serving(3).await.map(drop)
}

/// Who decides to replace the pod of a lost machine.
#[derive(Clone, Copy)]
enum Replacer {
    Administrator,
    Operator,
}

/// Suspends the kubelet of a machine that has one pod of the namespace, and kills that pod's process.
async fn lose_a_machine(sandbox: &Sandbox, cluster: &Cluster, replacer: Replacer) -> anyhow::Result<()> {
    let template = "--output=jsonpath={range .items[*]}{.metadata.name} {.spec.nodeName}{'\\n'}{end}";
    let listed = sandbox.kubectl(&["get", "pods", template]).await?;
    let places: Vec<(&str, &str)> = listed.lines().filter_map(|line| line.split_once(' ')).collect();
    let is_alone = |(pod, machine): &&(&str, &str)| {
        pod.starts_with("chat-") && places.iter().filter(|(_, other)| other == machine).count() == 1
    };
    let (pod, machine) = places
        .iter()
        .find(is_alone)
        .with_context(|| format!("no node has its own machine:\n{listed}"))?;
    let state = std::env::var("TIM_TEST_STATE").unwrap_or_else(|_| "/tmp/tim-test-cluster".to_owned());
    let kubelet = std::fs::read_to_string(format!("{state}/run/kubelet-{machine}.pid"))?;
    expect("kill", &["-STOP", kubelet.trim()], None).await?;
    let outcome = async {
        sandbox
            .surroundings
            .signal("KILL", &sandbox.namespace, pod)
            .await?;
        // What Kubernetes does after five minutes.
        sandbox
            .kubectl(&["delete", "pod", pod, "--grace-period=1", "--wait=false"])
            .await?;
        let stalled = cluster.until_condition("Stalled", "True", "TIM-K123").await?;
        anyhow::ensure!(
            stalled
                .message
                .contains(&format!("{pod} is stuck Terminating on {machine}")),
            "{stalled:?}"
        );
        match replacer {
            Replacer::Administrator => {
                let replaced = sandbox
                    .tim(&["replace", pod, "--force", "--yes", NO_TIMEOUT])
                    .await?;
                anyhow::ensure!(replaced.success, "{replaced:?}");
            }
            Replacer::Operator => {
                let claims = sandbox.api::<PersistentVolumeClaim>();
                let name = format!("data-{pod}");
                let lost = claims.get(&name).await?.metadata.uid;
                cluster
                    .patch(json!({"disruption": {"replaceLostPodAfterSeconds": 30}}))
                    .await?;
                until_there(&claims, &name, "a new claim", |claim| claim.metadata.uid != lost).await?;
            }
        }
        cluster.until_serving(3).await.map(drop)
    }
    .await;
    expect("kill", &["-CONT", kubelet.trim()], None).await?;
    kubectl(&[
        "wait",
        "--for=condition=Ready",
        &format!("node/{machine}"),
        NO_TIMEOUT,
    ])
    .await?;
    outcome
}
