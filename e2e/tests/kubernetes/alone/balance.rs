//! Balanced mode under checked chat, with an operator that is killed midway.

use anyhow::Context as _;
use kube::api::{ListParams, Patch, PatchParams};
use serde_json::{Value, json};
use tim_crds::cluster::{BalanceState, BalanceStatus};
use tim_crds::repartition::RepartitionPhase;
use tim_crds::{TimCluster, TimRepartition};
use tim_e2e::chat_checker::{Chat, Plan};
use tim_e2e::kubernetes::Sandbox;
use tim_e2e::kubernetes::tim_cluster::{Cluster, is_settled};
use tim_e2e::kubernetes::wait::until_there;

use super::layout::{create_databases, pod_identities};
use super::operator::kill_operator;

/// Messages that every client exchanges between two changes.
const SOME: usize = 3;
/// The limit with which the operator starts every repartition.
const WRITE_PAUSE_MAX_MILLIS: i64 = 1_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_data_spreads_from_two_databases_to_four_and_three_without_loss() -> anyhow::Result<()> {
    Sandbox::run("balance", async |sandbox| {
        sandbox.apply_file("examples/postgresql.yaml").await?;
        let spec = json!({"replicas": 3, "databases": databases(2), "partitioning": {"mode": "Balanced"}});
        let cluster = Cluster::apply(sandbox, spec).await?;
        until_even(sandbox, &cluster, 2).await?;
        let pods = pod_identities(&cluster).await?;
        let server = cluster.service().await?;
        let plan = Plan {
            pairs: 8,
            ..Plan::named("balance")
        };
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(SOME).await?;
        create_databases(sandbox, &["d2", "d3"]).await?;

        cluster.patch(json!({"databases": databases(4)})).await?;
        until_there(
            &sandbox.api::<TimRepartition>(),
            "chat-layout-1",
            "the step exists",
            |_| true,
        )
        .await?;
        kill_operator(&sandbox.surroundings.client).await?;
        until_even(sandbox, &cluster, 4).await?;
        chat.until_all_chat(SOME).await?;

        cluster.patch(json!({"databases": databases(3)})).await?;
        let status = until_even(sandbox, &cluster, 3).await?;
        let has_forecast = status
            .databases
            .iter()
            .any(|database| database.days_until_full.is_some());
        anyhow::ensure!(has_forecast, "{status:?}");
        cluster.until_condition("DatabasesReady", "True", "").await?;
        approve_a_plan(sandbox, &cluster).await?;
        chat.until_all_chat(SOME).await?;
        let tally = chat.end().await?;
        anyhow::ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
        anyhow::ensure!(pod_identities(&cluster).await? == pods, "a node was restarted");
        eprintln!("balance: {tally:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn full_concurrent_moves_outlast_an_update_a_scale_out_and_a_killed_operator() -> anyhow::Result<()> {
    Sandbox::run("concurrent-moves", async |sandbox| {
        sandbox.apply_file("examples/postgresql.yaml").await?;
        // Both moves are copying when the disruptions begin, and neither can end before them.
        let defaults = json!({"rowsPerSecond": 1, "cutover": "Manual"});
        let partitioning = json!({"mode": "Balanced", "concurrentMoves": 2, "defaults": defaults});
        let spec = json!({"replicas": 2, "databases": databases(2), "partitioning": partitioning});
        let cluster = Cluster::apply(sandbox, spec).await?;
        cluster.until_serving(2).await?;
        let pods = pod_identities(&cluster).await?;
        let server = cluster.service().await?;
        let plan = Plan {
            pairs: 16,
            ..Plan::named("concurrent")
        };
        let mut chat = Chat::start(&plan, |_| server.clone()).await?;
        chat.until_all_chat(20).await?;
        create_databases(sandbox, &["d2", "d3"]).await?;
        cluster.patch(json!({"databases": databases(4)})).await?;
        let steps = sandbox.api::<TimRepartition>();
        let names = ["chat-layout-1", "chat-layout-2"];
        let is_copying = |step: &TimRepartition| {
            step.status
                .iter()
                .any(|status| status.phase == RepartitionPhase::Copying)
        };
        for name in names {
            until_there(&steps, name, "the step copies", is_copying).await?;
        }

        let setting = json!({"inline": {"sessions": {"per_account_max": 10}}});
        cluster.patch(json!({"replicas": 3, "config": setting})).await?;
        kill_operator(&sandbox.surroundings.client).await?;
        cluster.until_serving(3).await?;
        let updated = pod_identities(&cluster).await?;
        anyhow::ensure!(
            pods.keys().all(|pod| !updated.contains_key(pod)),
            "a node was not updated"
        );
        chat.until_all_chat(SOME).await?;
        for name in names {
            let release = Patch::Merge(json!({"spec": {"throttle": null, "cutover": {"approved": true}}}));
            steps.patch(name, &PatchParams::default(), &release).await?;
        }
        cluster.patch(json!({"partitioning": {"defaults": null}})).await?;
        until_even(sandbox, &cluster, 4).await?;
        chat.until_all_chat(SOME).await?;
        let tally = chat.end().await?;
        anyhow::ensure!(tally.refused.is_empty() && tally.unknown.is_empty(), "{tally:?}");
        eprintln!("concurrent moves: {tally:?}");
        Ok(())
    })
    .await
}

/// Empties a database by its weight, after an approval through the CLI.
async fn approve_a_plan(sandbox: &Sandbox, cluster: &Cluster) -> anyhow::Result<()> {
    let mut databases = databases(3);
    databases[2]["weight"] = json!(0);
    cluster
        .patch(json!({"databases": databases, "partitioning": {"balance": {"approval": "Manual"}}}))
        .await?;
    let status = until_state(cluster, BalanceState::AwaitingApproval).await?;
    let id = status.plan.context("no plan")?.id;
    let shown = sandbox.tim(&["layout", "chat"]).await?;
    anyhow::ensure!(shown.stdout.contains(&format!("{id} moves")), "{shown:?}");
    let refused = sandbox
        .tim(&["layout", "chat", "--approve", "plan-00000000"])
        .await?;
    anyhow::ensure!(!refused.success, "{refused:?}");
    let approved = sandbox.tim(&["layout", "chat", "--approve", &id]).await?;
    anyhow::ensure!(approved.success, "{approved:?}");
    until_even(sandbox, cluster, 2).await.map(drop)
}

fn databases(count: u32) -> Vec<Value> {
    let database = |number| {
        let secret = json!({"name": format!("chat-d{number}")});
        json!({"name": format!("d{number}"), "dsnSecretRef": secret, "capacity": "1Gi"})
    };
    (0..count).map(database).collect()
}

fn balance(object: &TimCluster) -> Option<&BalanceStatus> {
    let status = object.status.as_ref()?;
    status
        .balance
        .as_ref()
        .filter(|_| status.observed_generation == object.metadata.generation)
}

async fn until_state(cluster: &Cluster, state: BalanceState) -> anyhow::Result<BalanceStatus> {
    let is_reached = |object: &TimCluster| {
        is_settled(object, 3) && balance(object).is_some_and(|status| status.state == state)
    };
    let object = until_there(&cluster.api, "chat", &format!("{state:?}"), is_reached).await?;
    balance(&object).cloned().context("no status")
}

/// Waits until `count` databases share the data, and checks the write pauses on the way there.
async fn until_even(sandbox: &Sandbox, cluster: &Cluster, count: u32) -> anyhow::Result<BalanceStatus> {
    let status = until_state(cluster, BalanceState::Balanced).await?;
    let mut used = status.databases.iter().filter(|database| database.percent > 0.0);
    let is_even = used.all(|database| (90.0..110.0).contains(&(database.percent * f64::from(count))));
    anyhow::ensure!(is_even, "{status:?}");
    let steps = sandbox
        .api::<TimRepartition>()
        .list(&ListParams::default())
        .await?;
    let cutovers = steps.items.into_iter().filter_map(|step| step.status?.cutover);
    let pauses: Vec<i64> = cutovers.map(|cutover| cutover.last_write_pause_millis).collect();
    eprintln!("balance: {count} databases, write pauses {pauses:?} ms");
    anyhow::ensure!(
        pauses.iter().all(|pause| *pause <= WRITE_PAUSE_MAX_MILLIS),
        "{pauses:?}"
    );
    Ok(status)
}
