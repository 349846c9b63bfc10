//! The steps of `docs/how-to/split.md`, applied and awaited with Flux's library (`e2e/flux`).

use anyhow::Context as _;
use serde_json::{Value, json};
use tim_crds::TimCluster;
use tim_crds::cluster::{BalanceState, BalanceStatus};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::command::expect;
use tim_e2e::kubernetes::tim_cluster::{Cluster, condition, is_settled};
use tim_e2e::kubernetes::wait::until_there;

use super::layout::create_databases;

/// Database names with their weights.
type Weights = [(&'static str, u32)];

const TWO: &Weights = &[("d0", 1), ("d1", 2)];
const ADDED: &Weights = &[("d0", 1), ("d1", 2), ("d2", 1)];
const EMPTIED: &Weights = &[("d0", 1), ("d1", 2), ("d2", 0)];
const DELETED: &Weights = &[("d0", 1), ("d2", 0)];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_flux_applies_and_awaits_each_change_of_a_balanced_layout() -> anyhow::Result<()> {
    Sandbox::run("flux", async |sandbox| {
        sandbox.apply_file("examples/postgresql.yaml").await?;
        apply(sandbox, TWO, "Automatic", "created").await?;
        until_state(sandbox, BalanceState::Balanced).await?;
        create_databases(sandbox, &["d2"]).await?;

        apply(sandbox, ADDED, "Manual", "configured").await?;
        let status = until_state(sandbox, BalanceState::AwaitingApproval).await?;
        let id = status.plan.context("no plan")?.id;
        let approved = sandbox.tim(&["layout", "chat", "--approve", &id]).await?;
        anyhow::ensure!(approved.success, "{approved:?}");
        // The approval is not drift, and it does not conflict with automatic approval.
        apply(sandbox, ADDED, "Manual", "unchanged").await?;
        until_state(sandbox, BalanceState::Balanced).await?;
        apply(sandbox, ADDED, "Automatic", "configured").await?;

        apply(sandbox, EMPTIED, "Automatic", "configured").await?;
        until_state(sandbox, BalanceState::Balanced).await?;

        // Without an approval, the deleted database keeps its data throughout the wait.
        apply(sandbox, DELETED, "Manual", "configured").await?;
        until_state(sandbox, BalanceState::AwaitingApproval).await?;
        apply(sandbox, DELETED, "Manual", "unchanged").await?;
        apply(sandbox, DELETED, "Automatic", "configured").await?;
        until_state(sandbox, BalanceState::Balanced).await?;
        apply(sandbox, DELETED, "Automatic", "unchanged").await
    })
    .await
}

/// Applies a manifest and waits until Flux finds it healthy. Flux must report `action`.
async fn apply(sandbox: &Sandbox, weights: &Weights, approval: &str, action: &str) -> anyhow::Result<()> {
    let database = |(name, weight): &(&str, u32)| {
        let secret = json!({"name": format!("chat-{name}")});
        json!({"name": name, "dsnSecretRef": secret, "weight": weight})
    };
    let databases: Vec<Value> = weights.iter().map(database).collect();
    let partitioning = json!({"mode": "Balanced", "balance": {"approval": approval}});
    let manifest = json!({
        "apiVersion": tim_crds::API_VERSION,
        "kind": "TimCluster",
        "metadata": {"name": "chat"},
        "spec": {"replicas": 1, "databases": databases, "partitioning": partitioning},
    });
    let program = std::env::var("TIM_TEST_FLUX").context("e2e/kubernetes/run sets TIM_TEST_FLUX")?;
    let text = manifest.to_string();
    let changes = expect(program, &[sandbox.namespace.as_str()], Some(&text)).await?;
    anyhow::ensure!(changes.trim().ends_with(action), "{changes} for {text}");
    let cluster = Cluster::of(sandbox, "chat").get().await?;
    anyhow::ensure!(
        condition(&cluster, "Available").is_some_and(|available| available.status == "True"),
        "the wait ended before a node served: {:?}",
        cluster.status
    );
    Ok(())
}

async fn until_state(sandbox: &Sandbox, state: BalanceState) -> anyhow::Result<BalanceStatus> {
    let balance = |cluster: &TimCluster| cluster.status.as_ref().and_then(|status| status.balance.clone());
    let is_reached = |cluster: &TimCluster| {
        is_settled(cluster, 1) && balance(cluster).is_some_and(|status| status.state == state)
    };
    let api = sandbox.api::<TimCluster>();
    let cluster = until_there(&api, "chat", &format!("{state:?}"), is_reached).await?;
    balance(&cluster).context("no status")
}
